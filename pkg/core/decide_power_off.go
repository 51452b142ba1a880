package core

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// slowBootTime is how long a node that has not been heard yet is considered slow, not lost, after
// all nodes lost power or network. Some servers test themselves for minutes, and some switches open
// their ports one after the other.
const slowBootTime = 5 * time.Minute

// Reasons against any power-off.
const (
	reasonNoBMC    = "it has no BMC in the cluster document"
	reasonNoQuorum = "without it Raft would have no quorum, and nothing could be started"
)

// attemptPowersOff reports whether the next attempt may order a power-off.
func (d *decider) attemptPowersOff(f Fence) bool {
	if !d.canPowerOff(f.Node, f.BootID) {
		return false
	}
	requested := d.s.wantedByOperator(f)
	if f.WholeNode {
		return requested || d.powerOffThrottled(f.Node) == ""
	}
	return (requested || d.automaticPowerOffVeto(f.Node) == "") && d.powerOffHelps(f)
}

// powerOffHelps reports whether a power-off is justified. Cutting off storage clients must have
// failed or can't be enough. A target must need more than that, with a policy that accepts bmc-off
// and a candidate for the service.
func (d *decider) powerOffHelps(f Fence) bool {
	targets := d.attemptTargets(f)
	if d.attemptSkipsCutOff(f) {
		return true
	}
	if !d.needsPowerOff(targets) && (f.State != FenceFailed || d.s.isDrillFence(f)) {
		return false // a drill does only what its preview announced
	}
	return slices.ContainsFunc(targets, func(t Target) bool { return d.gainsFromPowerOff(t, f.Node) })
}

// gainsFromPowerOff reports whether a power-off of the target's holder would let its service start elsewhere.
func (d *decider) gainsFromPowerOff(t Target, holder NodeName) bool {
	if !d.needsMoreThanCutOff(t) || !slices.Contains(d.s.Spec.PolicyOf(t.Service).Proofs, ProofBMCOff) {
		return false
	}
	found, _ := d.candidates(d.s.Services[t.Service], holder)
	return len(found) > 0
}

// attemptSkipsCutOff reports whether the next attempt should not wait for a cut-off. A drill does only what its preview
// announced.
func (d *decider) attemptSkipsCutOff(f Fence) bool {
	return !d.s.isDrillFence(f) && d.cephWaitsFor(f.Node, d.attemptTargets(f))
}

// needsPowerOff reports whether the policy of a target can't be met without a power-off.
func (d *decider) needsPowerOff(targets []Target) bool {
	return slices.ContainsFunc(targets, func(t Target) bool {
		return d.needsMoreThanCutOff(t) && d.s.Spec.PolicyOf(t.Service).needsOff()
	})
}

// needsMoreThanCutOff reports whether cutting off storage clients may not be enough for the target.
// It always is for a service that is contained, was stopped by an operator, or has a holder that is
// online: a power-off would not bring such a service back.
func (d *decider) needsMoreThanCutOff(t Target) bool {
	g := d.s.grantOf(t)
	if g == nil {
		return false
	}
	svc := d.s.Services[t.Service]
	return g.Phase != PhaseContained && !svc.Stopped && d.holderLost(svc)
}

// automaticPowerOffVeto returns why an automatic power-off must not be ordered, or "".
func (d *decider) automaticPowerOffVeto(target NodeName) string {
	if d.s.managed() && (d.v.CorosyncQuorate == nil || !*d.v.CorosyncQuorate) {
		return "corosync has no quorum on the leader's side, and the other side may power off nodes too"
	}
	return d.powerOffThrottled(target)
}

// powerOffThrottled returns why a power-off that no operator requested would be too early or one
// too many, or "". It also applies to requests of a cluster manager.
func (d *decider) powerOffThrottled(target NodeName) string {
	if d.mayBootSlowly(target) {
		return "the other nodes have just booted, and this one may be slower"
	}
	if err := d.s.MayPowerOff(Fence{Node: target, BootID: d.s.Nodes[target].BootID}, d.now); errors.Is(err, ErrPowerOffLimit) {
		return err.Error()
	}
	return ""
}

// mayBootSlowly reports whether a node, or a host with a guard, may be slow rather than lost. That is the case if it
// was never heard, and every other online member has booted or regained its network only recently. The node's
// storage clients may still be cut off, and a bmc-off proof still counts.
func (d *decider) mayBootSlowly(target NodeName) bool {
	neverHeard := d.v.Nodes[target].NeverHeard || (d.s.HasGuard(target) && d.v.Hosts[target].NeverHeard)
	if !neverHeard {
		return false
	}
	return !slices.ContainsFunc(d.s.NodeNames(), func(name NodeName) bool {
		v := d.v.Nodes[name]
		if name == target || v.Live != LiveOnline || v.Report == nil {
			return false
		}
		// An older version reports no uptime, and counts as up for long.
		return v.Report.Uptime == 0 || v.Report.Uptime >= slowBootTime
	})
}

// canPowerOff reports whether a power-off of the node may be ordered at all.
func (d *decider) canPowerOff(target NodeName, boot BootID) bool {
	return d.powerOffVeto(target, boot) == ""
}

// powerOffVeto returns why a power-off must not be ordered, even on request, or "". The node must
// still run that boot, the boot must not be proven off, and Raft must keep its quorum without the
// node.
func (d *decider) powerOffVeto(target NodeName, boot BootID) string {
	switch {
	case !d.s.Spec.hasBMC(target):
		return reasonNoBMC
	case d.bootIsOver(target, boot):
		return "it is rebooting now"
	case !d.keepsQuorum(target):
		return reasonNoQuorum
	}
	return ""
}

// hasBMC reports whether the cluster document gives the node a BMC or a fence device.
func (s *Spec) hasBMC(name NodeName) bool {
	node := s.Node(name)
	return node != nil && node.BMC != nil
}

// bootIsOver reports whether the node has rebooted, or the boot is proven off. A power-off would then hit the next
// boot, which may hold services again.
func (d *decider) bootIsOver(name NodeName, boot BootID) bool {
	if d.hasRebooted(name, boot) {
		return true
	}
	// I3: a heartbeat after the proof shows that the BMC was wrong, and that the boot still runs.
	return d.s.provenOff(boot) && !d.heardAfterProof(name, boot)
}

// hasRebooted reports whether State or the node's heartbeats show another boot than the given one.
func (d *decider) hasRebooted(name NodeName, boot BootID) bool {
	return d.s.Nodes[name].BootID != boot || d.v.Nodes[name].isOnlineWithAnother(boot)
}

// keepsQuorum reports whether Raft has a quorum without the node. The node keeps its vote.
func (d *decider) keepsQuorum(target NodeName) bool {
	live, _ := d.v.votes(append(d.votersGoingDown(target), target)...)
	return live > len(d.v.Voters)/2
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

// recordsPowerOff reports whether every member knows the command StartPowerOff.
func (d *decider) recordsPowerOff() bool { return d.s.Level >= LevelOf(StartPowerOff{}) }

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
	if len(away) == 0 {
		return ""
	}
	verb := "is"
	if len(away) > 1 {
		verb = "are"
	}
	return fmt.Sprintf("%s %s unavailable. If %s is rebooted or powered off in the meantime, "+
		"the cluster has no quorum, and every service stops",
		strings.Join(away, ", "), verb, node)
}
