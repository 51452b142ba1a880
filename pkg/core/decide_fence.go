package core

import (
	"fmt"
	"slices"
	"time"
)

// Timeouts and retries of fence attempts.
const (
	firstAttemptTimeout = 15 * time.Second
	maxAttemptDoublings = 2           // the third attempt has a minute, and so have all later ones
	firstRetryDelay     = time.Second // doubles with each attempt
	maxRetryDelay       = 30 * time.Second
	// after this many attempts a requested fence is reported as failed; attempts continue
	maxNodeFenceAttempts = 3
)

// orderFence orders a fence of the service's holder, if another node can take the service.
// requested is true if an operator has declared the holder lost.
//
// The first attempt powers the node off only if the fencing policy can't be met without that.
// Otherwise it cuts off the storage clients only. A later attempt may do both after a failure. See powerOffHelps.
func (d *decider) orderFence(svc Service, reason string, requested bool) {
	g := *svc.Grant
	contained := g.Phase == PhaseContained
	noLease := !contained && d.s.mayRunWithoutLease(svc, d.now)
	switch {
	case d.s.openFence(g.BootID) != nil: // updateFences adds this grant to the open fence
		return
	case noLease && !d.mayFenceLeaseless(svc, requested):
		d.setBlocked(svc.Name, d.s.leaselessReason(svc))
		return
	case requested && len(d.moveDestinations(svc)) == 0:
		return
	case g.Node == d.v.Self && !contained:
		// a node does not order its own fence; leadership moves first
		return
	}
	// Without a candidate, a fence would only do harm. Cutting off a contained service does none.
	if found, why := d.candidates(svc, g.Node); len(found) == 0 && !contained {
		d.setBlocked(svc.Name, fmt.Sprintf("%s has to be fenced, but no node can take over: %s", g.Node, why))
		return
	}
	targets := d.s.grantsOf(g.BootID)
	if contained || !d.holderLost(svc) {
		targets = []Target{{Service: svc.Name, Epoch: g.Epoch}} // its other services are healthy
	}
	mayPowerOff := noLease
	if !noLease && d.needsPowerOff(targets) {
		mayPowerOff = requested || d.verdict(Intervention{Kind: PowerOffByPolicy, Machine: g.Node, BootID: g.BootID}).Allows()
	}
	d.propose(OrderFence{
		Node:            g.Node,
		BootID:          g.BootID,
		Targets:         d.markLeasesOver(targets),
		Executor:        d.v.Self,
		Reason:          reason,
		LastHeartbeat:   d.holderLastHeartbeat(g),
		MayPowerOff:     mayPowerOff && d.canPowerOff(g.Node, g.BootID),
		WholeNode:       noLease,
		RecordsPowerOff: true,
	})
}

// acceptsBMCAlone reports whether the service's policy accepts a bmc-off proof alone.
func (s *State) acceptsBMCAlone(svc Service) bool {
	g := svc.Grant
	return s.Spec.PolicyOf(svc.Name).Accepts([]Proof{{Kind: ProofBMCOff, BootID: g.BootID}}, g.BootID, svc.Name, g.Epoch)
}

// mayFenceLeaseless reports whether a holder that may run without a lease can be fenced now.
//
// I5: such a holder does not stop by itself, so only a power-off makes it harmless. An operator must have requested
// the failover, and the fencing policy must trust the BMC.
func (d *decider) mayFenceLeaseless(svc Service, requested bool) bool {
	g := svc.Grant
	return requested && d.canPowerOff(g.Node, g.BootID) && d.s.acceptsBMCAlone(svc)
}

// leaselessReason returns why the service is blocked while its holder may run without a lease, and
// what an operator can do.
func (s *State) leaselessReason(svc Service) string {
	why := fmt.Sprintf("%s does not know that maintenance mode is off, and may still run the service: ", svc.Grant.Node)
	if s.Maintenance.On {
		why = fmt.Sprintf("%s may still run the service, because nothing stops it in maintenance mode: ", svc.Grant.Node)
	}
	if !s.acceptsBMCAlone(svc) {
		return why + fmt.Sprintf("make sure that it is off, then run `keepone fence confirm %s`; "+
			"the fencing policy does not accept bmc-off alone", svc.Grant.Node)
	}
	return why + fmt.Sprintf("run `keepone fence %[1]s` to power it off, or `keepone fence confirm %[1]s` if it is off", svc.Grant.Node)
}

