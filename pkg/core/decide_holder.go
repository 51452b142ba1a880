package core

import (
	"fmt"
	"slices"
	"time"
)

// superviseGrant applies the rules for a service that has a grant.
func (d *decider) superviseGrant(svc Service) {
	g := *svc.Grant
	v := d.v.Nodes[g.Node]
	target := Target{Service: svc.Name, Epoch: g.Epoch}
	switch {
	case d.s.Maintenance.On: // only an operator's own stop is carried out
		if svc.Stopped && v.Live == LiveOnline {
			d.directHolder(svc)
		}
	case d.s.isFenceTarget(g.BootID, target): // updateFences continues the fence
	case g.Phase == PhaseContained:
		d.orderFence(svc, "stopped, but the volume was not released", false)
	case svc.failoverPending():
		d.orderFence(svc, "failover requested", true)
	case v.Live == LiveDown && d.awaitsHolder(v):
	case v.Live == LiveDown:
		reason := fmt.Sprintf("holder silent for %.1f s", v.Silent.Seconds())
		if signs := d.s.SignsOfLife(d.v, g.Node); signs != "" {
			reason += "; " + signs
		}
		d.orderFence(svc, reason, false)
	case v.isOnlineWithAnother(g.BootID):
		// the new boot's daemon does not report that the node holds nothing
		if d.leaseOver(target) {
			d.orderFence(svc, "the holder has rebooted, and its daemon does not report", false)
		}
	case v.Live == LiveOnline:
		d.directHolder(svc)
	}
}

// directHolder orders what a holder that is online has to do next: continue, restart, or release
// the service.
func (d *decider) directHolder(svc Service) {
	g := *svc.Grant
	spec := d.s.Spec.Service(svc.Name)
	age := d.now.Sub(g.Since)
	node := d.s.Nodes[g.Node]
	if g.Phase == PhaseReleasing && age > spec.StopLimit+releaseMargin {
		d.orderFence(svc, "the holder did not release the service in time", false)
		return
	}
	if d.containedWithoutDaemon(svc) {
		d.orderFence(svc, "the service does not run on the holder, and keeponed there does not respond", false)
		return
	}
	if !d.s.isFenceTarget(g.BootID, Target{Service: svc.Name, Epoch: g.Epoch}) { // otherwise explainFence has the reason
		defer d.unblock(svc.Name)
	}
	switch {
	case d.s.managed():
		d.followManager(svc)
	case g.Phase == PhaseReleasing: // wait for the holder
	case svc.Stopped:
		d.propose(Release{
			Service: svc.Name, Epoch: g.Epoch, Cause: CauseStart, Reason: "stopped by an operator",
			Facts: &EventFacts{What: WhatReleasedByOperator, RequestKind: RequestStop},
		})
	case svc.movePending() && d.s.RollsBack(svc.Name):
		d.releaseForRollback(svc)
	case svc.movePending():
		d.switchOver(svc)
	case d.s.clientsCutOff(svc):
		// after a fence that needs nothing more; no run of this grant can write
		d.propose(Release{
			Service: svc.Name, Epoch: g.Epoch, Cause: CauseRelocate, Reason: "its storage clients were cut off",
			Facts: &EventFacts{What: WhatReleasedForFailure},
		})
	case d.s.runsCommand(svc.Name) && g.Phase == PhaseRunning: // it moves after the command
	case node.Standby && d.drainHolder(svc):
	case d.superviseRepair(svc):
	case g.Phase == PhaseFailed:
		d.restartOrRelocate(svc)
	case g.Phase == PhaseStarting && age > spec.startTimeout(g.Run)+d.s.rollbackTime(svc.Name):
		d.propose(Release{
			Service: svc.Name, Epoch: g.Epoch, Cause: CauseRelocate, AvoidNode: true,
			Reason: "the start did not finish in time",
			Facts:  &EventFacts{What: WhatReleasedForFailure},
		})
	default:
		d.leaveLostNetwork(svc)
	}
}

// startTimeout returns how long a run may take to pass its probes. A restart includes stopping the previous run.
func (svc *ServiceSpec) startTimeout(run int) time.Duration {
	if run > 1 {
		return svc.StopLimit + svc.StartLimit + startMargin
	}
	return svc.StartLimit + startMargin
}

// containedWithoutDaemon reports whether the holder runs nothing of the service, and its daemon has
// been dead or unreachable for longer than a restart takes. Under a cluster manager it returns
// false, because the manager's monitor handles that.
func (d *decider) containedWithoutDaemon(svc Service) bool {
	g := svc.Grant
	v := d.v.Nodes[g.Node]
	if d.s.managed() || d.s.Maintenance.On {
		return false
	}
	// I6: a client is committed before the volume is mounted. Until then nothing runs, and the guard may not know
	// the service.
	mayHaveMounted := g.Phase != PhaseStarting || len(g.Clients) > 0
	nothingRuns := !mayHaveMounted || slices.Contains(v.Contained, svc.Name)
	return v.DaemonSilent > daemonRestartTime && nothingRuns
}

