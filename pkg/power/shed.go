package power

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/evacuation"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// This file powers nodes off to save the battery, which the code calls sleep. The steps of a node are noout, guests,
// drain, off, asleep and wake.

const (
	// lowBatteryLeaveTimeout is how long each step of a node with a low battery may take before the whole cluster shuts
	// down.
	lowBatteryLeaveTimeout = time.Minute
	// sleepStepTimeout is for each step of a node that only saves the battery.
	sleepStepTimeout = 10 * time.Minute
	// longestSleep is how long the loss of a sleeping node is muted.
	longestSleep = 7 * 24 * time.Hour
)

func isAsleep(row plan.Power, name core.NodeName) bool {
	return slices.ContainsFunc(row.Asleep, func(a plan.Evacuation) bool { return a.Node == name })
}

// canSpare reports whether the cluster can continue without the nodes whose batteries are low.
func (s *Controller) canSpare(ctx context.Context, p poll, low []core.NodeName) bool {
	leaving := 0
	for _, a := range p.row.Asleep {
		if !slices.Contains(low, a.Node) {
			continue
		}
		leaving++
		since := max(a.Since, supplyOf(p.state.Spec.Power, *p.row, a.Node).Low)
		if a.Step == plan.StepWake || p.now.Sub(since) > lowBatteryLeaveTimeout {
			return false
		}
	}
	if leaving == len(low) {
		return true
	}
	return !p.state.Maintenance.On && s.whyAwake(ctx, p, low) == ""
}

// whyAwake returns why the cluster needs the given nodes while the others sleep, or "".
func (s *Controller) whyAwake(ctx context.Context, p poll, nodes []core.NodeName) string {
	away := slices.Clone(nodes)
	for _, a := range p.row.Asleep {
		away = append(away, a.Node)
	}
	stays := func(name core.NodeName) bool { return !slices.Contains(away, name) }
	for _, spec := range p.state.Spec.Services {
		svc := p.state.Services[spec.Name]
		isWanted := !svc.Stopped && svc.Epoch > 0
		holderStays := svc.Grant != nil && stays(svc.Grant.Node)
		others, _ := core.Candidates(*p.state, p.view, p.now, spec.Name, "")
		if isWanted && !holderStays && !slices.ContainsFunc(others, stays) {
			return "no other node could run " + string(spec.Name)
		}
	}
	if p.state.Spec.Manager == core.ManagerPacemaker && !s.Pacemaker().KeepsQuorumWithout(away) { // unlike Raft it counts every node
		return "corosync would have no quorum"
	}
	return s.WhyNeeded(ctx, p.state, p.view, away)
}

// leadSleep sends one more node to sleep, or advances each sleeping node. low lists the nodes whose batteries are low.
func (s *Controller) leadSleep(ctx context.Context, p poll, low []core.NodeName) core.Event {
	if node := s.nextSleeper(ctx, p, low); node != "" {
		a := plan.Evacuation{Node: node, Step: plan.StepFlag, Since: p.now}
		if evacuation.Prepare(ctx, s.Daemon, p.state, &a).IsDone() {
			p.row.Asleep = append(p.row.Asleep, a)
			return core.Event{Node: node, Reason: fmt.Sprintf("%s goes to sleep to save the battery", node), Facts: history.NodeSleeps.Facts()}
		}
	}
	return s.advanceSleepers(ctx, p)
}

// nextSleeper returns a node whose battery is low, or else the first one of shed that the cluster can spare.
func (s *Controller) nextSleeper(ctx context.Context, p poll, low []core.NodeName) core.NodeName {
	for _, name := range low {
		if !isAsleep(*p.row, name) {
			return name
		}
	}
	isBusy := slices.ContainsFunc(p.row.Asleep, func(a plan.Evacuation) bool { return a.Step != plan.StepAsleep })
	if p.state.Spec.Power == nil || p.state.Maintenance.On {
		return ""
	}
	if isBusy || isAwakeNodeLost(p) {
		return ""
	}
	for _, name := range p.state.Spec.Power.Shed {
		if maySleep(p, name) && canBeWoken(p, name) && s.whyAwake(ctx, p, []core.NodeName{name}) == "" {
			return name
		}
	}
	return ""
}