// holderLost reports whether the holder as a whole is lost: it has been silent for longer than
// Timing.Down, has rebooted, or an operator declared it lost.
//
// A node that is online also runs other things, virtual machines above all. It is not powered off
// because one container does not stop. Cutting off that container's storage ends its hanging I/O.
func (d *decider) holderLost(svc Service) bool {
	v := d.v.Nodes[svc.Grant.Node]
	return v.Live == LiveDown || v.isOnlineWithAnother(svc.Grant.BootID) || svc.failoverPending()
}

// leaseOver reports whether the grant can't have a valid lease any more. That is also true if the
// holder has reported the service as contained. It is false while maintenance mode may let the
// holder run without a lease (I5).
func (d *decider) leaseOver(t Target) bool {
	g := d.s.grantOf(t)
	if g == nil {
		// I3: the grant has ended by a report of its holder or by a proof, and has no lease
		return true
	}
	if g.Phase == PhaseContained {
		return true
	}
	return d.v.LeaseOver[t.Service] >= t.Epoch && !d.s.mayRunWithoutLease(d.s.Services[t.Service], d.now)
}

// markLeasesOver returns the targets with LeaseOver set where it is true.
func (d *decider) markLeasesOver(targets []Target) []Target {
	marked := slices.Clone(targets)
	for i, t := range marked {
		marked[i].LeaseOver = t.LeaseOver || d.leaseOver(t)
	}
	return marked
}

// confirmLeaseEnds commits the end of leases that an open fence waits for.
func (d *decider) confirmLeaseEnds(f Fence) {
	var over []ServiceName
	for _, t := range f.Targets {
		if !t.LeaseOver && d.leaseOver(t) {
			over = append(over, t.Service)
		}
	}
	if len(over) > 0 {
		d.propose(ConfirmLeaseEnd{Fence: f.ID, Services: over})
	}
}

// commitContained commits that services are contained if the holder's guard reports it and its
// daemon is dead. Without a lease and a running process, nothing can start there.
func (d *decider) commitContained(f Fence) {
	v := d.v.Nodes[f.Node]
	for _, t := range f.Targets {
		g := d.s.grantOf(t)
		if g == nil || !v.isOnlineWith(g.BootID) {
			continue
		}
		// I4: while the lease is valid, a restarted daemon could start the service again.
		if d.leaseOver(t) && d.containedWithoutDaemon(d.s.Services[t.Service]) {
			d.propose(Contained{Service: t.Service, Epoch: t.Epoch, BootID: g.BootID, Reason: "its guard reports that none of its processes are running"})
		}
	}
}

// updateFences applies the rules for every open fence.
func (d *decider) updateFences() {
	for _, f := range d.s.Fences {
		if !f.Open() {
			continue
		}
		if f.BootID.isStandaloneHost() {
			d.updateHostFence(f)
			continue
		}
		if f.WholeNode && d.closedByReboot(f) {
			continue
		}
		if reason := d.obsoleteReason(f); reason != "" {
			d.propose(CloseFence{Fence: f.ID, Reason: reason})
			continue
		}
		d.confirmLeaseEnds(f)
		d.commitContained(f)
		d.addWatchdogProofs(f)
		if d.s.suspendedByMaintenance(f) {
			continue
		}
		if d.attemptIsDue(f) || d.hasNewTargets(f) || d.powerOffDecisionChanged(f) {
			d.startAttempt(f)
		}
		d.explainFence(f)
	}
}

// attemptIsDue reports whether the next attempt should start.
func (d *decider) attemptIsDue(f Fence) bool { return d.attemptHasEnded(f) && !d.awaitsImpact(f) }

// attemptHasEnded reports whether the current attempt has failed some time ago or has timed out, or its executor is lost.
func (d *decider) attemptHasEnded(f Fence) bool {
	executor := d.v.Nodes[f.Executor]
	executorLost := f.Executor != d.v.Self && (executor.Live != LiveOnline || !executor.Daemon)
	// A power-off that took long to begin extends an attempt by two thirds. After twice the timeout, its result is lost.
	timedOut := f.State == FenceRequested && d.now.Sub(f.AttemptStarted) > 2*d.s.SlowAttemptLimit(f)
	retryIsDue := f.State == FenceFailed && d.now.Sub(f.AttemptStarted) > retryDelay(f.Attempt)
	return executorLost || timedOut || retryIsDue
}

