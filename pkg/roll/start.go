package roll

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

const (
	maxCommand = 4 << 10 // bytes
	// maxStoredCommand leaves room in the row for the rest of the roll. JSON needs six bytes for some characters.
	maxStoredCommand = 3 * maxCommand
	longestStep      = 24 * time.Hour
	// reportsTimeout is how long a request waits for an election, or for the reports of a busy node.
	reportsTimeout = 20 * time.Second
)

// startRoll plans a roll, and starts it unless it is a dry run.
func (c *Controller) startRoll(ctx context.Context, caller requests.Caller, ask plan.StartRoll, _ func(any) error) (plan.Roll, error) {
	if err := validate(ask); err != nil {
		return plan.Roll{}, err
	}
	r, err := c.plan(ctx, ask)
	if err != nil || ask.DryRun {
		return r, err
	}
	if r.Forecast.Refusal != "" {
		return plan.Roll{}, rpc.Refuse("%s", r.Forecast.Refusal)
	}
	r.Forecast = nil
	r.ID = c.Token()
	r.By = c.Actor(caller)
	err = c.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		if err := step.RefuseDuringRoll(state); err != nil {
			return nil, err
		}
		r.Since = c.Cluster.Now()
		// The row may be the only record of a reboot that another roll has begun since the plan was made.
		if leaving := step.ShuttingDown(state, r.Since); len(leaving) > 0 {
			return nil, rpc.Refuse("can't start a roll now: %s is shutting down", leaving[0])
		}
		return rowCommand(state, r, history.New(history.RollBegun, "a roll begins", fmt.Sprintf("%s on %d nodes, by %s", whatText(r), r.NodeCount(), r.By)))
	})
	return r, err
}

func validate(ask plan.StartRoll) error {
	stored, _ := json.Marshal(ask.Command) // strings can be encoded
	switch {
	case len(ask.Command) == 0 && !ask.Reboot:
		return rpc.Refuse("a roll needs --reboot, a command, or both")
	case len(strings.Join(ask.Command, " ")) > maxCommand:
		return rpc.Refuse("the command is longer than %d bytes: put it into a script on each node", maxCommand)
	case len(stored) > maxStoredCommand:
		return rpc.Refuse("the command contains too many special characters: put it into a script on each node")
	case min(ask.CommandLimit, ask.WaitLimit) <= 0 || max(ask.CommandLimit, ask.WaitLimit) > longestStep:
		return rpc.Refuse("the timeouts of a roll must be between 1 s and 24 h")
	case ask.Unmovable != "" && !slices.Contains(plan.UnmovablePolicies, ask.Unmovable):
		return rpc.Refuse("unknown value %q of --unmovable: it must be refuse, stop or wait", ask.Unmovable)
	}
	return nil
}

// plan returns a roll with its Forecast. It refuses one that could not take its first step.
func (c *Controller) plan(ctx context.Context, ask plan.StartRoll) (plan.Roll, error) {
	state := c.Cluster.State()
	if err := step.RefuseDuringRoll(&state); err != nil {
		return plan.Roll{}, err
	}
	now, err := c.awaitReports(ctx)
	if err != nil {
		return plan.Roll{}, rpc.Refuse("can't start a roll now: %v", err)
	}
	state = now.state
	baseline := now.baseline()
	for _, reason := range []string{step.Obstacle(&state), step.NotRunning(&state), now.compare(baseline, whileInUse).Reason} {
		if reason != "" {
			return plan.Roll{}, rpc.Refuse("can't start a roll now: %s", reason)
		}
	}
	order := plan.InOrder(&state, state.NodeNames()) // a leader has responded, so there is one
	for _, node := range order {
		if reason := c.whyNeeded(ctx, &state, now.facts, node); reason != "" {
			return plan.Roll{}, rpc.Refuse("can't start a roll, because %s can't leave: %s", node, reason)
		}
	}
	return plan.Roll{
		StartRoll:  ask,
		Evacuation: plan.Evacuation{Node: order[0], Step: plan.StepCheck},
		Left:       order[1:],
		Before:     baseline,
		Took:       plan.CurrentRoll(&state).Took,
		Forecast:   c.forecast(ctx, now, ask, order),
	}, nil
}

// awaitReports returns an observation in which every node reports, or the last one before reportsTimeout. It does not wait
// if a node is known to be lost.
func (c *Controller) awaitReports(ctx context.Context) (observation, error) {
	began := clock.Now(ctx)
	for {
		now, err := c.observe(ctx)
		isComplete := err == nil && (now.hasLostNode() || (now.allReport().IsDone() && !now.hasNodeIn(core.NodeSuspect)))
		if isComplete || clock.Since(ctx, began) >= reportsTimeout {
			return now, err
		}
		if err := clock.Pause(ctx, step.PollInterval); err != nil {
			return now, err
		}
	}
}

func (o observation) hasLostNode() bool {
	return o.hasNodeIn(core.NodeDown) || o.hasNodeIn(core.NodeFenced)
}

func (o observation) hasNodeIn(state core.NodeState) bool {
	return slices.ContainsFunc(o.state.NodeNames(), func(name core.NodeName) bool { return o.state.Nodes[name].State == state })
}
