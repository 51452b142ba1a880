package power

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// feedCApart puts a and b on the left UPS, and c on the right one.
func feedCApart(spec *core.PowerSpec) {
	spec.UPSes[0].Nodes = []core.NodeName{"a", "b"}
	spec.UPSes[1].Nodes = []core.NodeName{"c"}
}

func TestFirstNodeWakesAMajorityWithoutTheNodeThatHasNoMains(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := running(t, func(s *site) { feedCApart(s.Has.Spec.Power) })
		s.report(lowBattery(20), mains(100))
		s.restart("a2")
		s.after(2 * time.Minute)
		s.report(mains(100), lowBattery(20))
		s.after(2*time.Minute, "on b")
	})
}

func TestSpareNodeSleepsUntilItHasMains(t *testing.T) {
	l := newSite(t)
	r := newRack("left", "right")
	feedCApart(r.spec)
	for i := range r.readings {
		r.readings[i].spec = r.spec.UPSes[i]
	}
	r.reports["right"] = lowBattery(20)
	r.run(60)
	l.Has.Spec.Power = r.spec
	row := plan.Power{Order: &plan.Shutdown{Step: plan.StepCharge, Off: map[core.NodeName]core.BootID{"c": "c1"}}}
	p := poll{state: &l.Has, view: l.Led.View(), readings: r.readings, row: &row, shutdown: row.Order}
	var s Controller
	if s.awaitBatteries(t.Context(), p).IsDone() {
		t.Fatal("the start does not wait for a node that runs on a low battery")
	}
	p.view.Nodes["c"] = core.NodeView{Live: core.LiveDown}
	if !s.awaitBatteries(t.Context(), p).IsDone() || !s.wakeNodes(t.Context(), p).IsDone() || !isAsleep(row, "c") {
		t.Fatalf("the start waits for c, or forgets it: %+v", row)
	}
	if sleep(p, &row.Asleep[0]); row.Asleep[0].Step != plan.StepAsleep {
		t.Fatal("c is woken without mains power")
	}
	r.reports["right"] = mains(60)
	r.run(60)
	if sleep(p, &row.Asleep[0]); row.Asleep[0].Step != plan.StepWake {
		t.Error("c is not woken with mains power")
	}
}