// powerOffDecisionChanged reports whether the current attempt should be replaced, because power-off
// has become necessary or must not happen any more. That changes if the node falls silent, is heard
// again, or its services are stopped.
func (d *decider) powerOffDecisionChanged(f Fence) bool {
	if f.MayPowerOff {
		return d.shouldCancelPowerOff(f)
	}
	return d.attemptPowersOff(f)
}

// shouldCancelPowerOff reports whether the reason for which the current attempt may power off its node is gone.
// A power-off also stops the node's VMs, so it must not outlive its reason.
func (d *decider) shouldCancelPowerOff(f Fence) bool {
	if f.WholeNode {
		return false // I3: only a proof of node scope confirms this fence
	}
	if d.v.Nodes[f.Node].Live == LiveOnline && !slices.ContainsFunc(f.Targets, d.needsMoreThanCutOff) {
		return true
	}
	allStopped := !slices.ContainsFunc(f.Targets, func(t Target) bool { return !d.s.Services[t.Service].Stopped })
	verdict := d.verdict(d.powerOffFor(f))
	mayBeWell := verdict.Waits() || verdict.Rule == RuleVMsWork
	return (mayBeWell || allStopped) && !d.s.wantedByOperator(f)
}

// explainFence commits, for each target, why the fence can't succeed without an operator.
func (d *decider) explainFence(f Fence) {
	for _, t := range f.Targets {
		if d.s.grantOf(t) == nil {
			continue
		}
		why := ""
		switch {
		case d.s.provenOff(f.BootID):
			if svc := d.s.Services[t.Service]; !d.leaseOver(t) && d.s.mayRunWithoutLease(svc, d.now) {
				why = d.s.leaselessReason(svc)
			}
		case !f.WholeNode && !d.s.wantedByOperator(f) && d.needsPowerOff([]Target{t}):
			if veto := d.verdict(d.powerOffFor(f)).refusal(); veto != "" {
				why = fmt.Sprintf("%s is not powered off: %s", f.Node, veto)
			}
		case d.s.AwaitsOutsideProof(t):
			why = d.outsideWritesReason(f, t.Service)
		}
		d.setBlocked(t.Service, why)
	}
}

// closedByReboot reports whether the fence is closed after a check for a rebooted proof. A node that has rebooted and
// holds nothing needs no power-off.
func (d *decider) closedByReboot(f Fence) bool {
	d.proveRebooted(f.Node, f.BootID)
	return d.s.openFence(f.BootID) == nil
}

// awaitsFirstReport reports whether the node has just booted and its daemon has not reported yet
// what it holds. The daemon starts after the guard.
func (d *decider) awaitsFirstReport(name NodeName) bool {
	v := d.v.Nodes[name]
	return v.Live == LiveOnline && !v.hasReportOfBoot() && d.now.Sub(d.s.Nodes[name].Since) < daemonRestartTime
}

// hasNewTargets reports whether the node has fallen silent with grants that the fence does not cut
// off yet. Such a fence was ordered for another reason.
func (d *decider) hasNewTargets(f Fence) bool {
	return d.v.Nodes[f.Node].Live == LiveDown && slices.ContainsFunc(d.s.grantsOf(f.BootID), func(t Target) bool {
		return !d.s.isFenceTarget(f.BootID, t)
	})
}

// obsoleteReason returns why the fence is not needed any more, or "".
func (d *decider) obsoleteReason(f Fence) string {
	if f.WholeNode {
		return d.obsoleteNodeFenceReason(f)
	}
	if !d.hasOpenTarget(f) {
		return "no service needs it any more"
	}
	v := d.v.Nodes[f.Node]
	hasRecovered := v.isOnlineWith(f.BootID) && v.Daemon
	if f.State == FenceFailed && hasRecovered && !d.hasStuckTarget(f) {
		return "the node is online again"
	}
	return ""
}

