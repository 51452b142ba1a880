package roll

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/evacuation"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// poll is one evaluation of the roll. It changes roll and event, which are then committed together.
type poll struct {
	*Controller
	state *core.State // from which roll was read
	now   core.Time
	roll  plan.Roll
	event core.Event
}

func (c *Controller) newPoll(state *core.State) *poll {
	return &poll{Controller: c, state: state, now: c.Cluster.Now(), roll: plan.CurrentRoll(state)}
}

func (p *poll) actor() string { return history.RollActor(p.roll.By) }

// boot returns the current boot of the node whose turn it is.
func (p *poll) boot() core.BootID { return p.state.Nodes[p.roll.Node].BootID }

// hasRebooted reports whether the node has booted since the step began.
func (p *poll) hasRebooted() bool { return p.boot() != p.roll.Boot }

// halt makes the roll wait for an operator.
func (p *poll) halt(reason string) step.Result {
	p.roll.Halted = reason
	p.event = p.roll.HaltEvent()
	return step.Pause("%s", reason)
}

// lead polls the roll once if this node leads.
func (c *Controller) lead(ctx context.Context, state *core.State) {
	if !c.Leads() {
		return
	}
	p := c.newPoll(state)
	before := p.roll
	switch {
	case p.roll.Stopping != "":
		p.windUp(ctx)
	case p.isNodeNeeded():
		p.beginGivingBack()
	case p.roll.Halted == "":
		p.runStep(ctx)
	case p.roll.GivesBack:
		p.giveBack(ctx)
	}
	if !c.commit(ctx, state, p.roll, p.event) {
		return
	}
	isTurnOver := p.roll.Halted != before.Halted || p.roll.Node != before.Node || p.roll.Ended != ""
	if isTurnOver {
		c.ExpectLoss(ctx, before.Node, 0)
	}
}

// runStep polls the current step, and advances to the next one or halts the roll.
func (p *poll) runStep(ctx context.Context) {
	if _, isMember := p.state.Nodes[p.roll.Node]; !isMember {
		p.halt(string(p.roll.Node) + " is not a member any more")
		return
	}
	spec, known := stepNamed(p.roll.Step)
	if !known {
		if p.now.Sub(p.roll.Since) > p.roll.WaitLimit {
			p.halt(fmt.Sprintf("the leader %s runs an older version of keepone, which does not know the step %q. Upgrade keepone there", p.Node, p.roll.Step))
		}
		return
	}
	result := spec.run(p, ctx)
	p.now = p.Cluster.Now()
	if p.roll.Halted != "" {
		return
	}
	p.trackPause(result)
	switch result.Outcome {
	case step.Finished:
		p.finishStep()
	case step.Paused:
		// A roll that continued automatically after days would surprise everybody.
		p.waitUntil(p.roll.PausedSince, p.roll.WaitLimit, result)
	case step.Waiting:
		p.waitUntil(p.roll.Since, spec.timeout(p.roll), result)
	case step.Recorded:
	}
}

// trackPause keeps the time of a pause from counting against the timeout of the step.
func (p *poll) trackPause(result step.Result) {
	r := &p.roll
	isPaused := result.Outcome == step.Paused
	switch {
	case isPaused && r.PausedSince == 0:
		r.PausedSince = p.now
	case !isPaused && r.PausedSince != 0:
		r.Since = min(p.now, r.Since.Add(p.now.Sub(r.PausedSince)))
		r.PausedSince = 0
	}
}

// waitUntil records what the step waits for, or halts the roll after a timeout.
func (p *poll) waitUntil(since core.Time, timeout time.Duration, result step.Result) {
	result.Reason = core.Truncate(result.Reason, 2*step.MaxReason) // it may quote a message of OpenNebula
	if p.now.Sub(since) <= timeout {
		p.roll.Waits = result.Reason
		return
	}
	reason := fmt.Sprintf("the step %s has not finished within %s", p.roll.Step, terminal.Duration(timeout.Seconds()))
	if result.Reason != "" {
		reason += ": " + result.Reason
	}
	p.halt(reason)
}

func (p *poll) finishStep() {
	r := &p.roll
	if r.Took == nil {
		r.Took = map[core.NodeName]map[plan.Step]float64{}
	}
	if r.Took[r.Node] == nil {
		r.Took[r.Node] = map[plan.Step]float64{}
	}
	r.Took[r.Node][r.Step] = p.now.Sub(r.Since).Round(100 * time.Millisecond).Seconds()
	next := p.nextStep()
	p.beginStep(next)
	if next == "" {
		p.finishNode()
	}
}

func (p *poll) beginStep(name plan.Step) {
	evacuation.Advance(&p.roll.Evacuation, name, p.now)
	p.roll.Boot = p.boot()
	p.roll.Begun = false
	p.roll.Result = nil
}

// finishNode advances to the next node, or completes the roll.
func (p *poll) finishNode() {
	r := &p.roll
	r.Done = append(r.Done, r.Node)
	r.Touched = false
	r.CommandDone = false
	hasLeft := func(name core.NodeName) bool {
		_, isMember := p.state.Nodes[name]
		return !isMember
	}
	left := plan.Reorder(p.state, slices.DeleteFunc(r.Left, hasLeft))
	if len(left) == 0 {
		r.Left = nil
		p.event = history.New(history.RollComplete, "the roll is complete", completeText(*r))
		r.Ended = p.event.Reason
		return
	}
	p.event = history.New(history.RollNodeDone, string(r.Node)+" is rolled", fmt.Sprintf("%d of %d", len(r.Done), len(r.Done)+len(left)))
	p.event.Node = r.Node
	r.Evacuation = plan.Evacuation{Node: left[0], Step: plan.StepCheck, Since: p.now}
	r.Left = left[1:]
}

func completeText(r plan.Roll) string {
	text := fmt.Sprintf("%s on %d nodes", whatText(r), len(r.Done))
	if !r.Reboot && len(r.Rebooted) > 0 {
		text += fmt.Sprintf(", and a reboot on %d of them", len(r.Rebooted))
	}
	return text
}
