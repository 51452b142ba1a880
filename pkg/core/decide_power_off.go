package core

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// impactValid is how long the leader acts on a response of Ceph about a silent holder. It races the next query.
	impactValid = 30 * time.Second
	// retryImpactValid replaces it for the next attempt of a front-end's fence, which is not withdrawn once it has begun.
	retryImpactValid = 12 * time.Second
)

// FenceVerdict returns the gate's verdict on a power-off for an open fence.
func FenceVerdict(s *State, v View, now Time, f Fence) Verdict {
	d := &decider{s: *s, v: v, now: max(now, s.Now)}
	return d.verdict(d.powerOffFor(f))
}

// NeedsImpact reports whether the power-off for an open fence depends on nothing but SignsOfLife.Impact.
func NeedsImpact(s *State, v View, now Time, f Fence) bool {
	d := &decider{s: *s, v: v, now: max(now, s.Now)}
	i := d.powerOffFor(f)
	if i.Kind == PowerOffForVMs {
		needsNextAttempt := f.State == FenceFailed || !f.MayPowerOff || d.attemptHasEnded(f)
		return needsNextAttempt && d.awaitsImpact(f)
	}
	i.Impact = nil
	return i.Kind == PowerOffForFailover && d.verdict(i).Rule == RuleUnchecked
}

// awaitsImpact reports whether the next attempt of a front-end's fence has to wait for a response of Ceph. Without one it could
// only read the BMC.
func (d *decider) awaitsImpact(f Fence) bool {
	i := d.powerOffFor(f)
	return i.Kind == PowerOffForVMs && d.verdict(i).Rule == RuleUnchecked
}

// recentImpact returns Ceph's newest response to the leader about a silent machine, or nil if it is older than maxAge.
func (d *decider) recentImpact(machine NodeName, maxAge time.Duration) *Impact {
	signs := d.v.Nodes[machine].SignsOfLife
	impact, at := signs.Impact, signs.ImpactAt
	if host, isStandalone := d.v.Hosts[machine]; isStandalone {
		impact, at = host.Impact, host.ImpactAt
	}
	if d.now.Sub(at) > maxAge {
		return nil
	}
	return impact
}

// powerOffFor returns the power-off of a fence as a question to the gate.
func (d *decider) powerOffFor(f Fence) Intervention {
	i := Intervention{Machine: f.Node, BootID: f.BootID}
	switch {
	case d.s.wantedByOperator(f):
		i.Kind = PowerOffByOperator
	case d.s.isOnlyForFrontEnd(f):
		at := slices.IndexFunc(d.s.Requests, func(r Request) bool { return r.ID == f.Request })
		i = d.s.Requests[at].powerOff()
		// I10: the front-end's check covers only the first attempt, because the VMs may work again by now.
		impact := d.recentImpact(f.Node, retryImpactValid)
		onlyReads := f.BootID.isStandaloneHost() && !f.MayPowerOff // for good, see updateHostFence
		if f.Attempt > 0 && (impact != nil || !onlyReads) {
			i.Impact = impact
		}
	case f.WholeNode:
		i.Kind = PowerOffByPacemaker
	case d.needsPowerOff(d.attemptTargets(f)):
		i.Kind = PowerOffByPolicy
	default:
		i.Kind = PowerOffForFailover
		i.NoGain = !d.anyGainsFromPowerOff(f)
		i.Impact = d.recentImpact(f.Node, impactValid)
	}
	return i
}

// powerOff returns a request for a fence as a question to the gate.
func (r Request) powerOff() Intervention {
	i := Intervention{Kind: PowerOffByOperator, Machine: r.Node, BootID: r.BootID}
	switch {
	case r.Kind == RequestHostFence:
		i.Kind = PowerOffForVMs
		i.Service = r.Service
		i.Impact = &Impact{} // the front-end makes its request only after the gate has accepted the real one
	case r.byManager():
		i.Kind = PowerOffByPacemaker
	}
	return i
}