// obsoleteNodeFenceReason is obsoleteReason for the fence of a whole node.
func (d *decider) obsoleteNodeFenceReason(f Fence) string {
	if reason := d.hostFenceCancelReason(f); reason != "" {
		return reason
	}
	isOnline := d.v.Nodes[f.Node].isOnlineWith(f.BootID)
	switch {
	case d.s.Nodes[f.Node].BootID != f.BootID && !d.awaitsFirstReport(f.Node):
		return "the node has rebooted"
	case isOnline && d.mustSpareVoter(f):
		return fmt.Sprintf("%s is not powered off: %s", f.Node, reasonNoQuorum)
	case isOnline && f.attemptsExhausted():
		return fmt.Sprintf("given up after %d attempts, because the node is online: %s", f.Attempt, f.Note)
	}
	return ""
}

// mustSpareVoter reports whether Raft needs the fence's node for its quorum, and the power-off can still be
// cancelled. Without a quorum every lease expires, and all services stop (I5). A new leader can't tell yet, because
// a voter that has not reported may be up.
func (d *decider) mustSpareVoter(f Fence) bool {
	return d.v.Settled && !d.keepsQuorum(f.Node) && !d.s.powerOffStarted(f)
}

// attemptsExhausted reports whether the fence has failed so often that its request is reported as failed.
func (f Fence) attemptsExhausted() bool {
	return f.State == FenceFailed && f.Attempt >= maxNodeFenceAttempts
}

// hasOpenTarget reports whether a grant of the fence's targets has not ended.
func (d *decider) hasOpenTarget(f Fence) bool {
	return slices.ContainsFunc(f.Targets, func(t Target) bool {
		g := d.s.grantOf(t)
		return g != nil && g.BootID == f.BootID
	})
}

// hasStuckTarget reports whether a target was fenced for another reason than silence.
func (d *decider) hasStuckTarget(f Fence) bool {
	return slices.ContainsFunc(f.Targets, func(t Target) bool {
		svc, g := d.s.Services[t.Service], d.s.grantOf(t)
		if g == nil {
			return false
		}
		return g.isEnding() || svc.failoverPending() || d.containedWithoutDaemon(svc)
	})
}

// startAttempt starts the next attempt. Another node carries it out if there is one, because it may
// reach what the last one could not.
func (d *decider) startAttempt(f Fence) {
	executors := d.executors(f)
	if len(executors) == 0 {
		return
	}
	d.propose(AssignFence{
		Fence:           f.ID,
		Attempt:         f.Attempt,
		Executor:        executors[f.Attempt%len(executors)],
		Targets:         d.markLeasesOver(d.attemptTargets(f)),
		MayPowerOff:     d.attemptPowersOff(f),
		RecordsPowerOff: true,
	})
}

// attemptTargets returns the grants that the next attempt has to cut off. If the node is silent,
// these are all grants of its boot.
func (d *decider) attemptTargets(f Fence) []Target {
	live := d.v.Nodes[f.Node].Live
	if live == LiveDown {
		return d.s.grantsOf(f.BootID)
	}
	// The node is suspect, or this leader is new. If only silence explains the fence, that silence still lasts.
	if live != LiveOnline && !f.WholeNode && !d.hasStuckTarget(f) {
		return d.s.grantsOf(f.BootID)
	}
	return f.Targets
}

// executors returns the nodes that can carry out the fence, this one first. A node may cut off its
// own contained service if no other node can, as in a cluster of one node.
func (d *decider) executors(f Fence) []NodeName {
	var found []NodeName
	if f.Node != d.v.Self {
		found = append(found, d.v.Self)
	}
	for _, name := range d.s.NodeNames() {
		v := d.v.Nodes[name]
		if name != d.v.Self && name != f.Node && v.canExecuteFence() {
			found = append(found, name)
		}
	}
	// I3: only for contained services. A node can't prove the end of what still runs on it.
	if len(found) == 0 && !f.WholeNode && !slices.ContainsFunc(d.attemptTargets(f), d.mayStillRun) {
		found = append(found, d.v.Self)
	}
	return found
}

// mayStillRun reports whether a process of the target's service may still run.
func (d *decider) mayStillRun(t Target) bool {
	g := d.s.grantOf(t)
	return g != nil && g.Phase != PhaseContained
}

