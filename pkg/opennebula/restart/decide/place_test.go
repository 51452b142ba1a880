package decide

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

func targetOf(d Decision) string {
	if d.Target == nil {
		return ""
	}
	return d.Target.Name
}

// n2 has the most memory, so it is the first choice. VM 0 is placed first, and VM 1 has to be on the same host.
func TestVMGoesWhereItsGroupFits(t *testing.T) {
	small, large := oned.Size{Memory: 1, CPU: 1}, oned.Size{Memory: 9, CPU: 9}
	for name, c := range map[string]struct {
		state        string // of VM 1
		host         int
		roomOnN2     oned.Size
		isN3Starting bool
		want         string
	}{
		"n2 has room for both":        {"UNKNOWN", n1, oned.Size{Memory: 10, CPU: 2}, false, "n2"},
		"n2 has CPU for one":          {"UNKNOWN", n1, oned.Size{Memory: 10, CPU: 1}, false, "n3"},
		"n2 has memory for one":       {"UNKNOWN", n1, oned.Size{Memory: 1, CPU: 9}, true, "n3"},
		"the other VM does not start": {"EPILOG", n1, oned.Size{Memory: 10, CPU: 1}, false, "n2"},
		"the other VM runs on n3":     {"RUNNING", n3, oned.Size{Memory: 10, CPU: 9}, false, "n3"},
	} {
		s := newSurvey()
		first, second := s.add("UNKNOWN", n1), s.add(c.state, c.host)
		for vm := range s.Details {
			s.change(vm, func(d *oned.Details) { d.Needs.Size = small })
		}
		if c.isN3Starting {
			s.add("BOOT", n3)
		}
		s.Hosts[n2].Free, s.Hosts[n3].Free = c.roomOnN2, large
		group := oned.Rules{With: []int{first, second}}
		s.Rules = map[int]oned.Rules{first: group, second: group}
		if got := targetOf(s.planned(4)[first]); got != c.want {
			t.Errorf("%s: it goes to %q, want %s", name, got, c.want)
		}
	}
}

func TestRulesOfAGroupDecideTheHost(t *testing.T) {
	for name, c := range map[string]struct {
		rules oned.Rules
		want  string
	}{
		"no rules":                           {oned.Rules{}, "n2"},
		"only n3":                            {oned.Rules{Only: []int{n3}}, "n3"},
		"apart from a VM on n2":              {oned.Rules{Apart: []int{0, 1}}, "n3"},
		"apart from a VM on n3":              {oned.Rules{Apart: []int{0, 2}}, "n2"},
		"with a VM that is off on n1":        {oned.Rules{With: []int{0, 3}}, "n2"},
		"with a VM that was stopped on n3":   {oned.Rules{With: []int{0, 4}}, "n2"},
		"apart from itself, as n2 remembers": {oned.Rules{Apart: []int{0}}, "n2"},
	} {
		s := newSurvey()
		vm := s.add("UNKNOWN", n1)
		s.VMs = append(s.VMs,
			oned.VM{ID: 1, State: oned.StateActive, HostID: n2}, oned.VM{ID: 2, State: oned.StateActive, HostID: n3},
			oned.VM{ID: 3, State: oned.StatePoweroff, HostID: n1}, oned.VM{ID: 4, State: oned.StatePending, HostID: n3})
		s.Hosts[n1].VMs, s.Hosts[n2].VMs = []int{3}, []int{vm}
		s.Rules = map[int]oned.Rules{vm: c.rules}
		if got := targetOf(s.planned(4)[vm]); got != c.want {
			t.Errorf("%s: it goes to %q, want %s", name, got, c.want)
		}
	}
}

// n2 is the only host with room, and may have one start at a time.
func TestOnlyStartsThatAreUnderWayCountAgainstTheLimit(t *testing.T) {
	for name, c := range map[string]struct {
		other Decision // about another VM of n2
		want  vmstate.Command
	}{
		"it is booting":            {Decision{}, vmstate.None},
		"it is resumed first":      {Decision{Command: vmstate.Resume}, vmstate.None},
		"it runs again":            {Decision{Outcome: RunsAgain}, vmstate.Migrate},
		"its operation is aborted": {Decision{Command: vmstate.Fail}, vmstate.Migrate},
		"it is about to leave":     {Decision{Moves: true}, vmstate.Migrate},
		"its host was not queried": {Decision{NeedsHosts: true}, vmstate.Migrate},
	} {
		s := newSurvey()
		s.Hosts[n3].Free.Memory = 0
		other, vm := s.add("BOOT", n2), s.add("UNKNOWN", n1)
		p := Plan{other: c.other, vm: {Moves: true, Command: vmstate.Migrate}}
		s.Place(p, map[int]*Record{other: {}, vm: {}}, 1)
		if p[vm].Command != c.want || targetOf(p[vm]) != "n2" {
			t.Errorf("%s: %+v", name, p[vm])
		}
	}
}

func TestReturningHostHidesOnlyTheLackOfHosts(t *testing.T) {
	for state, want := range map[oned.HostState]opennebula.WaitsFor{oned.HostInit: "", oned.HostMonitored: opennebula.ForCapacity} {
		s := newSurvey()
		s.HostIsReturning = true
		s.Hosts[n2].State = oned.HostInit
		s.Hosts[n3].State, s.Hosts[n3].Free.Memory = state, 0
		vm := s.add("RUNNING", n1)
		if got := s.planned(4)[vm]; got.WaitsFor != want || got.Command != vmstate.ReportLost {
			t.Errorf("n3 is %s: %+v", state, got)
		}
	}
}

// The host that came closest tells the operator what to change.
func TestReasonIsThatOfTheHostThatFitsBest(t *testing.T) {
	s := newSurvey()
	vm := s.add("UNKNOWN", n1)
	s.Hosts[n2].Free.Memory = 0
	s.Hosts[n3].State = oned.HostError
	if got := s.planned(4)[vm]; got.WaitsFor != opennebula.ForCapacity {
		t.Errorf("%+v", got)
	}
}
