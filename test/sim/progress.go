package sim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// progressBound is how long a service that could run may be down. It races a lease, a fence with
// its retries, and the back-off after a few failed starts. Under Pacemaker it is twice that: a
// monitor notices after up to 10 s, and then there is a whole stop.
const progressBound = 40 * time.Second

// progress checks that a service that could run does so within the time limit. A cluster that
// grants nothing would keep all other guarantees.
func (c *checks) progress() {
	bound := cmp.Or(c.lone, progressBound)
	if c.w.managed() {
		bound *= 2
	}
	for i := range c.down {
		img, since := c.w.ceph.images[i], c.down[i]
		img.watchUpgrade(i)
		isDown := c.w.listed(i) && !c.w.serves(i)
		// A lone fault has no excuse, but an earlier upgrade may have failed, and Pacemaker waits for a silent node.
		isSpared := isDown && c.w.shape.SpareVMs && slices.ContainsFunc(c.w.nodes, c.w.isSparedFromPacemaker)
		mayBeExcused := c.lone == 0 || img.awaitsRollback() || img.needsOperator() || isSpared
		why := ""
		if isDown && mayBeExcused {
			why = c.w.hindrance(i)
		}
		c.w.excused.during(lookEvery, img, why)
		switch {
		case !isDown || why != "":
			c.down[i] = 0
		case since == 0:
			c.down[i] = c.w.now
		case img.spoilt && c.w.now-since <= bound+failedUpgradeBound:
		case c.w.now-since > bound:
			c.stalls("%s has been down for %s although it could run: %s", service(i), bound, c.w.standing(i))
		}
	}
}

// stalls notes the first thing that did not happen within its time limit.
func (c *checks) stalls(format string, args ...any) {
	if !c.failed() {
		c.stalled = fmt.Sprintf("%.3fs ", c.w.now.Seconds()) + fmt.Sprintf(format, args...)
		c.w.say("STALLED %s", c.stalled)
	}
}

// standing describes a service by the committed State.
func (w *World) standing(i int) string {
	svc := w.raft.newest().Services[service(i)]
	if svc.Grant == nil {
		return fmt.Sprintf("%s has no holder: %s", svc.Name, svc.Blocked)
	}
	return fmt.Sprintf("%s is %s on %s: %s", svc.Name, svc.Grant.Phase, svc.Grant.Node, svc.Blocked)
}

// hindrance returns what keeps a service from running; empty: it could run. It uses the truth, not
// what keepone believes. What may only slow a start down counts too.
func (w *World) hindrance(i int) string {
	switch img := w.ceph.images[i]; {
	case img.needsOperator():
		return excuseSpoiltUpgrade
	case img.awaitsSilentUpgrade():
		return excuseSilentUpgrade
	case img.awaitsRollback():
		return excuseRollback
	}
	return w.obstacle(i)
}

// obstacle is the part of hindrance that does not depend on the contents of the volume. While a plan has stopped the
// service, checkDarkness applies.
func (w *World) obstacle(i int) string {
	s, img := w.raft.newest(), w.ceph.images[i]
	switch {
	case w.order() != nil && (s.Services[service(i)].Stopped || s.Maintenance.On):
		return excusePlan
	case isStoppedByOperator(s, service(i)) || s.Maintenance.On || s.Maintenance.LeaselessUntil > w.clusterNow():
		return excuseOperator
	case w.raft.forgot && img.owner != "":
		return excuseLostLock
	case w.outdated(i):
		return excuseOutdatedHolder
	case w.shape.NoAbort && s.Spec.PolicyOf(service(i)).Uses(core.ProofStorage):
		return excuseImpossiblePolicy
	case w.awaitsOutsideProof(i):
		return excuseNoProof
	case w.holderToFence(i) != nil:
		return excuseNoStorageProof
	case img.coveted || img.owner == strangerAddr:
		return excuseStranger
	case !w.ceph.well() || img.lingers > 0:
		return excuseCeph
	case w.hasReachedPowerOffLimit():
		return excusePowerOffLimit
	case w.faults.ofService(service(i)):
		return excuseServiceFault
	case w.awaitsRepair(s.Services[service(i)]):
		return excuseRepair
	}
	if why := w.pacemakerExcuse(i); why != "" {
		return why
	}
	led := false
	for _, l := range w.raft.voters { // any of them may lead
		if !w.couldLead(l) {
			continue
		}
		led = true
		if !slices.ContainsFunc(w.nodes, func(n *node) bool { return w.couldHold(l, n, service(i)) }) {
			return excuseNoCandidate
		}
		if g := s.Services[service(i)].Grant; g != nil && !w.couldEnd(l, g, s.EffectivePolicy(service(i)), img.epoch > g.Epoch+1) {
			return excuseNoProof
		}
	}
	if !led {
		return excuseNoQuorum
	}
	return ""
}

