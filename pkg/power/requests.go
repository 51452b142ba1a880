package power

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// powerOff begins a shutdown or its drill.
func (s *Controller) powerOff(ctx context.Context, c requests.Caller, ask plan.PowerOff, _ func(any) error) (struct{}, error) {
	return struct{}{}, s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		if err := checkPowerOff(state, ask); err != nil {
			return nil, err
		}
		row := plan.CurrentPower(state)
		row.Order = &plan.Shutdown{By: s.Actor(c), Drill: ask.Drill, Began: clock.Now(ctx).UTC(), Step: plan.StepHold, Since: s.Cluster.Now()}
		if ask.Drill {
			e := history.New(history.ShutdownOrdered, "a drill of the orderly stop begins", "requested by "+s.Actor(c))
			e.Facts.Drill = true
			return putWithEvent(state, row, e)
		}
		return putWithEvent(state, row, history.New(history.ShutdownOrdered, "the cluster stops in order", "requested by "+s.Actor(c)))
	})
}

func checkPowerOff(state *core.State, ask plan.PowerOff) error {
	if o := plan.CurrentPower(state).Order; o != nil {
		return fmt.Errorf("the previous shutdown has not finished: %s", o.Doing())
	}
	if err := step.RefuseDuringRoll(state); err != nil {
		return err
	}
	obstacle := cmp.Or(step.Obstacle(state), step.NotRunning(state))
	if ask.Drill && obstacle != "" {
		return fmt.Errorf("can't run a drill now: %s", obstacle)
	}
	return nil
}

func putWithEvent(state *core.State, row plan.Power, e core.Event) (core.Command, error) {
	command, err := plan.PowerTable.Put(state, plan.Key, row)
	command.EventKind = core.EventPower
	command.Reason = e.Reason
	command.Facts = e.Facts
	return command, err
}

// powerOn starts the cluster regardless of what the UPSes report, with or without a quorum (I9).
func (s *Controller) powerOn(ctx context.Context, c requests.Caller, _ struct{}, _ func(any) error) (string, error) {
	if s.hasLeader() {
		text, err := s.forceStart(ctx, s.Actor(c))
		if err == nil || rpc.IsRefused(err) {
			return text, err
		}
	}
	record := s.currentRecord()
	others := record.others(s.Node)
	if len(record.Nodes) == 0 {
		return "", rpc.Refuse("this node has no leader, and has not learned of the other nodes yet: power them on manually")
	}
	s.setForcer(s.Actor(c), clock.Now(ctx))
	var names, booting, manual []string
	for _, node := range record.Nodes {
		if slices.Contains(others, node.Name) {
			names = append(names, string(node.Name))
			boot, _ := record.shutDownBoot(node.Name)
			if !s.allowAnotherCycle(node.Name, boot, clock.Now(ctx)) {
				booting = append(booting, string(node.Name))
			}
		} else if node.Name != s.Node {
			manual = append(manual, string(node.Name))
		}
	}
	text := "This node has no leader. The cluster starts as soon as it has a quorum"
	if len(names) > 0 {
		text += ". keepone is powering on " + terminal.Names(names, "and") + ", and `keepone power status` shows the progress"
	}
	if len(booting) > 0 {
		text += ". " + terminal.Names(booting, "and") + " may still be booting, because keepone cycled the outlets less than " +
			terminal.Duration(cycleRetry.Seconds()) + " ago. Repeat this command after that time to cycle them again"
	}
	if len(manual) > 0 {
		text += ". Power on " + terminal.Names(manual, "and") + " manually, because keepone has no BMC, outlet or wake_on_lan for that"
	}
	if uncut := record.staysUncut(s.Node); len(uncut) > 0 {
		text += ". This node has not seen " + terminal.Names(uncut, "and") + " shut down, so it does not turn off any outlet there. " +
			"If such a node is off behind outlets that are on, press its power button"
	}
	return text, nil
}

// forceStart cancels a shutdown and the wait for the batteries, and wakes the sleeping nodes.
func (s *Controller) forceStart(ctx context.Context, by string) (text string, err error) {
	err = s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		row := plan.CurrentPower(state)
		if row.Order == nil && len(row.Asleep) == 0 {
			text = "The cluster is not stopped: nothing to do"
			return nil, nil
		}
		text = "The cluster starts without waiting for the charge"
		if len(row.UPSes) > 0 {
			text += ". A UPS reports no mains power, and keepone ignores it until it reports another state. If its battery runs empty before that, the nodes lose their power"
		}
		force(&row, state.Spec.Power, s.Cluster.Now())
		return putWithEvent(state, row, history.New(history.StartOrdered, "the cluster starts", "requested by "+by))
	})
	return text, err
}

func force(row *plan.Power, spec *core.PowerSpec, now core.Time) {
	ignoreReadings(row, spec, true)
	for i := range row.Asleep {
		if row.Asleep[i].Step == plan.StepAsleep {
			beginWake(row, &row.Asleep[i], now)
		}
	}
	if row.Order.Stops() {
		beginStep(row.Order, plan.StepCharge, now)
	}
	if row.Order != nil {
		row.Order.Force = true
	}
}

// commitForce commits a `keepone power on` that this node received while it had no leader.
func (n *node) commitForce(ctx context.Context, by string) {
	if _, err := n.forceStart(ctx, by); err == nil {
		n.setForcer("", time.Time{})
	}
}

// forcer returns who has run `keepone power on` here without a leader, or "". That request expires, because it must not
// cancel the shutdown of a later outage.
func (n *node) forcer() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.polled.Sub(n.forcedAt) > wakeWindow {
		return ""
	}
	return n.forcedBy
}

func (s *Controller) setForcer(by string, at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forcedBy = by
	s.forcedAt = at
}
