package power

import (
	"fmt"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// withFrontEnd gives the site the front-end one, and a service that is none. The node runs the VMs 1 and 2.
func withFrontEnd(s *site) {
	s.Has.Now = core.Time(time.Hour)
	s.Has.Spec.Power.GuestsLimit = time.Minute
	s.vms = &ownVMs{other: "accepted"}
	login := core.ProbeSpec{Kind: "opennebula", User: "oneadmin", Password: "secret"}
	s.Has.Spec.Services = []core.ServiceSpec{{Name: "one", Probes: []core.ProbeSpec{login}}, {Name: "web"}}
	s.Has.Services = map[core.ServiceName]core.Service{"one": {Name: "one", Epoch: 1}, "web": {Name: "web", Epoch: 1}}
}

func (s *site) putStopped(row opennebula.Stopped) {
	state := s.State()
	command, err := opennebula.StoppedVMs.Put(&state, "one", row)
	if err != nil {
		s.t.Fatal(err)
	}
	s.Apply(command)
}

func (s *site) turnBack(isCompared bool) {
	s.Lock()
	defer s.Unlock()
	service := s.Has.Services["one"]
	service.TurnedBack = core.TurnedBack{Cause: core.TurnRollback, At: 1, Compared: isCompared}
	s.Has.Services = with(maps.Clone(s.Has.Services), "one", service)
}

func TestNodeThatStaysOnRecordsItsVMs(t *testing.T) {
	recorded := func(vms ...int) func(*site) {
		return func(s *site) { s.putStopped(opennebula.Stopped{VMs: vms}) }
	}
	for name, c := range map[string]struct {
		before, meanwhile func(*site)
		want              string // OnNodes and Doubtful
		isDue             bool
	}{
		"the start has begun":          {want: "map[a:[1 2]] []"},
		"the start is over":            {meanwhile: func(s *site) { s.put(plan.Power{}) }, want: "map[a:[1 2]] []", isDue: true},
		"the leader has recorded one":  {before: recorded(1), want: "map[a:[2]] []"},
		"the leader has recorded both": {before: recorded(1, 2), want: "map[] []"},
		"a rollback was compared":      {before: func(s *site) { s.turnBack(true) }, want: "map[a:[1 2]] []"},
		"a rollback was not compared":  {before: func(s *site) { s.turnBack(false) }, want: "map[a:[1 2]] [1 2]"},
		"a rollback follows":           {before: recorded(7), meanwhile: func(s *site) { s.turnBack(true) }, want: "map[a:[1 2]] [1 2 7]"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := running(t, withFrontEnd)
				if c.before != nil {
					c.before(s)
				}
				row := lastStep("root", "a")
				s.put(row)
				s.after(lastVMsTimeout / 2)
				row.Order.Step = plan.StepWake
				s.put(row)
				if c.meanwhile != nil {
					c.meanwhile(s)
				}
				s.after(lastVMsTimeout)
				state := s.State()
				stopped := opennebula.StoppedOf(&state, "one")
				got := fmt.Sprint(stopped.OnNodes, stopped.DoubtfulAfter(state.Services["one"].TurnedBack.At))
				if got != c.want || stopped.IsDue() != c.isDue || (stopped.Until > stopped.Due) != c.isDue {
					t.Errorf("recorded %+v, want %s", stopped, c.want)
				}
				if !opennebula.StoppedOf(&state, "web").IsEmpty() {
					t.Error("a service that is no front-end has VMs")
				}
				s.after(time.Minute)
				if s.State().TablesVersion != state.TablesVersion {
					t.Error("the VMs were recorded again")
				}
			})
		})
	}
}
