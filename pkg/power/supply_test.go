package power

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/nut"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// rack is a leader that reads UPSes once a second. Unless a test says otherwise, each of them feeds all nodes.
type rack struct {
	spec     *core.PowerSpec
	reports  map[string]nut.Reading // a UPS without one is silent
	readings []reading
	row      plan.Power
	seconds  int
	events   []string
}

func newRack(names ...string) *rack {
	r := &rack{spec: &core.PowerSpec{LowBelow: 25, StartAbove: 50}, reports: map[string]nut.Reading{}, seconds: 1}
	for _, name := range names {
		r.spec.UPSes = append(r.spec.UPSes, core.UPSSpec{Name: name})
		r.readings = append(r.readings, reading{spec: core.UPSSpec{Name: name}})
		r.reports[name] = mains(100)
	}
	return r
}

func mains(charge int) nut.Reading { return nut.Reading{Charge: charge, Runtime: -1} }

func battery(charge int) nut.Reading {
	return nut.Reading{OnBattery: true, Charge: charge, Runtime: -1}
}

func lowBattery(charge int) nut.Reading {
	return nut.Reading{OnBattery: true, Low: true, Charge: charge, Runtime: -1}
}

func withFSD(r nut.Reading) nut.Reading {
	r.ForcedShutdown = true
	return r
}

var errSilent = errors.New("no response")

// run polls for some seconds, and returns the supply of n1.
func (r *rack) run(seconds int) plan.Supply {
	for range seconds {
		r.seconds++
		for i, before := range r.readings {
			values, responds := r.reports[before.spec.Name]
			var err error
			if !responds {
				err = errSilent
			}
			r.readings[i] = before.next(r.spec, values, err, time.Unix(int64(r.seconds), 0))
		}
		now := core.Time(0).Add(time.Duration(r.seconds) * time.Second)
		for event := recordReadings(&r.row, r.spec, r.readings, now).Reason; event != ""; event = recordReadings(&r.row, r.spec, r.readings, now).Reason {
			r.events = append(r.events, event)
		}
	}
	return supplyOf(r.spec, r.row, "n1").State
}

// phase is what a UPS reports for some seconds, and the supply after them.
type phase struct {
	reports nut.Reading
	seconds int
	want    plan.Supply
}

// silence is a phase in which the UPS does not respond.
var silence = nut.Reading{Charge: -2}

func (r *rack) play(t *testing.T, phases []phase) {
	t.Helper()
	for i, p := range phases {
		r.reports["ups"] = p.reports
		if p.reports == silence {
			delete(r.reports, "ups")
		}
		if got := r.run(p.seconds); got != p.want {
			t.Fatalf("after phase %d the supply is %q, want %q", i+1, got, p.want)
		}
	}
}

