package power

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// stepCase is one round of a shutdown by an operator, or of the start after it.
type stepCase struct {
	step       plan.Step
	prepare    func(*leader, *plan.Shutdown)
	doing, log string
}

// atStep returns a leader whose shutdown has just begun a step. On the way down it has its maintenance mode.
func atStep(t *testing.T, name plan.Step) *leader {
	l := newLeader(t)
	l.row.Order = &plan.Shutdown{By: "root", Began: time.Now(), Step: name, Since: l.At}
	if l.row.Order.Stops() {
		l.row.Order.Maintenance = true
		l.maintain(powerActor, shortMaintenance)
	}
	return l
}

func runSteps(t *testing.T, cases map[string]stepCase) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			l := atStep(t, c.step)
			if c.prepare != nil {
				c.prepare(l, l.row.Order)
			}
			l.round()
			l.want("the shutdown", l.doing(), c.doing)
			l.want("the requests", l.Logged(), c.log)
		})
	}
}

// onLowBattery makes the shutdown one for a low battery.
func (l *leader) onLowBattery() {
	l.row.Order.By = ""
	l.supply(plan.Low, time.Minute, "a", "b", "c")
}

// hasStopped records the front-end as stopped by the shutdown. Its holder has not released it yet.
func (l *leader) hasStopped() {
	l.row.Order.Services = []core.ServiceName{"one"}
	l.ChangeFrontEnd(func(s *core.Service) { s.Stopped = true })
}

func TestShutdownKeepsMaintenanceMode(t *testing.T) {
	runSteps(t, map[string]stepCase{
		"it is recorded before it is requested": {plan.StepHold, func(l *leader, o *plan.Shutdown) {
			l.Has.Maintenance.On = false
			o.Maintenance = false
		}, "hold", ""},
		"it is requested": {
			plan.StepHold, func(l *leader, _ *plan.Shutdown) { l.Has.Maintenance.On = false },
			"hold: maintenance mode has not begun", "maintenance-on 1m40s",
		},
		"it is on": {plan.StepHold, nil, "stop-guests", ""},
		"it is renewed in time": {
			plan.StepHold, func(l *leader, _ *plan.Shutdown) { l.maintain(powerActor, renewBefore-1) }, "stop-guests", "maintenance-on 1m40s",
		},
		"that of an operator stays as it is": {
			plan.StepHold, func(l *leader, _ *plan.Shutdown) { l.maintain("root", time.Second) }, "stop-guests", "",
		},
		"it is long once no node holds a service": {
			plan.StepFlag, func(l *leader, _ *plan.Shutdown) { l.StopFrontEnd() }, "noout", "maintenance-on 168h0m0s",
		},
		"the long one is not renewed": {plan.StepFlag, func(l *leader, _ *plan.Shutdown) {
			l.StopFrontEnd()
			l.maintain(powerActor, time.Hour)
		}, "noout", ""},
		"it stays short while a node holds a service": {plan.StepFlag, nil, "noout", ""},
		"it stays short before the services stop":     {plan.StepHold, func(l *leader, _ *plan.Shutdown) { l.StopFrontEnd() }, "stop-guests", ""},
		"it stays short in a drill": {plan.StepFlag, func(l *leader, o *plan.Shutdown) {
			l.StopFrontEnd()
			o.Drill = true
		}, "noout", ""},
	})
}