// AttemptLimit returns the timeout of the fence's current attempt.
//
// If the attempt cuts off Ceph clients, the timeout doubles with each of the first attempts, because a slow Ceph would
// otherwise never finish in time. An attempt that depends on the BMC alone keeps the first timeout, because another
// node may reach the BMC. From the second attempt on, fence devices get the time that their own timeouts allow.
func (s State) AttemptLimit(f Fence) time.Duration {
	timeout := firstAttemptTimeout
	cutsOff := func(t Target) bool { return !f.MayPowerOff || s.Spec.PolicyOf(t.Service).Uses(ProofStorage) }
	if !f.WholeNode && slices.ContainsFunc(f.Targets, cutsOff) {
		timeout <<= min(f.Attempt-1, maxAttemptDoublings)
	}
	if f.Attempt > 1 && (f.WholeNode || f.MayPowerOff) {
		timeout = max(timeout, s.Spec.slowDeviceAttempt(f.Node))
	}
	return timeout
}

// SlowAttemptLimit returns the timeout of the current attempt if the BMC responds, but slowly. The first attempt is
// not extended, because only this node's route to the BMC may be slow.
func (s State) SlowAttemptLimit(f Fence) time.Duration {
	if f.Attempt > 1 && (f.WholeNode || f.MayPowerOff) {
		return max(s.AttemptLimit(f), slowBMCAttempt)
	}
	return s.AttemptLimit(f)
}

// AwaitsSlowDevice reports whether the first attempt that allows for a slow fence device has not finished yet.
func (f Fence) AwaitsSlowDevice() bool { return f.Attempt <= 2 && (f.WholeNode || f.MayPowerOff) }

// retryDelay returns the minimum time between the start of a failed attempt and the start of the next one.
func retryDelay(attempt int) time.Duration {
	wait := firstRetryDelay
	for range attempt - 1 {
		wait *= 2
		if wait >= maxRetryDelay {
			return maxRetryDelay
		}
	}
	return wait
}

// orderNodeFence orders the fence of a whole node that an operator or Pacemaker requested. If a
// fence of the boot is open, it is extended instead: a second order could power the node off twice.
func (d *decider) orderNodeFence(r Request) {
	node := d.s.Nodes[r.Node]
	targets := d.markLeasesOver(d.s.grantsOf(node.BootID))
	open := d.s.openFence(node.BootID)
	veto := d.powerOffVeto(r.Node, node.BootID)
	throttled := d.requestThrottled(r)
	if !d.s.Spec.hasBMC(r.Node) && d.cutOffMayAnswer(r) {
		// The fence is ordered without permission to power off.
		throttled = veto
		veto = ""
	}
	switch {
	case r.Node == d.v.Self:
		return // leadership moves first, see PreferredLeader
	case !d.keepsQuorum(r.Node) && !d.v.Settled: // a node that has not reported yet may have a vote
	case veto != "":
		d.propose(AnswerRequest{Request: r.ID, State: RequestRefused, Answer: fmt.Sprintf(
			"%s is not powered off: %s; try again, or run `keepone fence confirm %[1]s` once it is off", r.Node, veto)})
	case throttled != "" && d.v.Nodes[r.Node].Live == LiveOnline:
		// it is on, so there is nothing to read first
		d.propose(AnswerRequest{Request: r.ID, State: RequestRefused, Answer: fmt.Sprintf("%s is not powered off: %s", r.Node, throttled)})
	case open != nil:
		d.propose(AssignFence{
			Fence:           open.ID,
			Attempt:         open.Attempt,
			Executor:        d.v.Self,
			MayPowerOff:     throttled == "",
			Targets:         targets,
			WholeNode:       true,
			Request:         r.ID,
			RecordsPowerOff: true,
		})
	default:
		d.propose(OrderFence{
			Node:            r.Node,
			BootID:          node.BootID,
			Targets:         targets,
			Executor:        d.v.Self,
			MayPowerOff:     throttled == "",
			WholeNode:       true,
			LastHeartbeat:   d.lastHeartbeat(r.Node),
			Reason:          r.fenceReason(d.verdict(r.powerOff())),
			Request:         r.ID,
			RecordsPowerOff: true,
		})
	}
}

// cutOffMayAnswer reports whether cutting off the node's storage clients may be enough for a fence request.
//
// I3: only Pacemaker accepts that, only if it runs nothing but keepone's resources, and only for a silent node.
func (d *decider) cutOffMayAnswer(r Request) bool {
	return r.byManager() && d.s.acceptsClientScope() && d.v.Nodes[r.Node].Live != LiveOnline
}