func TestWhenABatteryIsLow(t *testing.T) {
	const onMains, onBattery, low = plan.Mains, plan.Battery, plan.Low
	discharging := func(charge int) nut.Reading { return nut.Reading{Discharging: true, Charge: charge, Runtime: 10} }
	lasting := func(seconds int) nut.Reading { return nut.Reading{OnBattery: true, Charge: -1, Runtime: seconds} }
	for name, c := range map[string]struct {
		change func(*core.PowerSpec)
		phases []phase
	}{
		"low counts after its delay": {phases: []phase{{lowBattery(80), 5, onBattery}, {lowBattery(80), 1, low}}},
		"a dip starts the delay anew": {phases: []phase{
			{battery(20), 4, onBattery}, {battery(60), 1, onBattery}, {battery(20), 5, onBattery}, {battery(20), 1, low},
		}},
		"a configured delay": {
			change: func(p *core.PowerSpec) { p.LowDelay = time.Minute },
			phases: []phase{{lowBattery(10), 60, onBattery}, {lowBattery(10), 1, low}},
		},
		"low and then silent":        {phases: []phase{{lowBattery(10), 1, onBattery}, {silence, 5, low}}},
		"the threshold itself":       {phases: []phase{{battery(25), 60, onBattery}, {battery(24), 6, low}}},
		"only the mains end low":     {phases: []phase{{battery(24), 6, low}, {battery(30), 60, low}, {mains(30), 1, onMains}}},
		"an empty battery on mains":  {phases: []phase{{mains(0), 60, onMains}}},
		"no charge is not a low one": {phases: []phase{{battery(-1), 3600, onBattery}}},
		"time on battery": {
			change: func(p *core.PowerSpec) { p.LowAfter = time.Minute },
			phases: []phase{{battery(-1), 50, onBattery}, {mains(-1), 100, onMains}, {battery(-1), 60, onBattery}, {battery(-1), 1, low}},
		},
		"remaining runtime": {
			change: func(p *core.PowerSpec) { p.LowRuntime = 5 * time.Minute },
			phases: []phase{{discharging(100), 60, onMains}, {lasting(-1), 60, onBattery}, {lasting(300), 60, onBattery}, {lasting(299), 6, low}},
		},
		"silent on battery":             {phases: []phase{{battery(90), 1, onBattery}, {silence, 15, onBattery}, {silence, 1, low}}},
		"a response ends the silence":   {phases: []phase{{battery(90), 1, onBattery}, {silence, 14, onBattery}, {battery(90), 1, onBattery}, {silence, 14, onBattery}}},
		"silent on mains":               {phases: []phase{{mains(90), 1, onMains}, {silence, 3600, onMains}}},
		"discharging while it says OL":  {phases: []phase{{discharging(80), 60, onMains}, {discharging(20), 6, low}}},
		"its only UPS says outlets off": {phases: []phase{{nut.Reading{Off: true, Charge: 100}, 60, onMains}}},
		"a new FSD":                     {phases: []phase{{mains(100), 1, onMains}, {withFSD(mains(100)), 1, low}, {mains(100), 1, onMains}}},
		"an FSD from long ago":          {phases: []phase{{withFSD(mains(100)), 60, onMains}, {withFSD(battery(90)), 60, onBattery}}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRack("ups")
			if c.change != nil {
				c.change(r.spec)
			}
			r.play(t, c.phases)
		})
	}
}

func TestIgnoredUPSCountsAgainWhenItReportsNews(t *testing.T) {
	const onMains, onBattery, low = plan.Mains, plan.Battery, plan.Low
	for name, c := range map[string]struct {
		byOperator bool
		phases     []phase
	}{
		"it stays silent":       {phases: []phase{{silence, 3600, onMains}}},
		"it is stuck":           {phases: []phase{{silence, 10, onMains}, {lowBattery(10), 3600, onMains}}},
		"it reports no charge":  {phases: []phase{{lowBattery(10), 1, onMains}, {lowBattery(-1), 60, onMains}}},
		"its charge falls":      {phases: []phase{{lowBattery(10), 1, onMains}, {lowBattery(9), 60, onMains}, {lowBattery(8), 6, low}}},
		"it has had mains":      {phases: []phase{{lowBattery(10), 1, onMains}, {mains(10), 1, onMains}, {lowBattery(10), 6, low}}},
		"it begins with mains":  {phases: []phase{{mains(10), 1, onMains}, {battery(90), 1, onBattery}}},
		"its FSD stays":         {phases: []phase{{withFSD(mains(100)), 3600, onMains}}},
		"it gets a new FSD":     {phases: []phase{{lowBattery(10), 1, onMains}, {withFSD(lowBattery(10)), 1, low}}},
		"an operator accepts":   {byOperator: true, phases: []phase{{lowBattery(10), 1, onMains}, {lowBattery(2), 60, onMains}}},
		"it gets low after all": {byOperator: true, phases: []phase{{battery(60), 60, onMains}, {lowBattery(20), 6, low}}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRack("ups")
			r.play(t, []phase{{mains(100), 1, onMains}, {withFSD(lowBattery(10)), 1, low}})
			ignoreReadings(&r.row, r.spec, c.byOperator)
			r.play(t, c.phases)
		})
	}
}

func TestNodeHasTheBetterOfTwoUPSes(t *testing.T) {
	off := nut.Reading{Off: true, Charge: 100}
	for name, c := range map[string]struct {
		left, right nut.Reading
		want        plan.Supply
	}{
		"mains and low":       {mains(100), lowBattery(8), plan.Mains},
		"low and mains":       {lowBattery(8), mains(100), plan.Mains},
		"battery and low":     {battery(80), lowBattery(8), plan.Battery},
		"low and battery":     {lowBattery(8), battery(80), plan.Battery},
		"outlets off and low": {off, lowBattery(8), plan.Low},
	} {
		r := newRack("left", "right")
		r.run(1)
		r.reports["left"], r.reports["right"] = c.left, c.right
		if got := r.run(10); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
		r.reports["left"] = mains(100)
		if got := r.run(1); got != plan.Mains {
			t.Errorf("%s, and then mains: %q", name, got)
		}
	}
}