func TestStepsOnTheWayDown(t *testing.T) {
	const stops = "stop-services: one is stopping"
	allOSDs := []string{"a", "b", "c"}
	runSteps(t, map[string]stepCase{
		"a service is recorded before it is stopped": {plan.StepStopServices, nil, "stop-services", ""},
		"it is stopped": {
			plan.StepStopServices, func(_ *leader, o *plan.Shutdown) { o.Services = []core.ServiceName{"one"} }, stops, "stop one",
		},
		"its stop is refused": {plan.StepStopServices, func(l *leader, o *plan.Shutdown) {
			o.Services = []core.ServiceName{"one"}
			l.Fails["stop"] = true
		}, "stop-services: stop fails", ""},
		"its holder still writes":    {plan.StepStopServices, func(l *leader, _ *plan.Shutdown) { l.hasStopped() }, stops, ""},
		"its holder is just silent":  {plan.StepStopServices, func(l *leader, _ *plan.Shutdown) { l.hasStopped(); l.lose("b", holderSilence-1) }, stops, ""},
		"its holder hangs":           {plan.StepStopServices, func(l *leader, _ *plan.Shutdown) { l.hasStopped(); l.lose("b", holderSilence) }, "noout", ""},
		"its holder has rebooted":    {plan.StepStopServices, func(l *leader, _ *plan.Shutdown) { l.hasStopped(); l.Boot("b") }, "noout", ""},
		"an operator has stopped it": {plan.StepStopServices, func(l *leader, _ *plan.Shutdown) { l.StopFrontEnd() }, "noout", ""},
		"its stop_limit is not over": {plan.StepStopServices, func(l *leader, o *plan.Shutdown) {
			l.hasStopped()
			o.Since = l.At.Add(-time.Minute - stopSlack + 1)
		}, stops, ""},

		"the OSDs are recorded before they get the flag": {plan.StepFlag, nil, "noout", ""},
		"they get the flag": {plan.StepFlag, func(_ *leader, o *plan.Shutdown) { o.NoOut = allOSDs }, "off", "noout a"},
		"a drill switches no node off": {plan.StepFlag, func(_ *leader, o *plan.Shutdown) {
			o.NoOut = allOSDs
			o.Drill = true
		}, "ceph", "noout a"},
		"Ceph does not respond": {plan.StepFlag, func(l *leader, _ *plan.Shutdown) { l.Fails["health"] = true }, "noout: query Ceph: health fails", ""},
		"Ceph refuses the flag": {plan.StepFlag, func(l *leader, o *plan.Shutdown) {
			o.NoOut = allOSDs
			l.Fails["noout"] = true
		}, "noout: noout fails", ""},

		"nodes are still on": {plan.StepOff, func(l *leader, o *plan.Shutdown) {
			o.Off = map[core.NodeName]core.BootID{"a": "a1", "b": "b1", "c": "c1"}
			l.lose("c", time.Minute)
		}, "off: waiting for a and b", ""},
		"the listed nodes are off": {plan.StepOff, func(l *leader, o *plan.Shutdown) {
			o.Off = map[core.NodeName]core.BootID{"c": "c1"}
			l.lose("c", time.Minute)
		}, "charge", ""},
		"a node has booted": {plan.StepOff, func(l *leader, o *plan.Shutdown) {
			o.Off = map[core.NodeName]core.BootID{"a": "a1", "b": "b1"}
			l.Boot("b")
		}, "charge", ""},
	})
}

func TestShutdownLeavesTimeForTheMessageAboutTheBattery(t *testing.T) {
	for name, c := range map[string]struct {
		notifies, byOperator bool
		age                  time.Duration
		doing                string
	}{
		"the message is new":     {true, false, 0, "noout: the message is being sent"},
		"it has had its time":    {true, false, messageTime, "off"},
		"nobody gets a message":  {false, false, 0, "off"},
		"the operator knows why": {true, true, 0, "off"},
	} {
		l := atStep(t, plan.StepFlag)
		l.NoOut = []string{"a", "b", "c"}
		l.row.Order.Began = time.Now().Add(-c.age)
		if !c.byOperator {
			l.onLowBattery()
		}
		if c.notifies {
			l.Has.Spec.Notify = []core.NotifySpec{{}}
		}
		l.round()
		l.want(name, l.doing(), c.doing)
	}
}

