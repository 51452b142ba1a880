package power

import (
	"maps"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/nut"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// minutesUntilStart returns for how many minutes a node that has booted waits. report returns the UPS in each minute.
func minutesUntilStart(report func(minute int) nut.Reading) int {
	r := newRack("ups")
	for minute := range 300 {
		r.reports["ups"] = report(minute)
		if r.reports["ups"] == silence {
			delete(r.reports, "ups")
		}
		r.run(60)
		givenUp := withMains.doubts(r.readings, time.Duration(minute+1)*time.Minute)
		if awaitCharge(r.spec, r.readings, givenUp, []core.NodeName{"n1"}).IsDone() {
			return minute
		}
	}
	return -1
}

func TestStartWaitsOnlyForProgress(t *testing.T) {
	always := func(r nut.Reading) func(int) nut.Reading { return func(int) nut.Reading { return r } }
	for name, c := range map[string]struct {
		report func(minute int) nut.Reading
		want   int
	}{
		"charged":               {always(mains(50)), 0},
		"no charge is reported": {always(mains(-1)), 0},
		"it charges slowly":     {func(m int) nut.Reading { return mains(40 + m/15) }, 150},
		"it discharges":         {func(m int) nut.Reading { return battery(max(80, 90-m/10)) }, 120},
		"it always reports 0":   {always(mains(0)), 20},
		"its charge jitters":    {func(m int) nut.Reading { return mains(1 - m%2) }, 20},
		"it jitters on battery": {func(m int) nut.Reading { return lowBattery(5 + m%2) }, 20},
		"it is stuck at low":    {always(lowBattery(10)), 20},
		"its outlets are off":   {always(nut.Reading{Off: true, Charge: 100}), 20},
		"it is silent":          {always(silence), 5},
		"the mains return late": {func(m int) nut.Reading { return nut.Reading{OnBattery: m < 15, Charge: 10} }, 35},
	} {
		if got := minutesUntilStart(c.report); got != c.want {
			t.Errorf("%s: the start waits for %d minutes, want %d", name, got, c.want)
		}
	}
}

// The leader has watched the UPS since before the shutdown.
func TestWaitBeginsWithTheStart(t *testing.T) {
	r := newRack("stuck", "silent")
	delete(r.reports, "silent")
	r.run(3600)
	if doubts := withMains.doubts(r.readings, time.Minute); len(doubts) > 0 {
		t.Errorf("after one minute: %v", doubts)
	}
}

func TestWhatAStartWaitsFor(t *testing.T) {
	const silent, stuck = plan.DoubtSilent, plan.DoubtStuck
	for name, c := range map[string]struct {
		left, right nut.Reading
		givenUp     map[string]plan.Doubt
		want        string
	}{
		"one of two is enough":           {lowBattery(5), mains(60), nil, ""},
		"too little charge":              {mains(30), battery(90), nil, "left@ has 30% of the 50% that a start needs"},
		"the other one is still charged": {nut.Reading{Off: true}, battery(90), map[string]plan.Doubt{"left@": stuck}, "right@ has no mains power"},
		"outlets are off":                {nut.Reading{Off: true}, battery(90), nil, "the outlets of left@ are off"},
		"both are given up":              {silence, mains(0), map[string]plan.Doubt{"left@": silent, "right@": stuck}, ""},
		"silent only for another node":   {silence, mains(0), map[string]plan.Doubt{"left@": silent, "right@": silent}, "right@ has 0% of the 50% that a start needs"},
		"silent":                         {silence, mains(0), nil, "left@ does not respond"},
	} {
		r := newRack("left", "right")
		r.reports["left"], r.reports["right"] = c.left, c.right
		maps.DeleteFunc(r.reports, func(_ string, values nut.Reading) bool { return values == silence })
		r.run(1)
		got := awaitCharge(r.spec, r.readings, c.givenUp, []core.NodeName{"n1"})
		if got.Reason != c.want || got.IsDone() != (c.want == "") {
			t.Errorf("%s: %+v, want %q", name, got, c.want)
		}
	}
}

func TestEachNodeNeedsItsOwnUPS(t *testing.T) {
	r := newRack("left", "right")
	r.readings[0].spec.Nodes = []core.NodeName{"n1"}
	r.readings[1].spec.Nodes = []core.NodeName{"n2"}
	r.reports["right"] = battery(90)
	r.run(1)
	if !awaitCharge(r.spec, r.readings, nil, []core.NodeName{"n1", "n3"}).IsDone() {
		t.Error("n1 or n3 waits for the UPS of n2")
	}
	if awaitCharge(r.spec, r.readings, nil, []core.NodeName{"n1", "n2"}).IsDone() {
		t.Error("n2 starts without mains")
	}
	if awaitCharge(r.spec, r.readings[:1], nil, []core.NodeName{"n2"}).IsDone() {
		t.Error("n2 starts before its UPS was read")
	}
}

func TestReportNamesOnlyTheUPSesThatWereGivenUp(t *testing.T) {
	r := newRack("full", "empty", "spare")
	r.reports["empty"], r.reports["spare"] = mains(0), mains(0)
	r.run(1)
	notes := givenUpNotes(r.spec, r.readings, map[string]plan.Doubt{"full@": plan.DoubtStuck, "empty@": plan.DoubtStuck})
	if len(notes) != 1 || notes[0] != "keepone has stopped waiting for a UPS: empty@ has 0% of the 50% that a start needs" {
		t.Errorf("%q", notes)
	}
}

// Two nodes with different doubts must not overwrite each other for ever.
func TestDoubtsOnlyGrow(t *testing.T) {
	const silent, stuck = plan.DoubtSilent, plan.DoubtStuck
	for _, c := range []struct{ row, own, want plan.Doubt }{
		{"", silent, silent}, {silent, silent, silent}, {silent, stuck, stuck}, {stuck, silent, stuck},
	} {
		merged, changed := mergeDoubts(map[string]plan.Doubt{"u": c.row}, map[string]plan.Doubt{"u": c.own})
		if merged["u"] != c.want || changed != (c.want != c.row) {
			t.Errorf("%+v: %v, changed: %t", c, merged, changed)
		}
	}
}
