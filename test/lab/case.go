package lab

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Case is one test with real parts. Exactly one of Run and OnHost is set.
type Case struct {
	Name       string // topic/what-it-shows
	Nodes      int    // of the lab that Run gets; 0 means 3
	NoCeph     bool
	CephSpread bool
	CephNodes  int
	CephOnDisk bool
	CephTiming CephTiming
	LogWriters bool
	Machines   bool          // the nodes are virtual machines
	Bonds      bool          // each machine has two cables to the switch of link 0
	Limit      time.Duration // 0 means a minute
	Group      *Group        // the cluster that it shares with other cases; nil: it has a lab of its own
	Takes      time.Duration // roughly, on two cores; needed only if it is far above half a minute, or 90 s with Machines
	// OnlyAPI marks a case that uses nothing of the front-end but OpenNebula's API. With FRONTEND it gets the real one.
	OnlyAPI bool
	// Alone keeps other cases from running meanwhile, because this one occupies all processors.
	Alone bool
	// Measures marks a case that produces figures, and checks nothing that other cases don't. It runs only by its name.
	Measures bool
	// Needs names the programs in BinDir without which the case is skipped.
	Needs []string
	// Prepare runs on the machine itself before the lab exists. It may write to the lab's work
	// folder. The case is skipped if it returns a Skip.
	Prepare func(ctx context.Context, host *Host, work string) error
	// Programs is the folder below the work folder from which nodes get the product's programs. The
	// default is BinDir.
	Programs string
	// Run gets a new lab in namespaces of its own, or the lab of its group.
	Run func(ctx context.Context, t *T) error
	// OnHost runs on the machine itself and starts labs as it needs them.
	OnHost   func(ctx context.Context, host *Host) error
	Parallel bool // OnHost looks at nothing but its own labs, so that other cases may run meanwhile
}

// ErrBroken is in the error of a case that saw a broken guarantee: a lost record, or two holders at
// once. Such a case is not run again, because a busy machine does not explain that.
var ErrBroken = errors.New("a guarantee was not kept")

// Frontend returns the real front-end that the case gets, or "".
func (c Case) Frontend() string {
	if !c.OnlyAPI {
		return ""
	}
	return FrontendFile()
}

// Skip is the error of a case that can't run here, with the reason.
type Skip string

func (s Skip) Error() string { return string(s) }

var cases = map[string]Case{}

// Register adds a case. labtest.Main calls it. No name may be the folder of another one, as
// in "a" and "a/b": go test's -run can't select a/b without a.
func Register(c Case) {
	for name := range cases {
		if strings.HasPrefix(name, c.Name+"/") || strings.HasPrefix(c.Name, name+"/") {
			panic("lab cases " + c.Name + " and " + name + ": one name is the folder of the other")
		}
	}
	if _, twice := cases[c.Name]; twice || (c.Run == nil) == (c.OnHost == nil) {
		panic("lab case " + c.Name + ": registered twice or without exactly one of Run and OnHost")
	}
	if c.Nodes == 0 {
		c.Nodes = 3
	}
	if c.Limit == 0 {
		c.Limit = time.Minute
	}
	cases[c.Name] = c
}

// Cases returns all registered cases, sorted by name.
func Cases() []Case {
	list := make([]Case, 0, len(cases))
	for _, c := range cases {
		list = append(list, c)
	}
	slices.SortFunc(list, func(a, b Case) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// Missing returns the reason if a program that the case needs is not in BinDir, and else "".
func (h *Host) Missing(c Case) string {
	for _, program := range c.Needs {
		if !present(filepath.Join(h.BinDir, program)) {
			return fmt.Sprintf("%s is not in %s: make build", program, h.BinDir)
		}
	}
	return ""
}

// T is what a case works with.
type T struct {
	*Lab
	Formed any // what Form of the case's group returned; nil in a lab of its own
}

// Expect returns an error that says what was expected, unless ok is true.
func (t *T) Expect(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf("expected "+format, args...)
}

// Await polls until ready returns true. Its error names what it waited for.
func (t *T) Await(ctx context.Context, bound time.Duration, what string, ready func() bool) error {
	return poll(ctx, bound, what, ready)
}

// Summarize sets the line that follows the case's result, whether it passes or fails.
func (t *T) Summarize(line string) error {
	return writeFile(filepath.Join(t.Work, summaryFile), line, 0o644)
}