// maySleep reports whether a node of shed has been on battery for long enough, and has no other task.
func maySleep(p poll, name core.NodeName) bool {
	supply := supplyOf(p.state.Spec.Power, *p.row, name)
	if supply.State == plan.Mains || p.now.Sub(supply.Since) < p.state.Spec.Power.ShedAfter {
		return false
	}
	roll := plan.CurrentRoll(p.state)
	isRolled := roll.Active() && roll.Node == name
	hasSlept := isAsleep(*p.row, name) || slices.Contains(p.row.Awake, name)
	isIdle := step.IsOnline(p.state, p.view, name) && len(requests.HeldBy(*p.state, name)) == 0
	return isIdle && !isRolled && !hasSlept
}

// canBeWoken reports whether every node could power the given node on again. Any of them may be the leader when mains
// power returns, or be the only one left when the quorum needs the sleeping node.
func canBeWoken(p poll, name core.NodeName) bool {
	if spec := p.state.Spec.Node(name); spec != nil && spec.WakeOnLAN != "" {
		return true
	}
	for _, other := range p.view.Nodes {
		if other.Report != nil && other.Report.BMCs[name] != "" {
			return false
		}
	}
	return true
}

// isAwakeNodeLost reports whether a node that is not asleep is lost. The cluster then needs the sleeping nodes.
func isAwakeNodeLost(p poll) bool {
	for name, node := range p.state.Nodes {
		isLost := node.State == core.NodeDown || node.State == core.NodeFenced
		if isLost && !isAsleep(*p.row, name) {
			return true
		}
	}
	return false
}

// advanceSleepers polls the step of each sleeping node. It stops at the first one whose sleep is over.
func (s *Controller) advanceSleepers(ctx context.Context, p poll) core.Event {
	for i := range p.row.Asleep {
		a := &p.row.Asleep[i]
		result := s.sleepStep(ctx, p, a)
		if !result.IsDone() {
			a.Waits = result.Reason
			continue
		}
		node := a.Node
		s.ExpectLoss(ctx, node, 0)
		p.row.Asleep = slices.Delete(p.row.Asleep, i, i+1)
		if isMember(p, node) && !step.IsOnline(p.state, p.view, node) { // its loss was muted, so nobody knows of it
			facts := history.NodeNotAwake.Facts()
			facts.Summary = string(node) + " is down"
			return core.Event{Node: node, Reason: string(node) + core.IsDownAfterSleep, Facts: facts}
		}
		return core.Event{Node: node, Reason: fmt.Sprintf("%s is in use again", node), Facts: history.NodeAwake.Facts()}
	}
	return core.Event{}
}

func isMember(p poll, name core.NodeName) bool {
	_, found := p.state.Nodes[name]
	return found
}

// sleepStep polls the step of one node, and may begin its next step. It is done after the last step.
func (s *Controller) sleepStep(ctx context.Context, p poll, a *plan.Evacuation) step.Result {
	switch a.Step {
	case plan.StepFlag, plan.StepMoveVMs, plan.StepDrain:
		return s.leave(ctx, p, a)
	case plan.StepOff:
		isOff := p.state.Nodes[a.Node].BootID != a.Boot || p.view.Nodes[a.Node].Live == core.LiveDown
		if isOff || p.now.Sub(a.Since) > sleepStepTimeout {
			evacuation.Advance(a, plan.StepAsleep, p.now)
			return step.Record()
		}
		return step.Result{Outcome: step.Waiting}
	case plan.StepAsleep:
		return sleep(p, a)
	case plan.StepWake:
		return s.wakeSleeper(ctx, p, a)
	}
	return step.Pause("this leader runs an older version, which does not know that step")
}

