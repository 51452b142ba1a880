package labtest

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/internal/progress"
	"github.com/keepone-ha/keepone/test/lab"
)

// Selection names the cases of `make test` and of CI.
type Selection struct {
	Short []string // run with -short. The rest runs with -others
	CI    []string // run with -short -ci, in addition
}

// short returns the cases of -short. The long ones begin first, so that none of them runs alone at the end.
func (s Selection) short(all []lab.Case) []lab.Case {
	list := ordered(slices.DeleteFunc(slices.Clone(all), func(c lab.Case) bool { return !slices.Contains(s.Short, c.Name) }))
	slices.SortStableFunc(list, func(a, b lab.Case) int {
		return cmp.Or(cmp.Compare(wayOf(a), wayOf(b)), cmp.Compare(b.Takes, a.Takes))
	})
	return list
}

// others returns the cases that -short leaves out. only is "namespaces", "vm", or empty for both.
func (s Selection) others(all []lab.Case, only string) ([]lab.Case, error) {
	if only != "" && only != "namespaces" && only != "vm" {
		return nil, fmt.Errorf("-only is %q, expected namespaces or vm", only)
	}
	var list []lab.Case
	for _, c := range withoutMeasurements(all, "") {
		wanted := only == "" || c.Machines == (only == "vm")
		if wanted && !slices.Contains(s.Short, c.Name) {
			list = append(list, c)
		}
	}
	return list, nil
}

// withoutMeasurements omits the cases that only produce figures, unless the pattern of -run names them.
func withoutMeasurements(all []lab.Case, pattern string) []lab.Case {
	return slices.DeleteFunc(slices.Clone(all), func(c lab.Case) bool {
		return c.Measures && !strings.Contains(pattern, path.Base(c.Name))
	})
}

// pending returns the cases that have not passed, in the order in which they run. Those with the
// fewest runs come first, so that a case that always fails can't use up the time of every run.
func pending(list []lab.Case, known map[string]progress.Entry) []lab.Case {
	list = ordered(slices.DeleteFunc(slices.Clone(list), func(c lab.Case) bool { return known[c.Name].HasPassed() }))
	slices.SortStableFunc(list, func(a, b lab.Case) int { return cmp.Compare(known[a.Name].Runs, known[b.Name].Runs) })
	return list
}

// describeProgress returns the line that says how many cases are left.
func describeProgress(list []lab.Case, known map[string]progress.Entry) string {
	count := map[progress.Outcome]int{}
	for _, c := range list {
		count[known[c.Name].Last]++
	}
	passed := count[progress.Passed] + count[progress.Repeated]
	return fmt.Sprintf("others: %d of %d cases have passed on this code, %d are left (failed=%d skipped=%d not_run=%d)",
		passed, len(list), len(list)-passed, count[progress.Failed], count[progress.Skipped], count[progress.NotRun])
}

// Rough durations on two cores without KVM, for cases that don't set Takes.
const (
	usualCase       = 30 * time.Second
	usualForming    = 20 * time.Second // of a shared cluster
	machinesCase    = 150 * time.Second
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
