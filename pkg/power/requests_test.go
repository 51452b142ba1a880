package power

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// commit stores the leader's row, which the requests of operators read from State.
func (l *leader) commit() {
	if !step.Put(l.t.Context(), l.controller.Daemon, &l.Has, plan.PowerTable, l.row, core.Event{}) {
		l.t.Fatal("the row was not committed")
	}
}

func TestPowerOff(t *testing.T) {
	maintenance := func(l *leader) { l.maintain("root", time.Hour) }
	for name, c := range map[string]struct {
		drill          bool
		prepare        func(*leader)
		event, refusal string
	}{
		"a shutdown":                  {false, func(*leader) {}, "the cluster stops in order: requested by root on a", ""},
		"a drill":                     {true, func(*leader) {}, "a drill of the orderly stop begins…", ""},
		"a shutdown in maintenance":   {false, maintenance, "the cluster stops in order…", ""},
		"a drill in maintenance":      {true, maintenance, "", "can't run a drill now: maintenance mode is on"},
		"a drill without a front-end": {true, func(l *leader) { l.Grant("", "") }, "", "can't run a drill now: one is not running on any node"},
		"under Pacemaker":             {false, func(l *leader) { l.Has.Spec.Manager = core.ManagerPacemaker }, "the cluster stops in order…", ""},
		"during a roll":               {false, func(l *leader) { l.rolls("c") }, "", "a roll of…"},
		"during a start":              {false, func(l *leader) { l.row.Order = &plan.Shutdown{Step: plan.StepCeph}; l.commit() }, "", "the previous shutdown has not finished…"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeader(t)
			c.prepare(l)
			_, err := l.controller.powerOff(t.Context(), requests.Caller{Name: "root"}, plan.PowerOff{Drill: c.drill}, nil)
			l.want("the refusal", step.Reason(err), c.refusal)
			l.want("the event", strings.Join(l.Events, ", "), c.event)
		})
	}
}

func TestPowerOnWithALeader(t *testing.T) {
	const starts = "The cluster starts without waiting for the charge"
	for name, c := range map[string]struct {
		prepare               func(*leader)
		text, doing, sleepers string
	}{
		"the cluster runs": {func(*leader) {}, "The cluster is not stopped: nothing to do", "", ""},
		"it is shutting down": {func(l *leader) {
			l.row.Order = &plan.Shutdown{Step: plan.StepStopVMs}
			l.supply(plan.Low, time.Minute, "a")
		}, starts + ". A UPS reports no mains…", "charge", ""},
		"it is starting":      {func(l *leader) { l.row.Order = &plan.Shutdown{Step: plan.StepCeph} }, starts, "ceph", ""},
		"a node sleeps":       {func(l *leader) { l.sleeps(plan.StepAsleep) }, starts, "", "c wake"},
		"a node is going off": {func(l *leader) { l.sleeps(plan.StepOff) }, starts, "", "c off"},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeader(t)
			c.prepare(l)
			l.commit()
			text, err := l.controller.powerOn(t.Context(), requests.Caller{Name: "root"}, struct{}{}, nil)
			if err != nil {
				t.Fatal(err)
			}
			l.row = plan.CurrentPower(&l.Has)
			l.want("the response", text, c.text)
			l.want("the shutdown", l.doing(), c.doing)
			l.want("the sleepers", l.sleepers(), c.sleepers)
		})
	}
}

// A shutdown or a sleep has to be finished even after an operator has removed [power].
func TestLeaderHasWorkWithoutAUPS(t *testing.T) {
	for name, row := range map[string]plan.Power{
		"":           {Last: "the cluster is running again"},
		"a shutdown": {Order: &plan.Shutdown{Step: plan.StepHold}},
		"a sleep":    {Asleep: []plan.Evacuation{{Node: "c"}}},
		"a reading":  {UPSes: map[string]plan.Source{"a@nut": {State: plan.Battery}}},
	} {
		l := newLeader(t)
		l.row = row
		l.commit()
		withUPS := hasWork(&l.Has)
		l.Has.Spec.Power = nil
		if got := hasWork(&l.Has); !withUPS || got != (name != "") {
			t.Errorf("with %q in the row: %t, and with a UPS %t", name, got, withUPS)
		}
	}
}
