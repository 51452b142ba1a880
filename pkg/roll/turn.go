package roll

import (
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// rebootRetry is the time after which a node that still runs requests its reboot again.
const rebootRetry = time.Minute

// takeTurn runs the command or the reboot if it is this node's turn.
func (c *Controller) takeTurn(ctx context.Context, state *core.State) {
	p := c.newPoll(state)
	if !p.isMyTurn() {
		return
	}
	if !p.roll.Begun {
		if p.roll.Stopping != "" || !p.mayBegin(ctx).IsDone() {
			return
		}
		p.roll.Begun = true
		if !c.commit(ctx, state, p.roll, core.Event{}) {
			return
		}
	} else if p.roll.Step == plan.StepReboot && !p.isEmpty(ctx).IsDone() {
		return // keeponed was restarted after it had set Begun, and the node may have been used since
	}
	// This follows in the same poll, because a stop may cancel the roll before the next one.
	result := p.carryOut(ctx)
	if result != nil {
		c.report(ctx, p.roll, result)
	}
}

func (p *poll) isMyTurn() bool {
	r := p.roll
	isNodesStep := r.Step == plan.StepCommand || r.Step == plan.StepReboot
	isThisBoot := r.Node == p.Node && r.Boot == p.Boot
	isPending := r.Result == nil && r.Halted == ""
	return isNodesStep && isThisBoot && isPending
}

// carryOut starts the command or requests the reboot. It returns nil while there is no result.
func (p *poll) carryOut(ctx context.Context) *plan.Result {
	if p.roll.Step == plan.StepCommand {
		return p.Machine.Run(ctx, runName(p.roll), p.roll.Command, p.roll.CommandLimit)
	}
	err := p.Machine.ShutDown(ctx, true)
	if err != nil && ctx.Err() == nil {
		return &plan.Result{Failure: "failed to reboot the node: " + step.Reason(err)}
	}
	_ = clock.Pause(ctx, rebootRetry) // the shutdown stops this daemon before that
	return nil
}

// runName identifies one run of the command on a node.
func runName(r plan.Roll) string { return fmt.Sprintf("%s-%d", r.ID, r.Try) }

// report commits the result of what this node has begun, unless the roll has advanced. If that fails, the next poll
// gets the result again.
func (c *Controller) report(ctx context.Context, begun plan.Roll, result *plan.Result) {
	state := c.Cluster.State()
	r := plan.CurrentRoll(&state)
	if runName(r) == runName(begun) && r.Step == begun.Step && r.IsBusy(c.Node, c.Boot) {
		r.Result = result
		c.commit(ctx, &state, r, core.Event{})
	}
}