// fenceReason returns the reason of the fence for a request, with the wait that it has had.
func (r Request) fenceReason(verdict Verdict) string {
	reason := "request of " + r.By
	if r.Kind == RequestHostFence && verdict.Allows() && verdict.Reason != "" {
		reason += ". The wait is over: " + verdict.Reason
	}
	return reason
}

// attemptPowersOff reports whether the next attempt may order a power-off.
func (d *decider) attemptPowersOff(f Fence) bool {
	isUseful := f.WholeNode || d.powerOffHelps(f)
	return isUseful && d.verdict(d.powerOffFor(f)).Allows()
}

// powerOffHelps reports whether a power-off is justified. Cutting off storage clients must have
// failed or can't be enough. A target must need more than that, with a policy that accepts bmc-off
// and a candidate for the service.
func (d *decider) powerOffHelps(f Fence) bool {
	hasFailed := f.State == FenceFailed || f.Note != "" // the note is that of an earlier attempt
	if !d.needsPowerOff(d.attemptTargets(f)) && (!hasFailed || d.s.isDrillFence(f)) {
		return false // a drill does only what its preview announced
	}
	return d.anyGainsFromPowerOff(f)
}

func (d *decider) anyGainsFromPowerOff(f Fence) bool {
	return slices.ContainsFunc(d.attemptTargets(f), func(t Target) bool { return d.gainsFromPowerOff(t, f.Node) })
}

// gainsFromPowerOff reports whether a power-off of the target's holder would let its service start elsewhere.
func (d *decider) gainsFromPowerOff(t Target, holder NodeName) bool {
	if !d.needsMoreThanCutOff(t) || !slices.Contains(d.s.Spec.PolicyOf(t.Service).Proofs, ProofBMCOff) {
		return false
	}
	if d.v.Nodes[holder].isOnlineWith(d.s.grantOf(t).BootID) && d.s.AwaitsOutsideProof(t) {
		return false // I10: the holder reports when it has stopped writing, so its VMs can keep running
	}
	found, _ := d.candidates(d.s.Services[t.Service], holder)
	return len(found) > 0
}

// needsPowerOff reports whether the policy of a target can't be met without a power-off.
func (d *decider) needsPowerOff(targets []Target) bool {
	return slices.ContainsFunc(targets, func(t Target) bool {
		return d.needsMoreThanCutOff(t) && d.s.Spec.PolicyOf(t.Service).needsOff()
	})
}

// PolicyNeedsPowerOff reports whether a node holds a service whose fencing policy requires a power-off if the node is lost.
func (s *State) PolicyNeedsPowerOff(node NodeName) bool {
	return slices.ContainsFunc(s.grantsOf(s.Nodes[node].BootID), func(t Target) bool { return s.Spec.PolicyOf(t.Service).needsOff() })
}

// needsMoreThanCutOff reports whether cutting off storage clients may not be enough for the target.
// It always is for a service that has stopped writing, was stopped by an operator, or has a holder that is
// online: a power-off would not bring such a service back.
func (d *decider) needsMoreThanCutOff(t Target) bool {
	g := d.s.grantOf(t)
	if g == nil {
		return false
	}
	svc := d.s.Services[t.Service]
	return !d.s.HasStoppedWriting(t.Service) && !svc.Stopped && d.holderLost(svc)
}

// requestThrottled returns why the gate withholds the power-off for a program's request although an operator could order it,
// or "". The fence then only reads the BMC, because the machine may be off already.
func (d *decider) requestThrottled(r Request) string {
	if !d.canPowerOff(r.Node, r.BootID) {
		return ""
	}
	return d.verdict(r.powerOff()).refusal()
}

// canPowerOff reports whether a power-off of the node may be ordered at all.
func (d *decider) canPowerOff(target NodeName, boot BootID) bool {
	return d.powerOffVeto(target, boot) == ""
}