// isWanted reports whether the cluster wants a sleeping node back.
func isWanted(p poll, name core.NodeName) bool {
	supply := supplyOf(p.state.Spec.Power, *p.row, name).State
	return supply == plan.Mains || (supply == plan.Battery && isAwakeNodeLost(p))
}

// beginWake begins the last step of a sleep. The node then stays on until mains power returns.
func beginWake(row *plan.Power, a *plan.Evacuation, now core.Time) step.Result {
	row.Awake = append(row.Awake, a.Node)
	evacuation.Advance(a, plan.StepWake, now)
	return step.Record()
}

// leave is the steps noout, guests and drain.
func (s *Controller) leave(ctx context.Context, p poll, a *plan.Evacuation) step.Result {
	hasTimedOut := p.now.Sub(a.Since) > sleepStepTimeout
	isPointless := !isMember(p, a.Node) || p.shutdown != nil
	if isWanted(p, a.Node) || hasTimedOut || isPointless {
		return beginWake(p.row, a, p.now)
	}
	s.ExpectLoss(ctx, a.Node, longestSleep)
	result := evacuation.Leave(ctx, s.Daemon, p.state, *a, powerActor)
	if result.IsDone() && a.Step == plan.StepDrain {
		result = step.Unless(cmp.Or(upgradeRunBy(p.state, a.Node), s.whyAwake(ctx, p, nil)))
	}
	if !result.IsDone() {
		return result
	}
	evacuation.Advance(a, cmp.Or(evacuation.NextStep[a.Step], plan.StepOff), p.now)
	if a.Step == plan.StepOff {
		a.Boot = p.state.Nodes[a.Node].BootID
	}
	return step.Record()
}

// sleep is the step asleep.
func sleep(p poll, a *plan.Evacuation) step.Result {
	if step.IsOnline(p.state, p.view, a.Node) || !isMember(p, a.Node) { // perhaps an operator has powered it on
		return beginWake(p.row, a, p.now)
	}
	if !isWanted(p, a.Node) || p.isSpare(a.Node) {
		return step.Result{Outcome: step.Paused}
	}
	givenUp := withMains.doubts(p.readings, p.now.Sub(a.Since))
	charged := awaitCharge(p.state.Spec.Power, p.readings, givenUp, []core.NodeName{a.Node})
	if charged.IsDone() || isAwakeNodeLost(p) || p.shutdown != nil { // the start has waited for the batteries itself
		return beginWake(p.row, a, p.now)
	}
	return charged
}

// wakeSleeper is the step wake. It powers the node on, and undoes its evacuation even if the node does not come back.
func (s *Controller) wakeSleeper(ctx context.Context, p poll, a *plan.Evacuation) step.Result {
	isAwaited := isMember(p, a.Node) && p.now.Sub(a.Since) <= sleepStepTimeout
	if isAwaited && !step.IsOnline(p.state, p.view, a.Node) {
		if hasShutDown(*a) {
			s.switchOnAfterShutdown(ctx, p, a.Node, a.Boot)
		} else {
			s.switchOn(ctx, a.Node, nil)
		}
		return step.Wait("%s", cmp.Or(step.Reason(s.powerOnOf(a.Node).err), "it is booting"))
	}
	if isAwaited && s.awaitsOSDs(ctx, p, a) {
		return step.Wait("its OSDs are starting")
	}
	result := evacuation.Undo(ctx, s.Daemon, p.state, a, powerActor)
	if result.IsDone() && isAwaited {
		return evacuation.ReturnHost(ctx, s.Daemon, p.state, a.Node) // a failover may have interrupted the undrain
	}
	return result
}

// hasShutDown reports whether a sleeping node has received the request to power off.
func hasShutDown(a plan.Evacuation) bool {
	return a.Boot != ""
}

func (s *Controller) awaitsOSDs(ctx context.Context, p poll, a *plan.Evacuation) bool {
	health, err := s.CephHealth(ctx, p.state)
	return err == nil && slices.ContainsFunc(a.NoOut, func(id string) bool { return slices.Contains(health.OSDsDown, id) })
}
