package roll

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
	"github.com/keepone-ha/keepone/pkg/planned/internal/daemon"
)

const (
	maxCommand  = 4 << 10 // bytes
	longestStep = 24 * time.Hour
)

func (s *Controller) startRoll(ctx context.Context, c requests.Caller, ask planned.StartRoll, _ func(any) error) (planned.Roll, error) {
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
	r.ID, r.By = s.Token(), s.Actor(c)
	return r, s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		if err := daemon.RefuseDuringRoll(state); err != nil {
			return nil, err
		}
		r.Since = s.Cluster.Now()
		command, err := planned.RollTable.Put(state, planned.Key, r)
		command.EventKind, command.Reason = core.EventRoll, fmt.Sprintf("a roll begins: %s on %d nodes, by %s", r.What(), 1+len(r.Left), r.By)
		return command, err
	})
}

// planRoll refuses a roll that could not take its first step.
func (s *Controller) planRoll(ctx context.Context, ask planned.StartRoll) (planned.Roll, error) {
	state := s.Cluster.State()
	if err := daemon.RefuseDuringRoll(&state); err != nil {
		return planned.Roll{}, err
	}
	v, why := s.see(ctx, &state)
	for began := clock.Now(ctx); why != "" && clock.Since(ctx, began) < requests.SettleLimit && clock.Pause(ctx, daemon.PollInterval) == nil; {
		state = s.Cluster.State()
		v, why = s.see(ctx, &state)
	}
	order := planned.InOrder(&state, state.NodeNames())
	if why = cmp.Or(why, daemon.Obstacle(&state), daemon.NotRunning(&state), v.worse(v.baseline(), false)); why != "" || len(order) == 0 {
		return planned.Roll{}, api.Refuse("no roll now: %s", why)
	}
	for _, node := range order {
		if why := s.WhyNeeded(ctx, &state, v.view, []core.NodeName{node}); why != "" {
			return planned.Roll{}, api.Refuse("no roll, because %s can't leave: %s", node, why)
		}
	}
	return planned.Roll{
		StartRoll: ask, Away: planned.Evacuation{Node: order[0], Step: planned.StepCheck}, Left: order[1:], Before: v.baseline(), Took: planned.CurrentRoll(&state).Took,
	}, nil
}

var errNoRoll = errors.New("no roll runs")

// changeRoll changes the roll that has not ended. change returns the event.
func (s *Controller) changeRoll(ctx context.Context, change func(*core.State, *planned.Roll) (string, error)) (r planned.Roll, err error) {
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
func (s *Controller) resumeRoll(ctx context.Context, c requests.Caller, ask planned.ResumeRoll, _ func(any) error) (planned.Roll, error) {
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
		return "the roll is resumed by " + s.Actor(c), nil
	})
}

func (s *Controller) stopRoll(ctx context.Context, c requests.Caller, _ struct{}, _ func(any) error) (planned.Roll, error) {
	return s.changeRoll(ctx, func(_ *core.State, r *planned.Roll) (string, error) {
		if r.Stopping != "" {
			return "", nil
		}
		r.Stopping = s.Actor(c)
		return "the roll is being stopped by " + r.Stopping, nil
	})
}
