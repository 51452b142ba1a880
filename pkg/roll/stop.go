package roll

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// undoTimeout is how long a stopped roll tries to undo its evacuation. It then tells the operator what is left.
const undoTimeout = time.Minute

func (c *Controller) stopRoll(ctx context.Context, caller requests.Caller, _ struct{}, _ func(any) error) (plan.Roll, error) {
	return c.changeRoll(ctx, func(_ *core.State, r *plan.Roll) core.Event {
		if r.Stopping != "" {
			return core.Event{}
		}
		r.Stopping = c.Actor(caller)
		return history.New(history.RollStopOrdered, "the roll is being stopped by "+r.Stopping, "")
	})
}

// windUp undoes the evacuation of a stopped roll, starts the VMs that it has shut down, and finishes the roll. A node
// on which the command or the reboot has begun stays drained, because no step has checked it since.
func (p *poll) windUp(ctx context.Context) {
	r := &p.roll
	r.Touched = isTouched(*r)
	if r.Touched && !r.GivesBack {
		r.Drain = false
	}
	undone := step.Done()
	if r.Step != plan.StepCheck {
		undone = p.returnNode(ctx)
	}
	if !undone.IsDone() && p.now.Sub(r.Since) < undoTimeout {
		r.Waits = undone.Reason
		return
	}
	started := step.Done()
	if p.hasStoppedVMs() {
		var timeout time.Duration
		started, timeout = p.restartVMs(ctx)
		if !started.IsDone() && p.now.Sub(r.Since) < timeout {
			r.Waits = started.Reason
			return
		}
	}
	if err := p.handOver(ctx); err != nil {
		r.Waits = step.Reason(err)
		return
	}
	r.Halted = ""
	r.Ended = p.stoppedText(undone, started)
	p.event.Reason = r.Ended
	p.event.Facts = history.RollStopped.Facts()
	p.event.Facts.Summary = p.stoppedHeadline()
}

// isTouched reports whether the command or the reboot has begun on the node, and the node has not been checked since.
func isTouched(r plan.Roll) bool {
	switch r.Step {
	case plan.StepCheck, plan.StepUndrain:
		return false
	case plan.StepFlag, plan.StepMoveVMs, plan.StepDrain, plan.StepStopVMs, plan.StepCommand, plan.StepStartVMs:
		return r.Touched || r.Begun
	case plan.StepReboot:
		return r.Touched || r.Begun || len(r.Command) > 0
	}
	return true // the step wait, or one of a later version
}

// restartVMs starts the VMs as soon as the node has finished its command or its reboot. It also returns how long that may take.
func (p *poll) restartVMs(ctx context.Context) (step.Result, time.Duration) {
	r := &p.roll
	if r.IsBusy(r.Node, p.boot()) {
		result := step.Wait("the VMs can start when the node has finished")
		if spec, known := stepNamed(r.Step); known && r.Halted == "" {
			return result, spec.timeout(*r)
		}
		return result, undoTimeout // it has had its time
	}
	if r.Step != plan.StepStartVMs {
		p.beginStep(plan.StepStartVMs)
		return step.Record(), r.WaitLimit // a shutdown that is on its way is refused once the row has changed
	}
	return p.startVMs(ctx), min(r.WaitLimit, restartTimeout)
}

// restartTimeout is how long a stopped roll tries to start VMs. It races a guest's shutdown that has just begun.
const restartTimeout = 10 * time.Minute

func (p *poll) stoppedHeadline() string {
	return fmt.Sprintf("the roll was stopped by %s after %d of %d nodes", p.roll.Stopping, len(p.roll.Done), p.roll.NodeCount())
}

// stoppedText describes the result of the roll, and what is left for the operator to do.
func (p *poll) stoppedText(undone, started step.Result) string {
	r := p.roll
	text := p.stoppedHeadline()
	isDrained := p.state.Nodes[r.Node].Standby
	isUnchecked := r.Touched && !r.GivesBack
	switch {
	case isDrained && (r.Drain || isUnchecked):
		text += fmt.Sprintf(". %[1]s stays drained until `keepone undrain %[1]s`", r.Node)
	case !isDrained && !undone.IsDone():
		text += fmt.Sprintf(". If `onehost list` shows %[1]s as disabled, run `keepone undrain %[1]s`", r.Node)
	}
	if len(r.NoOut) > 0 && !undone.IsDone() {
		text += fmt.Sprintf(". Run `ceph osd unset-group noout osd.%s`, because keepone could not: %s", strings.Join(r.NoOut, " osd."), undone.Reason)
	}
	if !started.IsDone() {
		text += fmt.Sprintf(". keepone starts %s as soon as it can, see `keepone status`. So far: %s", plan.VMsText(r.StoppedIDs()), started.Reason)
	}
	return text
}
