package power

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// poll contains the leader's working data for one round.
type poll struct {
	state    *core.State
	view     core.View
	readings []reading
	now      core.Time

	// The round may change these, and the change is committed afterwards.
	row      *plan.Power
	shutdown *plan.Shutdown // row.Order

	elapsed time.Duration // since the step of the shutdown began
}

// lead is one round of the leader. It commits at most one event.
func (s *Controller) lead(ctx context.Context, state *core.State) {
	if !s.Leads() {
		return
	}
	view := s.View(*state)
	readings, complete := s.readingsOf(state.Spec.Power)
	if !view.Settled || !complete {
		return
	}
	row := plan.CurrentPower(state)
	e := s.decide(ctx, poll{state: s.withDisabledAsStopped(state, row.Order), view: view, readings: readings, now: s.Cluster.Now(), row: &row, shutdown: row.Order})
	e.Kind = core.EventPower
	step.Put(ctx, s.Daemon, state, plan.PowerTable, row, e)
}

// withDisabledAsStopped returns a State in which the services that an operator has disabled in Pacemaker are stopped, so that no
// step waits for their start. The shutdown still makes its own stop, and undoes it.
func (s *Controller) withDisabledAsStopped(state *core.State, shutdown *plan.Shutdown) *core.State {
	if state.Spec.Manager != core.ManagerPacemaker || shutdown.Stops() {
		return state
	}
	changed := *state
	changed.Services = maps.Clone(state.Services)
	for name, service := range state.Services {
		isStoppedByShutdown := shutdown != nil && slices.Contains(shutdown.Services, name)
		if !isStoppedByShutdown && s.Pacemaker().IsDisabled(name) {
			service.Stopped = true
			changed.Services[name] = service
		}
	}
	return &changed
}

// decide changes the row, and returns the event for that change. Its Reason is empty if there is none.
func (s *Controller) decide(ctx context.Context, p poll) core.Event {
	forgetCycles(p.row)
	s.learnCycles(*p.row, clock.Now(ctx))
	if e := recordReadings(p.row, p.state.Spec.Power, p.readings, p.now); e.Reason != "" {
		return e
	}
	low := lowBatteryNodes(p.state, *p.row)
	lowAndOn := slices.DeleteFunc(slices.Clone(low), func(name core.NodeName) bool { return p.view.Nodes[name].Live != core.LiveOnline })
	switch {
	case len(low) == 0 && mayBeTakenBack(p.shutdown):
		beginStep(p.shutdown, plan.StepCharge, p.now)
		return history.New(history.PowerRestored, core.PowerIsBack, "the shutdown is cancelled")
	case len(lowAndOn) > 0 && s.mustShutDown(ctx, p, lowAndOn):
		beginShutdown(p.row, clock.Now(ctx), p.now)
		return history.New(history.BatteryLow, core.BatteryIsLow, "the cluster shuts down, and starts again when the power is back")
	case p.shutdown == nil:
		return s.leadSleep(ctx, p, lowAndOn)
	}
	// The start may need a node that has slept, for Ceph or for the front-end.
	if isStarting(p.shutdown) {
		if e := s.advanceSleepers(ctx, p); e.Reason != "" {
			return e
		}
	}
	return s.advanceShutdown(ctx, p)
}

// mayBeTakenBack reports whether the return of mains power cancels the shutdown. In the step off each node decides that
// for itself.
func mayBeTakenBack(o *plan.Shutdown) bool {
	return o.Stops() && o.By == "" && o.Step != plan.StepOff
}

// isStarting reports whether the start after a shutdown has stopped waiting for the batteries.
func isStarting(o *plan.Shutdown) bool {
	return !o.Stops() && o.Step != plan.StepCharge
}

// mustShutDown reports whether the low batteries of some nodes begin a shutdown of the cluster.
func (s *Controller) mustShutDown(ctx context.Context, p poll, low []core.NodeName) bool {
	if p.shutdown == nil {
		return !s.canSpare(ctx, p, low)
	}
	return !p.shutdown.Stops() || p.shutdown.Drill
}

// beginShutdown begins a shutdown for a low battery. A start or a drill that it interrupts keeps its lists, so that the
// next start undoes their changes too.
func beginShutdown(row *plan.Power, wall time.Time, now core.Time) {
	if row.Order == nil {
		row.Order = &plan.Shutdown{Began: wall.UTC()}
	}
	o := row.Order
	o.By = ""
	o.Drill = false
	o.Force = false
	o.Cancelled = false
	o.GivenUp = nil
	o.Notes = nil
	beginStep(o, plan.StepHold, now)
}
