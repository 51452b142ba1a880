// Package evacuation takes a node out of use and returns it to use, for a roll and for a node that sleeps on battery.
package evacuation

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// Prepare records what has to be undone later. The record is committed before anything is changed.
func Prepare(ctx context.Context, d *step.Daemon, state *core.State, a *plan.Evacuation) step.Result {
	health, err := d.CephHealth(ctx, state, a.Node)
	if err != nil {
		return step.WaitFor(err)
	}
	a.NoOut = health.Unflagged
	a.Drain = !state.Nodes[a.Node].Standby
	return step.Done()
}

// Leave runs one of the steps noout, guests and drain. After the last one the node runs no service and no VM.
func Leave(ctx context.Context, d *step.Daemon, state *core.State, a plan.Evacuation, by string) step.Result {
	switch a.Step {
	case plan.StepFlag:
		return step.WaitFor(d.FlagOSDs(ctx, state, a.NoOut))
	case plan.StepMoveVMs:
		return MoveVMs(ctx, d, state, a.Node)
	case plan.StepDrain:
		if result := DrainServices(ctx, d, state, a.Node, by); !result.IsDone() {
			return result
		}
		// A VM may have started on the node since the previous step, for example after a shutdown of the cluster.
		return MoveVMs(ctx, d, state, a.Node)
	}
	return step.Wait("this version of keepone does not know the step %q", a.Step)
}

// NextStep maps each step of Leave, except the last, to its successor.
var NextStep = map[plan.Step]plan.Step{plan.StepFlag: plan.StepMoveVMs, plan.StepMoveVMs: plan.StepDrain}

// DrainServices drains a node, and waits until its services run on other nodes.
func DrainServices(ctx context.Context, d *step.Daemon, state *core.State, node core.NodeName, by string) step.Result {
	if !state.Nodes[node].Standby {
		answer, err := d.RequestWithAnswer(ctx, state, by, api.Request{Kind: core.RequestDrain, Node: node})
		if err != nil {
			return step.WaitFor(err)
		}
		if answer.Interrupted != "" {
			return step.Result{Outcome: step.Recorded, Interrupted: answer.Interrupted}
		}
		now := d.Cluster.State()
		state = &now
	}
	if held := requests.HeldBy(*state, node); len(held) > 0 {
		return step.Wait("%s", requests.WhereIs(*state, held[0]))
	}
	return step.Unless(step.NotRunning(state))
}

// Undo undoes the steps of Leave. The undrain also enables the host in OpenNebula.
func Undo(ctx context.Context, d *step.Daemon, state *core.State, a *plan.Evacuation, by string) step.Result {
	if _, isMember := state.Nodes[a.Node]; a.Drain && isMember {
		if err := d.Request(ctx, state, by, api.Request{Kind: core.RequestUndrain, Node: a.Node}); err != nil {
			return step.WaitFor(err)
		}
	}
	a.Drain = false
	if err := d.SetNoOut(ctx, a.NoOut, false); err != nil {
		return step.WaitFor(err)
	}
	a.NoOut = nil
	return step.Done()
}

// ReturnHost waits until OpenNebula uses an undrained node again. The VMs of the next node may need that host.
func ReturnHost(ctx context.Context, d *step.Daemon, state *core.State, node core.NodeName) step.Result {
	frontEnds := step.FrontEnds(state)
	if len(frontEnds) == 0 {
		return step.Done()
	}
	// The request skips a front-end that is failing over, and its host would stay disabled.
	for _, name := range frontEnds {
		service := state.Services[name]
		isRunning := service.Grant != nil && service.Grant.Phase == core.PhaseRunning
		if !isRunning && service.Epoch > 0 {
			return step.Wait("%s", requests.WhereIs(*state, name))
		}
	}
	_, err := step.Call[struct{}](ctx, d, opennebula.MethodReturnHost, node)
	return step.WaitFor(err)
}

// Advance begins another step.
func Advance(a *plan.Evacuation, next plan.Step, now core.Time) {
	a.Step = next
	a.Since = now
	a.Waits = ""
}
