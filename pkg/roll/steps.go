package roll

import (
	"context"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/evacuation"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// stepSpec is one step of a node's turn.
type stepSpec struct {
	name    plan.Step
	timeout func(plan.Roll) time.Duration
	run     func(*poll, context.Context) step.Result
	// applies is called when the previous step has finished. If it is nil, the step always applies.
	applies func(*poll) bool
}

// steps returns the steps in their order.
func steps() []stepSpec {
	return []stepSpec{
		{plan.StepCheck, checkTimeout, (*poll).check, nil},
		{plan.StepFlag, checkTimeout, (*poll).setNoOut, nil},
		{plan.StepMoveVMs, waitTimeout, (*poll).migrateVMs, nil},
		{plan.StepDrain, waitTimeout, (*poll).drain, nil},
		{plan.StepStopVMs, waitTimeout, (*poll).stopVMs, (*poll).stopsUnmovable},
		{plan.StepCommand, commandTimeout, (*poll).followCommand, (*poll).needsCommand},
		{plan.StepReboot, waitTimeout, (*poll).followReboot, (*poll).needsReboot},
		{plan.StepWait, waitTimeout, (*poll).awaitRecovery, nil},
		{plan.StepUndrain, waitTimeout, (*poll).undrain, nil},
		{plan.StepStartVMs, waitTimeout, (*poll).startVMs, (*poll).hasStoppedVMs},
	}
}

// stepNamed returns false for a step of a later version.
func stepNamed(name plan.Step) (stepSpec, bool) {
	all := steps()
	at := slices.IndexFunc(all, func(s stepSpec) bool { return s.name == name })
	if at < 0 {
		return stepSpec{}, false
	}
	return all[at], true
}

// nextStep returns the next step that applies, or "" after the last one.
func (p *poll) nextStep() plan.Step {
	all := steps()
	at := slices.IndexFunc(all, func(s stepSpec) bool { return s.name == p.roll.Step })
	for _, next := range all[at+1:] {
		if next.applies == nil || next.applies(p) {
			return next.name
		}
	}
	return ""
}

const (
	// hiccup is how long a condition may be worse than before the roll when a node is about to leave.
	hiccup = time.Minute
	// resultSlack is how long a node may take to report a command that has reached its timeout.
	resultSlack = time.Minute
	// cephLag is longer than Ceph's manager needs to report the placement groups of an OSD that has restarted.
	cephLag = 10 * time.Second
	// beginsWithin is longer than a node needs to begin its command or its reboot. The leader then looks for the cause.
	beginsWithin = 5 * time.Second
)

func checkTimeout(r plan.Roll) time.Duration   { return min(hiccup, r.WaitLimit) }
func waitTimeout(r plan.Roll) time.Duration    { return r.WaitLimit }
func commandTimeout(r plan.Roll) time.Duration { return r.CommandLimit + resultSlack }

func (p *poll) check(ctx context.Context) step.Result {
	if result := p.mayLeave(ctx); !result.IsDone() {
		return result
	}
	return evacuation.Prepare(ctx, p.Daemon, p.state, &p.roll.Evacuation)
}

func (p *poll) setNoOut(ctx context.Context) step.Result {
	if result := noObstacle(p.state); !result.IsDone() {
		return result
	}
	return p.leave(ctx)
}

func (p *poll) migrateVMs(ctx context.Context) step.Result {
	if result := noObstacle(p.state); !result.IsDone() {
		return result
	}
	if p.stopsUnmovable() {
		_, result := p.migrateMovable(ctx, p.now.Sub(p.roll.Since) > migrationPatience(p.roll))
		return result
	}
	return p.leave(ctx)
}

func (p *poll) drain(ctx context.Context) step.Result {
	if result := noObstacle(p.state); !result.IsDone() {
		return result
	}
	const laterSteps = 4 // this one, the shutdown of VMs, the reboot and the recovery
	p.ExpectLoss(ctx, p.roll.Node, p.roll.CommandLimit+laterSteps*p.roll.WaitLimit)
	var result step.Result
	if p.stopsUnmovable() {
		result = evacuation.DrainServices(ctx, p.Daemon, p.state, p.roll.Node, p.actor())
	} else {
		result = p.leave(ctx)
	}
	if result.Interrupted != "" {
		p.event = history.New(history.RollInterrupts, "the roll has moved the front-end off "+string(p.roll.Node)+" while it was busy", result.Interrupted)
		p.event.Node = p.roll.Node
	}
	if !result.IsDone() {
		return result
	}
	return p.mayLeave(ctx)
}

func (p *poll) leave(ctx context.Context) step.Result {
	return evacuation.Leave(ctx, p.Daemon, p.state, p.roll.Evacuation, p.actor())
}

func (p *poll) needsCommand() bool { return len(p.roll.Command) > 0 && !p.roll.CommandDone }

func (p *poll) followCommand(ctx context.Context) step.Result {
	r := &p.roll
	switch {
	case r.Result == nil && !r.Begun:
		r.Boot = p.boot() // only that boot may begin
		return p.awaitBeginning(ctx)
	case r.Result == nil && p.hasRebooted():
		return p.halt("the node rebooted while the command was running")
	case r.Result == nil:
		return step.Result{Outcome: step.Waiting}
	case r.Result.Failure != "":
		return p.halt(r.Result.Failure)
	case p.needsReboot():
		return p.mayLeave(ctx)
	}
	return step.Done()
}

func (p *poll) needsReboot() bool {
	if p.roll.Step != plan.StepCommand {
		return true // there is no command, or only the reboot is left
	}
	return (p.roll.Reboot || p.roll.Result.RebootRequired) && !p.hasRebooted()
}

func (p *poll) followReboot(ctx context.Context) step.Result {
	r := &p.roll
	switch {
	case p.hasRebooted():
		r.Rebooted = append(r.Rebooted, r.Node)
		return step.Done()
	case r.Result != nil:
		return p.halt(r.Result.Failure)
	case r.Begun:
		return step.Wait("the node is not back")
	}
	return p.awaitBeginning(ctx)
}

// awaitBeginning waits until the node begins its command or its reboot. The node checks the same conditions itself.
func (p *poll) awaitBeginning(ctx context.Context) step.Result {
	if result := noObstacle(p.state); !result.IsDone() {
		return result
	}
	if p.now.Sub(p.roll.Since) < beginsWithin {
		return step.Result{Outcome: step.Waiting}
	}
	if result := p.mayBegin(ctx); !result.IsDone() {
		return result
	}
	return step.Wait("keeponed on %s has not begun the step", p.roll.Node)
}

func (p *poll) awaitRecovery(ctx context.Context) step.Result {
	now, result := p.asBefore(ctx, whileDrained)
	if result.IsDone() && now.ceph.Manager && p.now.Sub(p.roll.Since) < cephLag {
		return step.Wait("Ceph's reports may be out of date")
	}
	return result
}

func (p *poll) undrain(ctx context.Context) step.Result {
	if result := p.returnNode(ctx); !result.IsDone() {
		return result
	}
	_, result := p.asBefore(ctx, whileInUse)
	return result
}

// returnNode undoes the evacuation, and waits until OpenNebula uses the host again.
func (p *poll) returnNode(ctx context.Context) step.Result {
	if result := evacuation.Undo(ctx, p.Daemon, p.state, &p.roll.Evacuation, p.actor()); !result.IsDone() {
		return result
	}
	return evacuation.ReturnHost(ctx, p.Daemon, p.state, p.roll.Node)
}

// noObstacle pauses a step during maintenance mode, an operation on a volume, and a power failure.
func noObstacle(state *core.State) step.Result {
	if obstacle := step.Obstacle(state); obstacle != "" {
		return step.Pause("%s", obstacle)
	}
	return step.Done()
}
