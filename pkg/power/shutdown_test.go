package power

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// An order that takes a listed boot for a new one ends before the nodes are off, and begins again at once.
func TestBootThatIsNotCommittedYetIsNotANewOne(t *testing.T) {
	order := &plan.Shutdown{Off: map[core.NodeName]core.BootID{"n1": "second"}}
	for name, c := range map[string]struct {
		committed, heard core.BootID
		want             bool
	}{
		"as listed":                {"second", "second", false},
		"not committed yet":        {"first", "second", false},
		"not heard by this leader": {"second", "", false},
		"booted since":             {"third", "third", true},
	} {
		state := &core.State{Nodes: map[core.NodeName]core.Node{"n1": {BootID: c.committed}}}
		view := core.View{Nodes: map[core.NodeName]core.NodeView{"n1": {BootID: c.heard}}}
		if got := anyHasBooted(state, view, order); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

func TestEachStepIsDescribed(t *testing.T) {
	isDown := true
	for _, known := range shutdownSteps {
		o := &plan.Shutdown{Step: known.name}
		isDown = isDown && known.name != plan.StepCharge
		if o.Stops() != isDown || o.Doing() == "step "+string(known.name) {
			t.Errorf("%s is described as %q, and stops the cluster: %t", known.name, o.Doing(), o.Stops())
		}
	}
}

// A node with two UPSes has the state of the better one.
func TestOneOfTwoUPSesTakesTheShutdownBack(t *testing.T) {
	s, r := newSite(t), newRack("left", "right")
	r.reports["left"], r.reports["right"] = lowBattery(10), lowBattery(10)
	r.run(10)
	r.row.Order = &plan.Shutdown{Step: plan.StepStopVMs}
	r.reports["left"] = mains(10)
	r.run(1)
	state := s.State()
	event := (&Controller{}).decide(t.Context(), poll{state: &state, view: s.View(), readings: r.readings, now: 1, row: &r.row, shutdown: r.row.Order})
	if r.row.Order.Step != plan.StepCharge {
		t.Errorf("the shutdown is at %s, with the event %q", r.row.Order.Step, event.Reason)
	}
}

func TestReportOfAShutdown(t *testing.T) {
	began := time.Now()
	for want, c := range map[string]struct {
		shutdown plan.Shutdown
		down     string
	}{
		"the cluster is running again: it was stopped for 80 s, from ":     {plan.Shutdown{}, ""},
		"the drill of the orderly stop is complete":                        {plan.Shutdown{Drill: true}, ""},
		"the cluster has started only in part: one is blocked":             {plan.Shutdown{Drill: true}, "one is blocked"},
		". Virtual machines that keepone had stopped: 2. The step is late": {plan.Shutdown{Guests: map[core.ServiceName][]int{"one": {4, 5}}, Notes: []string{"The step is late"}}, ""},
	} {
		c.shutdown.Began = began
		if got := report(&c.shutdown, c.down, began.Add(80*time.Second)).Reason; !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}