func TestWhichBootsSwitchThemselvesOff(t *testing.T) {
	for name, c := range map[string]struct {
		holder, lost core.NodeName
		earlier      map[core.NodeName]core.BootID
		want         string
	}{
		"the holder and the leader go last": {holder: "b", want: "map[a:a1 b:b1 c:c1] [b a]"},
		"the leader was the holder":         {holder: "a", want: "map[a:a1 b:b1 c:c1] [a]"},
		"the holder is lost":                {holder: "b", lost: "b", want: "map[a:a1 c:c1] [a]"},
		"a node is off since the shutdown before": {
			holder: "b", lost: "c", earlier: map[core.NodeName]core.BootID{"c": "c0"}, want: "map[a:a1 b:b1 c:c1] [b a]",
		},
	} {
		l := atStep(t, plan.StepFlag)
		l.NoOut = []string{"a", "b", "c"}
		l.hasStopped()
		l.ChangeFrontEnd(func(s *core.Service) { s.LastHolder = c.holder })
		if c.lost != "" {
			l.lose(c.lost, time.Minute)
		}
		l.row.Order.Off = c.earlier
		l.round()
		l.want(name, fmt.Sprint(l.row.Order.Off, l.row.Order.Last), c.want)
	}
}

// I9: a UPS that repeats "low" must not shut the cluster down again. After an operator's shutdown it has not reported that.
func TestReadingsAreIgnoredOnlyAfterALowBattery(t *testing.T) {
	for by, want := range map[string]int{"": 3, "root": 0} {
		l := atStep(t, plan.StepOff)
		l.onLowBattery()
		l.row.Order.By = by
		l.round()
		if l.doing() != "charge" || len(l.row.UPSes) > 0 || len(l.row.Ignored) != want {
			t.Errorf("after a shutdown by %q the row is %+v", by, l.row)
		}
	}
}

func TestStepsOnTheWayUp(t *testing.T) {
	switchedOff := func(silent time.Duration) func(*leader, *plan.Shutdown) {
		return func(l *leader, o *plan.Shutdown) {
			o.Off = map[core.NodeName]core.BootID{"c": "c1"}
			l.lose("c", silent)
		}
	}
	osdIsDown := func(l *leader, o *plan.Shutdown) {
		o.NoOut = []string{"c"}
		l.Health.OSDsDown = []string{"c"}
	}
	runSteps(t, map[string]stepCase{
		"the battery charges": {plan.StepCharge, func(l *leader, o *plan.Shutdown) {
			o.By = ""
			l.reports["c"] = mains(49)
		}, "charge: c@nut has 49% of the 50% that a start needs", ""},
		"an operator does not wait for it": {plan.StepCharge, func(l *leader, o *plan.Shutdown) {
			o.By = ""
			o.Force = true
			l.reports["c"] = mains(49)
		}, "wake", ""},
		"nor does the start after an operator's shutdown": {plan.StepCharge, func(l *leader, _ *plan.Shutdown) { l.reports["c"] = mains(49) }, "wake", ""},

		"a node may still shut down": {plan.StepWake, switchedOff(shutdownTime - 1), "wake: waiting for c", "on c"},
		"it has shut down":           {plan.StepWake, switchedOff(shutdownTime), "wake: waiting for c", "cycle c"},
		"it has not gone off yet": {
			plan.StepWake, func(_ *leader, o *plan.Shutdown) { o.Off = map[core.NodeName]core.BootID{"c": "c1"} }, "wake: waiting for c", "on c",
		},
		"it has booted": {plan.StepWake, func(_ *leader, o *plan.Shutdown) { o.Off = map[core.NodeName]core.BootID{"c": "c0"} }, "ceph", ""},
		"it has booted, and is silent again": {plan.StepWake, func(l *leader, o *plan.Shutdown) {
			o.Off = map[core.NodeName]core.BootID{"c": "c0"}
			l.lose("c", time.Hour)
		}, "wake: waiting for c", "on c"},
		"it has missed the shutdown": {plan.StepWake, func(l *leader, _ *plan.Shutdown) { l.lose("c", time.Hour) }, "ceph", "on c"},
		"an operator has retired it": {plan.StepWake, func(l *leader, _ *plan.Shutdown) { l.lose("c", time.Hour); l.SetStandby("c", true) }, "ceph", ""},

		"the OSDs are up":       {plan.StepCeph, func(_ *leader, o *plan.Shutdown) { o.NoOut = []string{"c"} }, "start-services", "unset c"},
		"another OSD is down":   {plan.StepCeph, func(l *leader, _ *plan.Shutdown) { l.Health.OSDsDown = []string{"c"} }, "start-services", ""},
		"Ceph does not respond": {plan.StepCeph, func(l *leader, _ *plan.Shutdown) { l.Fails["health"] = true }, "ceph: query Ceph: health fails", ""},
		"an OSD is slow":        {plan.StepCeph, func(l *leader, o *plan.Shutdown) { osdIsDown(l, o); l.Pass(time.Minute) }, "ceph: osd.c is down", ""},
		"its node is missing":   {plan.StepCeph, func(l *leader, o *plan.Shutdown) { osdIsDown(l, o); l.lose("c", time.Hour) }, "ceph: osd.c is down", ""},
		"its node stays missing": {plan.StepCeph, func(l *leader, o *plan.Shutdown) {
			osdIsDown(l, o)
			l.lose("c", time.Hour)
			l.Pass(lostOSDsTimeout)
		}, "start-services", "unset c"},
	})
}

