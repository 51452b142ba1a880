package steward

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/requests"
	"github.com/keepone-ha/keepone/pkg/planned"
)

const (
	maxCommand  = 4 << 10 // bytes
	longestStep = 24 * time.Hour
)

func (s *Steward) by(c requests.Caller) string { return c.Name + " on " + string(s.Node) }

func (s *Steward) startRoll(ctx context.Context, c requests.Caller, ask planned.StartRoll, _ func(any) error) (planned.Roll, error) {
	switch {
	case len(ask.Command) == 0 && !ask.Reboot:
		return planned.Roll{}, api.Refuse("a roll needs --reboot, a command, or both")
	case len(strings.Join(ask.Command, " ")) > maxCommand:
		return planned.Roll{}, api.Refuse("the command has more than %d bytes: put it into a script on each node", maxCommand)
	case min(ask.CommandLimit, ask.WaitLimit) <= 0 || max(ask.CommandLimit, ask.WaitLimit) > longestStep:
		return planned.Roll{}, api.Refuse("the limits of a roll must be between 1 s and 24 h")
	}
	if err := s.CheckLevel(core.SetRow{}); err != nil {
		return planned.Roll{}, err
	}
	r, err := s.planRoll(ctx, ask)
	if err != nil || ask.DryRun {
		return r, err
	}
	r.ID, r.By = s.Token(), s.by(c)
	return r, s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		if err := otherRoll(state); err != nil {
			return nil, err
		}
		r.Since = s.Cluster.Now()
		command, err := planned.RollTable.Put(state, planned.Key, r)
		command.EventKind, command.Reason = core.EventRoll, fmt.Sprintf("a roll begins: %s on %d nodes, by %s", r.What(), 1+len(r.Left), r.By)
		return command, err
	})
}

func otherRoll(state *core.State) error {
	if other := planned.CurrentRoll(state); other.Active() {
		return api.Refuse("a roll of %s has not ended: %s. `keepone roll stop` ends it", other.By, other.Progress())
	}
	return nil
}

// planRoll refuses a roll that could not take its first step.
func (s *Steward) planRoll(ctx context.Context, ask planned.StartRoll) (planned.Roll, error) {
	state := s.Cluster.State()
	if err := otherRoll(&state); err != nil {
		return planned.Roll{}, err
	}
	v, why := s.see(ctx, &state)
	for began := clock.Now(ctx); why != "" && clock.Since(ctx, began) < requests.SettleLimit && clock.Pause(ctx, lookEvery) == nil; {
		state = s.Cluster.State()
		v, why = s.see(ctx, &state)
	}
	order := planned.InOrder(&state, state.NodeNames())
	if why = cmp.Or(why, obstacle(&state), notRunning(&state), v.worse(v.baseline(), false)); why != "" || len(order) == 0 {
		return planned.Roll{}, api.Refuse("no roll now: %s", why)
	}
	for _, node := range order {
		if why := s.needed(ctx, &state, v.view, []core.NodeName{node}); why != "" {
			return planned.Roll{}, api.Refuse("no roll, because %s can't leave: %s", node, why)
		}
	}
	return planned.Roll{
		StartRoll: ask, Away: planned.Away{Node: order[0], Step: planned.StepCheck}, Left: order[1:], Before: v.baseline(), Took: planned.CurrentRoll(&state).Took,
	}, nil
}

var errNoRoll = errors.New("no roll runs")

// changeRoll changes the roll that has not ended. change returns the event.
func (s *Steward) changeRoll(ctx context.Context, change func(*core.State, *planned.Roll) (string, error)) (r planned.Roll, err error) {
	err = s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		if r = planned.CurrentRoll(state); !r.Active() {
			return nil, errNoRoll
		}
		reason, err := change(state, &r)
		if err != nil || reason == "" {
			return nil, err
		}
		r.Since = s.Cluster.Now()
		command, err := planned.RollTable.Put(state, planned.Key, r)
		command.EventKind, command.Reason = core.EventRoll, reason
		return command, err
	})
	return r, err
}

// resumeRoll repeats the step that has failed. A command that may still run is followed, and not started again.
func (s *Steward) resumeRoll(ctx context.Context, c requests.Caller, ask planned.ResumeRoll, _ func(any) error) (planned.Roll, error) {
	var accepted planned.Baseline
	if state := s.Cluster.State(); ask.Accept {
		v, why := s.see(ctx, &state)
		if why != "" {
			return planned.Roll{}, api.Refuse("%s", why)
		}
		accepted = v.baseline()
	}
	return s.changeRoll(ctx, func(state *core.State, r *planned.Roll) (string, error) {
		if r.Halted == "" || r.Stopping != "" {
			return "", nil
		}
		boot := state.Nodes[r.Node].BootID
		failed := r.Result != nil && r.Result.Failure != "" || r.Step == planned.StepCommand && r.Result == nil && boot != r.Boot
		if failed {
			r.Try, r.Begun, r.Result, r.Boot = r.Try+1, false, nil, boot
		}
		needsDrain := r.Step == planned.StepCommand || r.Step == planned.StepReboot
		if needsDrain && !r.Begun && r.Result == nil && !state.Nodes[r.Node].Standby {
			r.Step = planned.StepGuests // the node was undrained or has joined again, and may have VMs
		}
		r.Halted, r.Waits = "", ""
		if ask.Accept {
			r.Before = accepted
		}
		return "the roll is resumed by " + s.by(c), nil
	})
}

func (s *Steward) stopRoll(ctx context.Context, c requests.Caller, _ struct{}, _ func(any) error) (planned.Roll, error) {
	return s.changeRoll(ctx, func(_ *core.State, r *planned.Roll) (string, error) {
		if r.Stopping != "" {
			return "", nil
		}
		r.Stopping = s.by(c)
		return "the roll is being stopped by " + r.Stopping, nil
	})
}

func (s *Steward) powerOff(ctx context.Context, c requests.Caller, ask planned.PowerOff, _ func(any) error) (struct{}, error) {
	if err := s.CheckLevel(core.SetRow{}); err != nil {
		return struct{}{}, err
	}
	return struct{}{}, s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		p := planned.CurrentPower(state)
		switch why := cmp.Or(obstacle(state), notRunning(state)); {
		case state.Spec.Manager == core.ManagerPacemaker:
			return nil, errors.New("keepone can't stop a cluster that Pacemaker manages: shut all nodes down at the same time")
		case p.Order != nil:
			return nil, fmt.Errorf("an orderly stop has not ended: %s", p.Order.Doing())
		case planned.CurrentRoll(state).Active():
			return nil, otherRoll(state)
		case ask.Drill && why != "":
			return nil, fmt.Errorf("no drill now: %s", why)
		}
		p.Order = &planned.Order{By: s.by(c), Drill: ask.Drill, Began: clock.Now(ctx).UTC(), Step: planned.StepHold, Since: s.Cluster.Now()}
		command, err := planned.PowerTable.Put(state, planned.Key, p)
		command.EventKind, command.Reason = core.EventPower, "the cluster stops in order: requested by "+s.by(c)
		if ask.Drill {
			command.Reason = "a drill of the orderly stop begins: requested by " + s.by(c)
		}
		return command, err
	})
}

// powerOn ends the wait for the charge, and takes back a stop that an operator has ordered. On a node without a
// leader it switches the others on.
func (s *Steward) powerOn(ctx context.Context, c requests.Caller, _ struct{}, _ func(any) error) (string, error) {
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
		command.EventKind, command.Reason = core.EventPower, "the cluster starts: requested by "+s.by(c)
		return command, err
	})
	return text, err
}

func (s *Steward) locked(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}
