package roll

import (
	"context"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// resumeRoll continues a roll that has halted. For any other active roll it changes nothing.
func (c *Controller) resumeRoll(ctx context.Context, caller requests.Caller, ask plan.ResumeRoll, _ func(any) error) (plan.Roll, error) {
	var accepted plan.Baseline
	if ask.Accept {
		now, err := c.observe(ctx)
		if err != nil {
			return plan.Roll{}, rpc.Refuse("%v", err)
		}
		accepted = now.baseline()
	}
	return c.changeRoll(ctx, func(state *core.State, r *plan.Roll) core.Event {
		if r.State() != plan.RollHalted {
			return core.Event{}
		}
		e := history.New(history.RollResumed, "the roll is resumed by "+c.Actor(caller), "")
		rewind(r, state.Nodes[r.Node])
		r.Halted = ""
		r.Waits = ""
		r.GivesBack = false
		if !ask.Accept {
			return e
		}
		r.Before = accepted
		if r.Step == plan.StepStartVMs {
			e.Reason += fmt.Sprintf(", without a start of %s", plan.VMsText(r.StoppedIDs()))
			r.StoppedVMs = nil
		}
		return e
	})
}

// rewind returns to the migration of VMs if the command or the reboot is still to come, because the node may have been used
// during the halt. A command that has failed runs again. One that may still be running is followed, and not started again.
func rewind(r *plan.Roll, node core.Node) {
	hasRebooted := node.BootID != r.Boot
	switch r.Step {
	case plan.StepDrain, plan.StepStopVMs:
	case plan.StepCommand:
		hasSucceeded := r.Result != nil && r.Result.Failure == ""
		needsReboot := hasSucceeded && !hasRebooted && (r.Reboot || r.Result.RebootRequired)
		switch {
		case r.IsBusy(r.Node, node.BootID):
			return
		case needsReboot:
			r.CommandDone = true
		case hasSucceeded:
			return
		default:
			r.Try++
		}
	case plan.StepReboot:
		if hasRebooted || (r.IsBusy(r.Node, node.BootID) && node.Standby) {
			return
		}
		r.CommandDone = len(r.Command) > 0
	default:
		return
	}
	r.Touched = r.Touched || r.Begun || r.CommandDone
	r.Step = plan.StepMoveVMs
	r.Begun = false
	r.Result = nil
}