func TestServicesStartAfterMaintenanceMode(t *testing.T) {
	const starts = "start-services: one …"
	stopped := func(then func(*leader)) func(*leader, *plan.Shutdown) {
		return func(l *leader, _ *plan.Shutdown) {
			l.hasStopped()
			l.StopFrontEnd()
			then(l)
		}
	}
	neverStarted := func(s *core.Service) { *s = core.Service{Name: s.Name} }
	unconfirmed := func(l *leader) { l.Has.Maintenance.Accepted = map[core.NodeName]core.BootID{"c": "c1"} }
	runSteps(t, map[string]stepCase{
		"the plan's own mode": {
			plan.StepServices, stopped(func(l *leader) { l.maintain(powerActor, time.Hour) }), "start-services: maintenance mode ends", "maintenance-off",
		},
		"its end is refused": {plan.StepServices, stopped(func(l *leader) {
			l.maintain(powerActor, time.Hour)
			l.Fails["maintenance-off"] = true
		}), "start-services: maintenance-off fails", ""},
		"an operator's mode": {
			plan.StepServices, stopped(func(l *leader) { l.maintain("root", time.Hour) }), "start-services: an operator's maintenance mode is on", "",
		},
		"an operator's mode, and nothing to start": {plan.StepServices, func(l *leader, _ *plan.Shutdown) { l.maintain("root", time.Hour) }, "start-guests", ""},
		"a node has not confirmed its end":         {plan.StepServices, stopped(unconfirmed), "start-services: c has not confirmed…", ""},
		"and there is nothing to start":            {plan.StepServices, func(l *leader, _ *plan.Shutdown) { unconfirmed(l) }, "start-guests", ""},
		"it never does":                            {plan.StepServices, stopped(func(l *leader) { unconfirmed(l); l.Pass(confirmTimeout + 1) }), starts, "start one"},
		"that node is lost":                        {plan.StepServices, stopped(func(l *leader) { unconfirmed(l); l.lose("c", time.Minute) }), starts, "start one"},
		"that node has rebooted":                   {plan.StepServices, stopped(func(l *leader) { unconfirmed(l); l.Boot("c") }), starts, "start one"},
		"the start is refused":                     {plan.StepServices, stopped(func(l *leader) { l.Fails["start"] = true }), "start-services: start fails", ""},
		"it has never been started":                {plan.StepServices, func(l *leader, _ *plan.Shutdown) { l.ChangeFrontEnd(neverStarted) }, "start-guests", ""},
		"the service is starting":                  {plan.StepServices, func(l *leader, _ *plan.Shutdown) { l.Grant("b", core.PhaseStarting) }, starts, ""},
		"an operator has stopped it":               {plan.StepServices, func(l *leader, _ *plan.Shutdown) { l.StopFrontEnd() }, "start-guests", ""},
		"it has left the cluster document":         {plan.StepServices, stopped(func(l *leader) { l.Has.Spec.Services = nil }), "start-guests", ""},
		"its holder was lost before the stop": {plan.StepServices, func(l *leader, _ *plan.Shutdown) {
			l.Grant("b", core.PhaseRunning)
			l.lose("b", time.Minute)
		}, "start-services: one was running on b, which does not respond", ""},
		"and an operator has stopped it": {plan.StepServices, func(l *leader, _ *plan.Shutdown) {
			l.Grant("b", core.PhaseRunning)
			l.ChangeFrontEnd(func(s *core.Service) { s.Stopped = true })
			l.lose("b", time.Minute)
		}, "start-guests", ""},
		"it runs, and flags are left": {plan.StepServices, func(_ *leader, o *plan.Shutdown) {
			o.Services = []core.ServiceName{"one"}
			o.NoOut = []string{"c"}
		}, "start-guests", "unset c"},
	})
}