// powerOffVeto returns why a power-off must not be ordered, even by an operator, or "".
func (d *decider) powerOffVeto(target NodeName, boot BootID) string {
	return d.verdict(Intervention{Kind: PowerOffByOperator, Machine: target, BootID: boot}).refusal()
}

// hasBMC reports whether the cluster document gives the node a BMC or a fence device.
func (s *Spec) hasBMC(name NodeName) bool {
	node := s.Node(name)
	return node != nil && node.BMC != nil
}

// bootIsOver reports whether the node has rebooted, or the boot is proven off. A power-off would then hit the next
// boot, which may hold services again. That is accepted after keepone's own power-on, if no such boot is heard.
func (d *decider) bootIsOver(name NodeName, boot BootID) bool {
	if d.hasRebooted(name, boot) {
		return true
	}
	// I3: a heartbeat after the proof shows that the BMC was wrong, and that the boot still runs.
	return d.s.provenOff(boot) && !d.heardAfterProof(name, boot) && !d.awaitsBoot(name, boot)
}

// hasRebooted reports whether State or the node's heartbeats show another boot than the given one.
func (d *decider) hasRebooted(name NodeName, boot BootID) bool {
	return d.s.Nodes[name].BootID != boot || d.v.Nodes[name].isOnlineWithAnother(boot)
}

// keepsQuorum reports whether Raft has a quorum without the node. The node keeps its vote.
func (d *decider) keepsQuorum(target NodeName) bool {
	return d.v.KeepsQuorumWithout(append(d.votersGoingDown(target), target)...)
}

// votersGoingDown returns the nodes that were just proven off, or that an older fence than the
// target's may power off. They still count as online until they have been silent for some time.
func (d *decider) votersGoingDown(target NodeName) (gone []NodeName) {
	own := d.s.openFence(d.s.Nodes[target].BootID)
	for _, name := range d.s.NodeNames() {
		node := d.s.Nodes[name]
		// A node that is still heard after Timing.Down is up, whatever was proven.
		justFenced := node.State == NodeFenced && d.now.Sub(node.Since) < d.s.Spec.Timing.Down
		if justFenced || powersOffBefore(d.s.openFence(node.BootID), own) {
			gone = append(gone, name)
		}
	}
	return gone
}

// powersOffBefore reports whether the fence f may power off its node before the fence other does. Either may be nil.
// If both may power off, the older one goes first, so that two fences do not block each other.
func powersOffBefore(f, other *Fence) bool {
	if f == nil || !f.MayPowerOff {
		return false
	}
	return other == nil || !other.MayPowerOff || f.ID < other.ID
}

// QuorumRisk returns a warning if rebooting or powering off the node now would cost the quorum, because other voters
// are unavailable. It returns "" if the cluster would keep its quorum, or if all other voters are available.
func QuorumRisk(s State, v View, now Time, node NodeName) string {
	d := &decider{s: s, v: v, now: max(now, s.Now)}
	if !v.Settled || !slices.Contains(v.Voters, node) || d.keepsQuorum(node) {
		return ""
	}
	goingDown := d.votersGoingDown(node)
	var away []string
	for _, name := range v.Voters {
		if name != node && (!v.CanVote(name) || slices.Contains(goingDown, name)) {
			away = append(away, string(name))
		}
	}
	const consequence = "If %s is rebooted or powered off in the meantime, the cluster has no quorum, and every service stops"
	if others := len(v.Voters) - 1; len(away) == 0 && others > len(v.Voters)/2 {
		return fmt.Sprintf("The other nodes do not reach each other. "+consequence, node)
	}
	if len(away) == 0 {
		return ""
	}
	verb := "is"
	if len(away) > 1 {
		verb = "are"
	}
	return fmt.Sprintf("%s %s unavailable. "+consequence, strings.Join(away, ", "), verb, node)
}
