package power

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// The start has begun, and a unit of this node takes long to stop. The start must still expect the node to go off.
func TestNodeThatIsSlowToShutDownHasNotStayedOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := running(t)
		row := lastStep("root", "b")
		s.put(row)
		s.after(time.Second, "off")
		row.Order.Step = plan.StepWake
		s.put(row)
		s.after(29 * time.Minute)
		if _, isListed := s.row().Order.Off["a"]; !isListed {
			t.Error("nothing will power this node on")
		}
		s.after(5 * time.Minute)
		if _, isListed := s.row().Order.Off["a"]; isListed {
			t.Error("the start waits for a power-off that systemd would have forced by now")
		}
	})
}

// After `keepone power off`, the next steps would power on the nodes that have already gone off.
func TestShutdownWaitsForAMajorityThatIsSlow(t *testing.T) {
	for name, c := range map[string]struct {
		off     map[core.NodeName]core.BootID
		elapsed time.Duration
		want    plan.Step
	}{
		"a majority":           {map[core.NodeName]core.BootID{"a": "a1", "c": "c1"}, 29 * time.Minute, plan.StepOff},
		"a majority, for ever": {map[core.NodeName]core.BootID{"a": "a1", "c": "c1"}, time.Hour, plan.StepCharge},
		"one node":             {map[core.NodeName]core.BootID{"c": "c1"}, offTimeout, plan.StepCharge},
	} {
		l := atStep(t, plan.StepOff)
		l.row.Order.By = "root"
		l.row.Order.Off = c.off
		l.Pass(c.elapsed)
		l.round()
		l.want(name, string(l.row.Order.Step), string(c.want))
	}
}

// An operator has booted this node after `keepone power off`, while the others were still shutting down.
func TestStartThatHasBegunContinuesWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := booted(t, "root")
		s.put(plan.Power{Order: &plan.Shutdown{By: "root", Step: plan.StepWake, Off: map[core.NodeName]core.BootID{"b": "b1", "c": "c1"}}})
		s.change(func() { s.leaderless = false })
		time.Sleep(20 * time.Minute)
		s.change(func() { s.done = nil })
		s.loseLeader()
		s.after(2*time.Minute, "cycle b", "cycle c", "on b", "on c")
	})
}
