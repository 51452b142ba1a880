package labtest

import (
	"crypto/sha256"
	"encoding/binary"
	"flag"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

var (
	othersFlag = flag.Bool("others", false, "run the cases that -short leaves out")
	forFlag    = flag.Duration("for", 0, "with -others: begin no case that would probably end later than this; 0: no limit")
	fromFlag   = flag.String("from", "", "with -others: a commit's hash, which chooses the case to begin with")
)

// Selection names the cases of the runs that have no time for all.
type Selection struct {
	Short  []string // run with -short
	Always []string // begin each run with -others, whatever its time limit
}

// short returns the cases of -short.
func (s Selection) short(all []lab.Case) []lab.Case { return ordered(only(all, s.Short)) }

// others returns the cases that -short leaves out: those that always run, and the rest in the order
// for this commit.
func (s Selection) others(all []lab.Case, commit string) []lab.Case {
	named := slices.Concat(s.Short, s.Always)
	rest := slices.DeleteFunc(slices.Clone(all), func(c lab.Case) bool { return slices.Contains(named, c.Name) })
	return append(only(all, s.Always), rotated(ordered(rest), commit)...)
}

func only(all []lab.Case, names []string) []lab.Case {
	return slices.DeleteFunc(slices.Clone(all), func(c lab.Case) bool { return !slices.Contains(names, c.Name) })
}

// rotated returns the list from the case that the commit chooses, followed by those before it.
//
// The commit chooses a moment of a run of all cases, not an index. Each case then has about the same
// chance to be in a run of limited time. It is chosen by the hash, because a count of commits is not
// known in a shallow clone, and advances by any number with one change.
func rotated(list []lab.Case, commit string) []lab.Case {
	var total time.Duration
	for _, c := range list {
		total += share(c)
	}
	if total == 0 || commit == "" {
		return list
	}
	sum := sha256.Sum256([]byte(commit))
	moment := time.Duration(binary.BigEndian.Uint64(sum[:]) % uint64(total))
	first := 0
	for ; moment >= share(list[first]); first++ {
		moment -= share(list[first])
	}
	return slices.Concat(list[first:], list[:first])
}

// Rough durations on two cores without KVM, for cases that don't set Takes.
const (
	usualCase       = 30 * time.Second
	usualForming    = 20 * time.Second // of a shared cluster
	machinesCase    = 90 * time.Second
	machinesForming = 3 * time.Minute
)

// takes returns how long a case probably takes. formed is true if its shared cluster exists.
func takes(c lab.Case, formed bool) time.Duration {
	own, forming := usualCase, usualForming
	if c.Machines {
		own, forming = machinesCase, machinesForming
	}
	if c.Takes > 0 {
		own = c.Takes
	}
	if c.Group == nil || formed {
		return own
	}
	return own + forming
}

// share returns how much longer a case makes a run of many. About two parallel cases run at once.
func share(c lab.Case) time.Duration {
	if wayOf(c) == parallel {
		return takes(c, true) / 2
	}
	return takes(c, true)
}

// fits reports whether a case probably ends in the time that is left. The cases in again still have
// to run a second time, and a parallel case may have to.
func fits(c lab.Case, formed bool, again []lab.Case, left time.Duration) bool {
	left -= takes(c, formed)
	if wayOf(c) == parallel {
		left -= takes(c, false)
	}
	for _, failed := range again {
		left -= takes(failed, false)
	}
	return left >= 0
}