func TestStuckUPSDoesNotHideTheOtherOne(t *testing.T) {
	r := newRack("left", "right")
	r.reports["left"] = lowBattery(10)
	ignoreReadings(&r.row, r.spec, false)
	r.run(1)
	r.reports["right"] = lowBattery(8)
	if got := r.run(10); got != plan.Low {
		t.Errorf("the supply is %q", got)
	}
}

func TestUPSOfOtherNodesDoesNotCount(t *testing.T) {
	r := newRack("ups", "other")
	r.spec.UPSes[1].Nodes = []core.NodeName{"n2"}
	r.play(t, []phase{{lowBattery(8), 10, plan.Low}})
	if got := supplyOf(r.spec, r.row, "n2").State; got != plan.Mains {
		t.Errorf("the supply of n2 is %q", got)
	}
}

func TestEventsOfAUPS(t *testing.T) {
	r := newRack("ups")
	r.play(t, []phase{{battery(80), 30, plan.Battery}, {lowBattery(8), 30, plan.Low}})
	r.row.Awake = []core.NodeName{"n3"}
	r.play(t, []phase{{lowBattery(8), 1, plan.Low}})
	if len(r.row.Awake) != 1 {
		t.Error("a node that was woken may sleep again in the same outage")
	}
	r.play(t, []phase{{mains(8), 1, plan.Mains}})
	if len(r.row.Awake) != 0 {
		t.Error("a node that was woken never sleeps again")
	}
	// Outlets that go off are no return of the mains, and the report of a shutdown replaces that event.
	r.play(t, []phase{{battery(80), 1, plan.Battery}, {nut.Reading{Off: true}, 1, plan.Mains}, {battery(80), 1, plan.Battery}})
	r.row.Order = &plan.Shutdown{}
	r.play(t, []phase{{mains(80), 1, plan.Mains}})
	const lost = "on battery: ups@ has lost mains power. Left in the battery: 80%"
	want := strings.Join([]string{lost, "power is back: ups@ was on battery for 61 s", lost, lost}, "\n")
	if got := strings.Join(r.events, "\n"); got != want {
		t.Errorf("the events are:\n%s", got)
	}
}

// Otherwise the UPS would keep every roll waiting.
func TestUPSThatLeavesTheDocumentIsForgotten(t *testing.T) {
	row := plan.Power{
		UPSes: map[string]plan.Source{"old@": {State: plan.Low}}, Ignored: map[string]plan.IgnoredReading{"old@": {}},
		OutletsOff: []string{"old@"}, WithoutFSD: []string{"old@"},
	}
	recordReadings(&row, nil, nil, 1)
	if len(row.UPSes)+len(row.Ignored)+len(row.OutletsOff)+len(row.WithoutFSD) > 0 {
		t.Errorf("the row is %+v", row)
	}
}

func TestUPSAsOperatorsSeeIt(t *testing.T) {
	r := newRack("ups")
	r.spec.LowAfter = time.Second
	r.play(t, []phase{{nut.Reading{OnBattery: true, Charge: 80, Runtime: 600}, 2, plan.Low}})
	if got, want := r.readings[0].describe(r.row), (plan.UPS{Name: "ups@", State: plan.Low, Charge: 80, Runtime: 600}); got != want {
		t.Errorf("low by the time: %+v", got)
	}
	ignoreReadings(&r.row, r.spec, false)
	r.play(t, []phase{{silence, 1, plan.Mains}})
	want := plan.UPS{Name: "ups@", State: plan.Mains, Charge: -1, Runtime: -1, Problem: errSilent.Error()}
	if got := r.readings[0].describe(r.row); got != want {
		t.Errorf("silent: %+v", got)
	}
	r.play(t, []phase{{battery(80), 1, plan.Mains}})
	if got := r.readings[0].describe(r.row); !got.Ignored || got.State != plan.Battery {
		t.Errorf("ignored: %+v", got)
	}
}

func TestPauseOfTheLeaderIsNoSilenceOfTheUPS(t *testing.T) {
	r := newRack("ups")
	r.play(t, []phase{{battery(80), 1, plan.Battery}})
	r.seconds += 3600
	r.play(t, []phase{{silence, 1, plan.Battery}})
}
