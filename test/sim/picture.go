package sim

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/status"
)

// This file compares the headline and the counts of the status with the truth, while something is wrong.

const (
	pictureEvery = time.Second
	// holderNoticeTime covers the heartbeats that a holder may miss.
	holderNoticeTime = 5 * time.Second
	// hostNoticeTime covers those of a standalone host, and a VM that has moved there since the last census.
	hostNoticeTime = 25 * time.Second
)

// pictureWatch contains since when each service and VM is called running although it is down. 0: it is not.
type pictureWatch struct {
	looked   time.Duration
	services map[int]*time.Duration
	vms      map[int]*time.Duration
	pauses   map[*holding]*time.Duration
	calls    callWatch
}

func timerOf[K comparable](timers *map[K]*time.Duration, key K) *time.Duration {
	if *timers == nil {
		*timers = map[K]*time.Duration{}
	}
	if (*timers)[key] == nil {
		(*timers)[key] = new(time.Duration)
	}
	return (*timers)[key]
}

// checkPicture renders the status if it could be wrong.
func (c *checks) checkPicture() {
	w := c.w
	if w.shape.Scripted || w.now-c.picture.looked < pictureEvery {
		return
	}
	c.picture.looked = w.now
	isDisturbed := w.shape.NoFailure && (!w.calmed() || w.unsettled() != "")
	for _, n := range w.nodes {
		isPaused := slices.ContainsFunc(n.here, func(h *holding) bool { return h.running && h.frozen })
		if n.daemon != nil && n.alive() && !w.hearsLeader(n) && (isDisturbed || isPaused) {
			c.checkStatusOf(n, status.NewStatus(w.ownSnapshot(n), statusFeatures))
		}
	}
	isWell := !isDisturbed && c.picture.calls.call == "" && w.allServed() && !w.cloud.anyDown()
	if !w.hasLeader() || !w.raft.leader.alive() || isWell {
		clear(c.picture.services)
		clear(c.picture.vms)
		return
	}
	s := w.status()
	c.checkStatusOf(w.raft.leader, s)
	c.checkServicesIn(s)
	c.checkVMsIn(s)
	c.checkCallIn(s)
}

func (w *World) hearsLeader(n *node) bool {
	return w.hasLeader() && (n == w.raft.leader || w.net.connected(n, w.raft.leader))
}

// ownSnapshot returns what a node gives to the command line while no leader responds.
func (w *World) ownSnapshot(n *node) api.Snapshot {
	d := n.daemon
	state := *d.state()
	facts := api.Facts{
		Self: n.name, FromFollower: true, Now: d.clusterNow(), At: w.wall(), Links: d.linkAges(),
		View: d.observer.View(state, n.read(), w.raft.voterNames()), Guarded: map[core.ServiceName]api.Guarded{},
	}
	for _, h := range n.here {
		if h.hasRecord {
			facts.Guarded[h.name] = api.Guarded{Epoch: h.record.Epoch, Attempt: h.record.Run, Paused: h.running && h.frozen, Stopped: !h.running}
		}
	}
	return api.Snapshot{State: state, Facts: facts}
}

// checkStatusOf checks what the page of one node would say.
func (c *checks) checkStatusOf(n *node, s status.Status) {
	if c.w.shape.NoFailure && s.Summary.Urgency == status.UrgencyNow {
		c.breaks("no machine has failed, and %s says that an operator has to act: %s. %s", n.name, s.Cards[0].Title, s.Cards[0].Text)
	}
	for _, svc := range s.Services {
		h := n.holding(core.ServiceName(svc.Name))
		if h == nil {
			continue
		}
		isHolder := svc.Holder == string(n.name) && svc.Epoch == uint64(h.record.Epoch)
		isPaused := isHolder && h.running && h.frozen && !s.Quorum && n.daemon.state().Nodes[n.name].State == core.NodeOnline
		isHidden := isPaused && svc.Condition != status.ConditionPaused && svc.State != status.StateFencing
		if c.w.hasLasted(timerOf(&c.picture.pauses, h), isHidden, holderNoticeTime) {
			c.breaks("%s is paused on %s, which says: %s", svc.Name, n.name, s.Summary.Headline)
		}
	}
}

// checkServicesIn checks that no service is called running on a holder that is lost.
func (c *checks) checkServicesIn(s status.Status) {
	for i := range c.w.ceph.images {
		isWrong := slices.ContainsFunc(s.Services, func(svc status.Service) bool {
			return svc.Name == string(service(i)) && svc.Condition == status.ConditionRunning && !c.w.names[core.NodeName(svc.Holder)].alive()
		})
		if c.w.hasLasted(timerOf(&c.picture.services, i), isWrong, c.w.raft.newest().Spec.Timing.Suspect+holderNoticeTime) {
			c.breaks("the holder of %s is lost, and the status says: %s", service(i), s.Summary.Headline)
		}
	}
}

// checkVMsIn checks that no VM is counted as running for longer than the detection of its end takes, and that the summary is not
// calm while it counts a VM as down.
func (c *checks) checkVMsIn(s status.Status) {
	w := c.w
	counts := opennebula.VMs.Of(s.Extra)
	if w.cloud == nil || len(counts) == 0 {
		return
	}
	if missed := counts[0].MissedText(); missed != "" && s.Summary.Urgency == status.UrgencyNone {
		c.breaks("%s, and the status says: %s", missed, s.Summary.ToDo)
	}
	state := w.raft.newest()
	for _, g := range w.cloud.vms {
		host := w.cloud.hostOf(g).n
		isCounted := counts[0].ConditionOf(g.ID) == opennebula.VMRunning
		isDown := len(g.copiesOf()) == 0 || !host.alive()
		// The simulated probes are not part of the status, so it does not know that the front-end hangs.
		canKnow := w.serves(0) && w.cloud.isWatched(state, g) && !g.terminated
		bound := noticeBound
		if !host.alive() {
			bound = hostNoticeTime
		}
		if w.hasLasted(timerOf(&c.picture.vms, g.ID), isCounted && isDown && w.cloud.isDown(g) && canKnow, bound) {
			c.breaks("%s, and the status has counted it as running for %s: %s", w.cloud.standing(g), bound, s.Summary.Headline)
		}
	}
}

// checkProtectionIn checks that the summary is not green while a reading has found an unprotected VM. That VM also needs a card of
// its own, unless a lost machine or planned work may be the cause.
func (c *checks) checkProtectionIn(s status.Status, reading opennebula.ProtectionReport) {
	w, count := c.w, reading.Summary.VMs.Unprotected
	if _, isCurrent := opennebula.SumOfProtection(s); !isCurrent || count == 0 {
		return
	}
	isLost := func(h opennebula.HostProtection) bool { return h.Lost }
	isAway := func(n status.Node) bool { return n.State != string(core.NodeOnline) }
	hasPlannedWork := s.Maintenance != nil || w.plan() != ""
	hasOtherCause := hasPlannedWork || slices.ContainsFunc(reading.Hosts, isLost) || slices.ContainsFunc(s.Nodes, isAway)
	_, hasCard := s.Card(status.CardID(opennebula.KindUnprotected, service(0)))
	switch {
	case s.Summary.Urgency == status.UrgencyNone:
		c.breaks("%d VMs are not protected, and the status says: %s", count, s.Summary.ToDo)
	case !hasCard && !hasOtherCause:
		c.breaks("%d VMs are not protected, and no card of the status says so", count)
	}
}