// pacemakerExcuse returns what keeps Pacemaker from starting a service, if anything.
func (w *World) pacemakerExcuse(i int) excuse {
	switch {
	case !w.managed():
	case !slices.ContainsFunc(w.nodes, func(n *node) bool { return n.alive() && n.quorate() }):
		return excuseNoQuorum
	case !w.ring.well():
		return excusePacemaker
	case w.awaitsAnotherSpoiltService(i):
		return excuseOtherStart
	case slices.ContainsFunc(w.nodes, w.mayStillBeBooting):
		return excuseMayBeBooting
	case slices.ContainsFunc(w.nodes, w.isOnAgain):
		return excuseOnAgain
	case slices.ContainsFunc(w.nodes, func(n *node) bool { return !n.power && w.isDistrusted(n) }):
		return excuseDistrustedDevice
	case slices.ContainsFunc(w.nodes, w.blocksPacemaker):
		return excuseUnfenceable
	case slices.ContainsFunc(w.nodes, w.isSparedFromPacemaker):
		return excuseSparedNode
	}
	return ""
}

// isOnAgain reports whether the BMC of a node that Pacemaker has lost has reported off and then on. keepone leaves such a node to
// the operator, who may be working at its console.
func (w *World) isOnAgain(lost *node) bool {
	return w.raft.newest().Refutation(core.View{}, lost.name) == core.RefutedByPower && w.isUncleanForPacemaker(lost)
}

func (w *World) isUncleanForPacemaker(lost *node) bool {
	return slices.ContainsFunc(w.nodes, func(n *node) bool { return n.alive() && n.pcmk != nil && n.quorate() && n.pcmk.isUnclean(lost) })
}

// blocksPacemaker reports whether Pacemaker has lost a node that nothing can fence. It starts nothing then, unless the cluster
// document lets it accept a storage proof.
func (w *World) blocksPacemaker(lost *node) bool {
	spec := w.raft.newest().Spec
	acceptsStorageProof := spec.ClientScope && spec.ServiceRefusingClientScope() == ""
	if acceptsStorageProof || w.devicesWork(lost) {
		return false
	}
	return w.isUncleanForPacemaker(lost)
}

// isSparedFromPacemaker reports whether a daemon holds back the fence of a node that corosync has really lost. That is no excuse
// if the node's BMC shows that it is off.
func (w *World) isSparedFromPacemaker(lost *node) bool {
	isVisiblyOff := !lost.power && !lost.isPlugPulled && w.shape.Devices != onlyOutlets && lost.bmc.well()
	return !isVisiblyOff && slices.ContainsFunc(w.nodes, func(n *node) bool {
		return n.daemon != nil && !slices.Contains(n.view, lost) && !n.daemon.patience.Spared()[lost.name].Allows()
	})
}

// awaitsRepair reports whether keepone may still wait for an operator, or after several starts that have timed out.
func (w *World) awaitsRepair(svc core.Service) bool {
	g := svc.Grant
	if !g.AwaitsRepair() || !w.where(string(g.Node)).wrong.container.sick || w.clusterNow().Sub(g.Since) >= g.Wait.Timeout() {
		return false
	}
	return g.Wait.Work != core.Work{} || len(svc.StartTimeouts) > 1
}

// awaitsAnotherSpoiltService reports whether Pacemaker has a pending action for the container of another service that an
// upgrade has spoilt. Pacemaker calculates no new transition until each pending action has finished, even after an abort
// (pcmk__execute_graph, abort_transition_graph).
func (w *World) awaitsAnotherSpoiltService(i int) bool {
	for other, img := range w.ceph.images {
		if other == i || !img.spoilt {
			continue
		}
		for _, n := range w.nodes {
			if n.pcmk != nil && n.pcmk.pending[containerOf(service(other))] {
				return true
			}
		}
	}
	return false
}

// outdated reports whether a service is contained under a grant that is older than its image. That
// happens after a recovery from a log without the newest grants. No storage proof can end such a
// grant, and docs/how-to/recover.md says to reboot the holder. An image that is one epoch ahead is
// normal: the order to cut off the holder has written that epoch. A LUN also shows whether a holder had that epoch.
func (w *World) outdated(i int) bool {
	g := w.raft.newest().Services[service(i)].Grant
	if g == nil || g.Phase != core.PhaseContained {
		return false
	}
	img := w.ceph.images[i]
	return img.epoch > g.Epoch+1 || img.hasKeyOfLaterHolder(g.Epoch)
}

func (w *World) couldLead(n *node) bool {
	return !w.raft.recovering && n.prompt() && w.raft.majority(n) && w.raft.upToDate(n)
}

func (w *World) couldHold(leader, n *node, name core.ServiceName) bool {
	s := w.raft.newest()
	member, ok := s.Nodes[n.name]
	return ok && !member.Standby && s.Spec.MayHold(n.name, name) && n.well() && w.net.connected(leader, n) && w.net.reachesCeph(n)
}

