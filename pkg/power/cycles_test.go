package power

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// cancelledShutdown returns the row after `keepone power on`, which came too late for c.
func cancelledShutdown() plan.Power {
	return plan.Power{Order: &plan.Shutdown{Step: plan.StepWake, Force: true, Off: map[core.NodeName]core.BootID{"c": "c1"}}}
}

func sleepingC() plan.Power {
	return plan.Power{Asleep: []plan.Evacuation{{Node: "c", Step: plan.StepWake, Boot: "c1"}}}
}

func TestNodeThatLosesItsLeaderDoesNotRepeatTheLeadersCycle(t *testing.T) {
	for name, row := range map[string]plan.Power{"cancelled shutdown": cancelledShutdown(), "sleep": sleepingC()} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := running(t)
				row.Cycled = map[core.NodeName]core.BootID{"c": "c1"}
				s.put(row)
				s.after(time.Second)
				s.loseLeader()
				want := []string{"on c"}
				if row.Order != nil {
					want = append(want, "on b")
				}
				s.after(time.Hour, want...)
			})
		})
	}
}

// The node that boots first may become the leader, and must not cut the power of a slower one.
func TestCycleWithoutALeaderIsCommittedLater(t *testing.T) {
	for name, deadBMCs := range map[string][]core.NodeName{"it has succeeded": nil, "it has failed": {"c"}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := running(t, func(s *site) { s.deadBMCs = deadBMCs })
				s.put(cancelledShutdown())
				s.after(time.Second)
				s.loseLeader()
				s.after(time.Minute, "cycle c", "on b", "on c")
				s.change(func() { s.leaderless = false })
				time.Sleep(10 * time.Second)
				if cycled := s.row().Cycled; (cycled["c"] == "c1") != (deadBMCs == nil) {
					t.Errorf("committed %v", cycled)
				}
			})
		})
	}
}

func TestNewLeaderDoesNotRepeatACycle(t *testing.T) {
	for cycledFor, want := range map[core.BootID]string{"c1": "on c", "an earlier boot": "cycle c"} {
		l := atStep(t, plan.StepWake)
		l.row.Order.Off = map[core.NodeName]core.BootID{"c": "c1"}
		l.row.Cycled = map[core.NodeName]core.BootID{"c": cycledFor}
		l.lose("c", time.Minute)
		l.round()
		if !slices.Equal(l.Log, []string{want}) {
			t.Errorf("after a cycle for %s: %q, want %q", cycledFor, l.Log, want)
		}
	}
}

func TestCycleIsForgottenWithItsShutdown(t *testing.T) {
	l := newLeader(t)
	l.row.Cycled = map[core.NodeName]core.BootID{"c": "c1"}
	l.round()
	if len(l.row.Cycled) > 0 {
		t.Errorf("the row still has %v", l.row.Cycled)
	}
}

// b, d and e have a leader of their own, or else no quorum is possible without one of them.
func TestNodeThatIsCutOffFromAMajorityCyclesNothing(t *testing.T) {
	onBattery := sleepingC()
	onBattery.UPSes = map[string]plan.Source{"left@": {State: plan.Battery}}
	for name, row := range map[string]plan.Power{"cancelled shutdown": cancelledShutdown(), "sleep": onBattery} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := running(t, func(s *site) { s.voters = []core.NodeName{"a", "b", "c", "d", "e"} })
				s.put(row)
				s.after(time.Second)
				s.loseLeader()
				s.after(10*time.Minute, "on b", "on c")
				if row.Order != nil {
					s.change(func() { s.heard = []core.NodeName{"b"} })
				} else if _, err := s.controller.powerOn(t.Context(), requests.Caller{Name: "root"}, struct{}{}, nil); err != nil {
					t.Fatal(err) // only an operator can tell that a sleeper is still off by now
				}
				s.after(time.Minute, "cycle c", "on b", "on c")
			})
		})
	}
}