// switchOver orders the holder to release the service if another node can take it. Otherwise the
// request is refused with the reason.
func (d *decider) switchOver(svc Service) {
	found := d.moveDestinations(svc)
	if len(found) == 0 {
		return
	}
	d.propose(Release{
		Service: svc.Name, Epoch: svc.Grant.Epoch, Cause: CauseSwitchover, To: found[0],
		Reason: fmt.Sprintf("switchover to %s", found[0]),
		Facts:  &EventFacts{What: WhatReleasedByOperator},
	})
}

// moveDestinations returns the possible destinations of a requested move, best first. If there is
// none, it refuses the request with the reason.
func (d *decider) moveDestinations(svc Service) []NodeName {
	found, why := d.candidates(svc, svc.Grant.Node)
	if to := svc.Move.To; to != "" {
		found = keepOnly(found, to)
		why = fmt.Sprintf("%s: %s", to, d.vetoReason(svc, svc.Grant.Node, to))
	}
	if len(found) == 0 && d.v.Settled {
		d.propose(AnswerRequest{Request: svc.Move.Request, State: RequestRefused, Answer: "no node can take over: " + why})
	}
	return found
}

// drainHolder orders a holder on standby to release the service. It returns false if no other node can take it.
func (d *decider) drainHolder(svc Service) bool {
	found, _ := d.candidates(svc, svc.Grant.Node)
	if len(found) == 0 {
		return false
	}
	return d.propose(Release{
		Service: svc.Name, Epoch: svc.Grant.Epoch, Cause: CauseSwitchover, To: found[0],
		Reason: fmt.Sprintf("%s is drained", svc.Grant.Node),
		Facts:  &EventFacts{What: WhatReleasedForDrain},
	})
}

// restartOrRelocate restarts a failed run in place. It moves the service if it failed too often on
// its node. After a planned move one failure is enough, because the service worked on the other
// node.
func (d *decider) restartOrRelocate(svc Service) {
	g := *svc.Grant
	restart := d.s.Spec.Service(svc.Name).Restart
	if d.now < svc.NotBefore && !svc.volumeHasSpaceAgain() {
		return
	}
	if !g.Answered && g.Cause == CauseSwitchover {
		if fresh := d.unfailedCandidates(svc); len(fresh) > 0 {
			d.propose(Release{
				Service: svc.Name, Epoch: g.Epoch, Cause: CauseRelocate, AvoidNode: true,
				Reason: fmt.Sprintf("the start on %s failed", g.Node),
				Facts:  &EventFacts{What: WhatReleasedForFailure},
			})
			return
		}
	}
	here := 0
	for _, f := range recentFailures(svc.Failures, d.now, restart.Window) {
		if f.Node == g.Node {
			here++
		}
	}
	within := restart.Window
	// Starts that each fail after a long timeout don't fit into the window.
	if count, since := d.s.consecutiveFailures(svc); count > here {
		here, within = count, d.now.Sub(since).Round(time.Second)
	}
	if here >= restart.Failures {
		if fresh := d.unfailedCandidates(svc); len(fresh) > 0 {
			d.propose(Release{
				Service: svc.Name, Epoch: g.Epoch, Cause: CauseRelocate, AvoidNode: true,
				Reason: fmt.Sprintf("failed %d times on %s within %s", here, g.Node, within),
				Facts:  &EventFacts{What: WhatReleasedForFailure},
			})
			return
		}
	}
	d.propose(Restart{Service: svc.Name, Epoch: g.Epoch, Run: g.Run, Reason: fmt.Sprintf("restart in place after failure %d", here)})
}

// consecutiveFailures returns how often a service has failed under its grant since it last responded, and the time of the
// first of these failures.
func (s *State) consecutiveFailures(svc Service) (count int, since Time) {
	for _, e := range slices.Backward(s.History) {
		if e.Service != svc.Name {
			continue
		}
		switch e.Kind {
		case EventGrant, EventStarted, EventFailover, EventSwitchover:
			return count, since
		case EventFailed:
			if s.countsAsFailure(e.Reason) {
				count++
				since = e.At
			}
		}
	}
	return count, since
}

// unfailedCandidates returns the candidates on which the service has not failed within the window.
// A relocation goes only to one of them. Otherwise two faulty nodes would pass the service back and
// forth.
func (d *decider) unfailedCandidates(svc Service) []NodeName {
	var fresh []NodeName
	found, _ := d.candidates(svc, svc.Grant.Node)
	for _, name := range found {
		if svc.AvoidUntil[name] <= d.now {
			fresh = append(fresh, name)
		}
	}
	return fresh
}