// couldEnd reports whether the grant can end, by a report of its holder or by a proof that the
// policy accepts. Its storage client can be cut off, unless the image has a higher epoch than the
// State: then the client may belong to a later holder.
func (w *World) couldEnd(leader *node, g *core.Grant, p core.Policy, ahead bool) bool {
	n := w.names[g.Node]
	if n.well() && w.net.connected(leader, n) {
		return true
	}
	storage := slices.Contains(p.Proofs, core.ProofStorage)
	if ahead && storage && p.Require == core.RequireAll {
		return false
	}
	cutOff := p.Require == core.RequireAny && storage && !ahead
	another := n.alive() && n.life != g.BootID // it is not powered off for an earlier boot, and has to report that it runs nothing
	return w.devicesWork(n) && !another && !w.afterOutage(n) || cutOff && (another || !n.alive())
}

// afterOutage reports whether all other nodes have booted, or have got their network back, less than five minutes
// ago. The node is not powered off then, because it may just be slower.
func (w *World) afterOutage(n *node) bool {
	for _, m := range w.nodes {
		if m == n || m.daemon == nil {
			continue
		}
		up := m.daemon.observer.Up(0, m.read())
		sinceFounding := m.boots == 1 && up >= w.now && !w.isUnknownToLeader(n)
		if sinceFounding || up > slowBoot {
			return false
		}
	}
	return true
}

// isUnknownToLeader reports whether the leader's daemon has started since a node was last heard. In the first minutes
// of a cluster it can't tell that node from one that is still booting.
func (w *World) isUnknownToLeader(n *node) bool {
	leader := w.raft.leader
	if leader == nil || leader.daemon == nil {
		return false
	}
	view := leader.daemon.observer.View(*leader.daemon.state(), leader.read(), w.raft.voterNames())
	if n.outside {
		return view.Hosts[n.name].NeverHeard
	}
	return view.Nodes[n.name].NeverHeard
}

// slowBoot is how long core waits for a node after an outage, on a clock that begins at 10 s.
const slowBoot = 5*time.Minute + 10*time.Second

// prompt reports whether the node's programs answer at their normal speed.
func (n *node) prompt() bool {
	return n.answers() && n.daemon != nil && n.daemon.ready && n.guard != nil && !n.guard.hung && n.slow <= 1 && n.w.net.clear(n)
}

// well reports whether the node can do everything.
func (n *node) well() bool {
	return n.prompt() && n.wrong == wrongs{} && !n.leaving && !n.belied && n.deadPath == 0 && !n.w.faults.of(n)
}

// of reports whether the script has a fault of a service on the node, or of its key.
func (f *faultSet) of(n *node) bool {
	for s := range f.services {
		if s.node == n {
			return true
		}
	}
	return f.keyless[n]
}

// ofService reports whether the script has a fault of the service on some node.
func (f *faultSet) ofService(name core.ServiceName) bool {
	for s := range f.services {
		if s.service == name {
			return true
		}
	}
	return false
}

// clear reports whether the node's messages are not lost, late or mixed up.
func (t *network) clear(n *node) bool {
	return t.loss[n.id]+t.twice[n.id] == 0 && t.delay[n.id]+t.mixed[n.id] == 0
}

func (b *bmc) well() bool {
	return !b.isDead() && !b.lies && !b.ignores && b.lag <= time.Second && !b.flaps && b.swapped == nil && b.refuses == nil && b.slow == 0
}

// The deadlines include these delays of each operation of Ceph, and of each OSD map.
const (
	includedSlowness = 500 * time.Millisecond
	includedLateness = 5 * time.Second
)

func (c *ceph) well() bool {
	isPrompt := c.slow <= includedSlowness && c.late <= includedLateness
	return c.answers() && !c.refuses && !c.keeps && isPrompt && max(c.stall, slices.Max(c.blocked[:])) <= c.w.now
}

// well reports whether Pacemaker runs on a majority and on every node that is up, and has only its
// usual configuration.
func (r *ring) well() bool {
	up := 0
	for _, n := range r.w.nodes {
		switch {
		case !n.alive():
		case n.pcmk == nil || n.pcmk.away || n.hanging > 0 || n.cib.special():
			return false
		default:
			up++
		}
	}
	for _, on := range r.blocks {
		if on {
			return false
		}
	}
	return up > len(r.w.nodes)/2
}

// special reports whether an operator has changed anything.
func (c *conf) special() bool {
	return c.maintenance || len(c.standby)+len(c.unmanaged)+len(c.stopped)+len(c.moves) > 0
}

// clusterNow returns cluster time, by the node that has applied the newest State.
func (w *World) clusterNow() core.Time {
	if l := w.raft.leader; l != nil && l.daemon != nil {
		return l.daemon.clusterNow()
	}
	return w.raft.newest().Now
}
