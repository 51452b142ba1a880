package power

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/requests"
	"github.com/keepone-ha/keepone/pkg/planned"
	"github.com/keepone-ha/keepone/pkg/planned/internal/daemon"
)

func (s *Controller) powerOff(ctx context.Context, c requests.Caller, ask planned.PowerOff, _ func(any) error) (struct{}, error) {
	if err := s.CheckLevel(core.SetRow{}); err != nil {
		return struct{}{}, err
	}
	return struct{}{}, s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		p := planned.CurrentPower(state)
		switch why := cmp.Or(daemon.Obstacle(state), daemon.NotRunning(state)); {
		case state.Spec.Manager == core.ManagerPacemaker:
			return nil, errors.New("keepone can't stop a cluster that Pacemaker manages: shut all nodes down at the same time")
		case p.Order != nil:
			return nil, fmt.Errorf("an orderly stop has not ended: %s", p.Order.Doing())
		case planned.CurrentRoll(state).Active():
			return nil, daemon.RefuseDuringRoll(state)
		case ask.Drill && why != "":
			return nil, fmt.Errorf("no drill now: %s", why)
		}
		p.Order = &planned.Shutdown{By: s.Actor(c), Drill: ask.Drill, Began: clock.Now(ctx).UTC(), Step: planned.StepHold, Since: s.Cluster.Now()}
		command, err := planned.PowerTable.Put(state, planned.Key, p)
		command.EventKind, command.Reason = core.EventPower, "the cluster stops in order: requested by "+s.Actor(c)
		if ask.Drill {
			command.Reason = "a drill of the orderly stop begins: requested by " + s.Actor(c)
		}
		return command, err
	})
}

// powerOn ends the wait for the charge, and takes back a stop that an operator has ordered. On a node without a
// leader it switches the others on.
func (s *Controller) powerOn(ctx context.Context, c requests.Caller, _ struct{}, _ func(any) error) (string, error) {
	if _, dark := s.darkness(); dark && s.Cluster.Leader() == "" {
		s.locked(func() { s.forced = true })
		return "The other nodes are being switched on", nil
	}
	text := "The cluster starts without waiting for the charge"
	err := s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		p := planned.CurrentPower(state)
		switch o := p.Order; {
		case o == nil:
			text = "The cluster is not stopped: nothing to do"
			return nil, nil
		case o.Stops() && o.By == "":
			return nil, errors.New("the battery is low, and the cluster must stop")
		case o.Stops():
			o.Step, o.Since = planned.StepCharge, s.Cluster.Now()
		}
		p.Order.Force = true
		command, err := planned.PowerTable.Put(state, planned.Key, p)
		command.EventKind, command.Reason = core.EventPower, "the cluster starts: requested by "+s.Actor(c)
		return command, err
	})
	return text, err
}

func (s *Controller) locked(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}