// loseHolder makes b a holder that has not come back, and whose fence may not power it off.
func (l *leader) loseHolder() {
	l.lost["b"] = core.NodeView{NeverHeard: true, Silent: missingHolderTimeout}
	l.ChangeFrontEnd(func(s *core.Service) { s.Blocked = "no proof" })
	l.Has.Fences = []core.Fence{{Node: "b", BootID: "b1", State: core.FenceRequested, Targets: []core.Target{{Service: "one"}}}}
}

func TestServicesStartAfterTheFenceIsRequested(t *testing.T) {
	runSteps(t, map[string]stepCase{
		"the request is accepted": {plan.StepServices, func(l *leader, _ *plan.Shutdown) {
			l.loseHolder()
			l.Grant("b", core.PhaseStarting)
		}, "start-services: one …", "fence b"},
		"the request is refused": {plan.StepServices, func(l *leader, _ *plan.Shutdown) {
			l.loseHolder()
			l.Fails["fence"] = true
		}, "start-services: fence fails", ""},
	})
}

func TestMissingHolderIsFenced(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*leader)
		want   core.NodeName
	}{
		"it has not come back":     {func(*leader) {}, "b"},
		"it may still boot":        {func(l *leader) { l.lost["b"] = core.NodeView{NeverHeard: true, Silent: missingHolderTimeout - 1} }, ""},
		"the leader has heard it":  {func(l *leader) { l.lost["b"] = core.NodeView{Silent: time.Hour} }, ""},
		"its service is free":      {func(l *leader) { l.ChangeFrontEnd(func(s *core.Service) { s.Blocked = "" }) }, ""},
		"the fence may power off":  {func(l *leader) { l.Has.Fences[0].MayPowerOff = true }, ""},
		"the fence is confirmed":   {func(l *leader) { l.Has.Fences[0].State = core.FenceConfirmed }, ""},
		"it has been requested":    {func(l *leader) { l.Has.Requests = []core.Request{{Kind: core.RequestFence, BootID: "b1"}} }, ""},
		"for an earlier boot":      {func(l *leader) { l.Has.Requests = []core.Request{{Kind: core.RequestFence, BootID: "b0"}} }, "b"},
		"there is another request": {func(l *leader) { l.Has.Requests = []core.Request{{Kind: core.RequestDrain, BootID: "b1"}} }, "b"},
	} {
		l := atStep(t, plan.StepServices)
		l.loseHolder()
		c.change(l)
		got := holderToFence(poll{state: &l.Has, view: l.controller.View(l.Has), now: l.At})
		l.want(name, string(got), string(c.want))
	}
}

func TestStepThatTimesOutIsReported(t *testing.T) {
	l := atStep(t, plan.StepWake)
	l.row.Order.Off = map[core.NodeName]core.BootID{"c": "c1"}
	l.row.Order.NoOut = []string{"c"}
	l.Fails["noout"] = true
	l.lose("c", time.Hour)
	l.Pass(wakeTimeout - 1)
	l.round()
	l.want("before the timeout", l.doing(), "wake: waiting for c")
	for range 4 {
		l.Pass(startTimeout)
		l.round()
	}
	for _, want := range []string{"The step wake " + plan.Late + ": waiting for c", "Run `ceph osd unset-group noout osd.c`"} {
		if !strings.Contains(l.event.Reason, want) || !l.row.LastFailed {
			t.Errorf("the report %q lacks %q, or counts as a success", l.event.Reason, want)
		}
	}
}

func TestWakeWaitsForANodeThatWentOffLate(t *testing.T) {
	for name, c := range map[string]struct {
		elapsed time.Duration
		node    core.NodeView
		want    plan.Step
	}{
		"it went off during the step": {wakeTimeout, core.NodeView{Live: core.LiveDown, BootID: "c1", Silent: time.Minute}, plan.StepWake},
		"it was off before":           {wakeTimeout, core.NodeView{Live: core.LiveDown, BootID: "c1", Silent: wakeTimeout}, plan.StepCeph},
		"it does not go off":          {wakeTimeout, core.NodeView{Live: core.LiveOnline, BootID: "c1"}, plan.StepCeph},
		"it was lost after its boot":  {wakeTimeout, core.NodeView{Live: core.LiveDown, BootID: "c2", Silent: time.Minute}, plan.StepCeph},
		"the extension is over":       {2 * wakeTimeout, core.NodeView{Live: core.LiveDown, BootID: "c1", Silent: time.Minute}, plan.StepCeph},
	} {
		l := atStep(t, plan.StepWake)
		l.row.Order.Off = map[core.NodeName]core.BootID{"c": "c1"}
		l.lost["c"] = c.node
		l.Pass(c.elapsed)
		l.round()
		l.want(name, string(l.row.Order.Step), string(c.want))
	}
}

// An operator has powered b on again, while a and c are still stopping their services.
func TestWakeWaitsForAMajorityThatIsStillShuttingDown(t *testing.T) {
	for elapsed, want := range map[time.Duration]plan.Step{29 * time.Minute: plan.StepWake, time.Hour: plan.StepCeph} {
		l := atStep(t, plan.StepWake)
		l.row.Order.Off = map[core.NodeName]core.BootID{"a": "a1", "b": "b0", "c": "c1"}
		l.Pass(elapsed)
		l.round()
		l.want("after "+elapsed.String(), string(l.row.Order.Step), string(want))
	}
}

func TestPausedStepDoesNotTimeOut(t *testing.T) {
	l := atStep(t, plan.StepServices)
	l.hasStopped()
	l.maintain("root", time.Hour)
	began := l.At
	l.Pass(pausedSlack)
	l.round()
	if l.row.Order.Since != began {
		t.Error("each poll of a paused step needs a commit")
	}
	l.Pass(startTimeout)
	l.round()
	l.Has.Maintenance.On = false
	l.round()
	l.want("after the pause", l.doing(), "start-services: one …")
}

// Only an outage is a time without service that the history counts.
func TestEndOfTheStart(t *testing.T) {
	for _, by := range []string{"", "root"} {
		l := atStep(t, plan.StepStartVMs)
		l.row.Order.By = by
		l.round()
		l.want("the event", l.event.Reason, "the cluster is running again…")
		if l.row.Order != nil || l.row.LastFailed || (l.event.Phases != nil) != (by == "") {
			t.Errorf("after a shutdown by %q the row is %+v, and the phases are %+v", by, l.row, l.event.Phases)
		}
	}
}

func TestReportNamesAUPSThatWasGivenUp(t *testing.T) {
	l := atStep(t, plan.StepCharge)
	l.row.Order.By = ""
	l.row.Order.GivenUp = map[string]plan.Doubt{"c@nut": plan.DoubtStuck}
	l.reports["b"] = mains(10)
	l.reports["c"] = mains(10)
	l.round()
	l.reports["b"] = mains(50)
	l.round()
	want := []string{"keepone has stopped waiting for a UPS: c@nut has 10% of the 50% that a start needs"}
	if l.doing() != "wake" || !slices.Equal(l.row.Order.Notes, want) {
		t.Errorf("the start is at %q, with the notes %q", l.doing(), l.row.Order.Notes)
	}
}
