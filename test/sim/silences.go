package sim

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
)

// This file records when each machine was really silent, and derives from that how long the manual lets keepone wait for it.

// The waits in the table "Ordinary disturbances" of docs/explanation/fencing.md. They are not taken from the product.
const (
	ordinaryWait     = time.Minute
	networkFaultWait = 5 * time.Minute
	rebootWait       = 15 * time.Minute
	// silentTogether is the manual's 10 seconds, plus a heartbeat of each machine and one step of watchSilences.
	silentTogether = 13 * time.Second
	// firstHeartbeat is how long a daemon has to run until it has certainly heard a machine.
	firstHeartbeat = 5 * time.Second
)

// silence is a period in which some node that could lead has missed the heartbeats of a machine.
type silence struct {
	began, ended time.Duration // ended is 0 while it lasts
	isAnnounced  bool          // the machine was shutting down
}

// currentSilence returns nil if the machine is heard.
func (h *cloudHost) currentSilence() *silence {
	if len(h.silences) == 0 || h.silences[len(h.silences)-1].ended != 0 {
		return nil
	}
	return &h.silences[len(h.silences)-1]
}

// watchSilences is called every second.
func (c *cloud) watchSilences() {
	now := c.w.now
	majority := c.w.nodes
	if c.w.net.rough {
		majority = slices.DeleteFunc(slices.Clone(majority), func(n *node) bool { return !c.w.raft.majority(n) })
	}
	for _, h := range c.hosts {
		current := h.currentSilence()
		isHeard := c.isHeardBy(majority, h.n) && now-h.n.freeSince >= time.Second // a pause or a reboot may fit between two calls
		switch {
		case isHeard && current != nil:
			current.ended = now
		case !isHeard && current == nil:
			h.silences = append(h.silences, silence{began: now, isAnnounced: h.wasLeaving})
		}
		h.wasLeaving = h.n.leaving
		if !h.n.outside && !slices.Contains(majority, h.n) {
			h.lackedMajorityAt = now
		}
	}
	if c.countHeardVoters() <= len(c.w.raft.voters)/2 {
		c.quorumLackedAt = now
	}
}

func (c *cloud) countHeardVoters() int {
	heard := 0
	for _, n := range c.w.raft.voters {
		if c.hosts[n.id].currentSilence() == nil {
			heard++
		}
	}
	return heard
}

// isHeardBy reports whether all heartbeats of a machine arrive on time at some nodes.
func (c *cloud) isHeardBy(listeners []*node, n *node) bool {
	if n.outside {
		return !n.isLost()
	}
	net := c.w.net
	if !n.alive() || n.guard == nil || n.guard.hung || n.slow > 1 || !net.clear(n) || len(listeners) == 0 {
		return false
	}
	return !slices.ContainsFunc(listeners, func(m *node) bool { return !net.carries(n, m, 0) && !net.carries(n, m, 1) })
}

// longWaitEnds returns until when keepone may spare a silent machine, or 0 if the machine gets only guests_after.
func (c *cloud) longWaitEnds(h *cloudHost) time.Duration {
	own := h.currentSilence()
	if own == nil {
		return 0
	}
	var ends time.Duration
	if c.fellSilentWithAnother(h) || c.w.raft.leader.daemon.startedAt > own.began-firstHeartbeat {
		ends = own.began + networkFaultWait
	}
	// A leader whose own node was unreachable can't tell that from a loss of the quorum.
	if ofLeader := c.hosts[c.w.raft.leader.id].silences; len(ofLeader) > 0 {
		ends = max(ends, ofLeader[len(ofLeader)-1].ended+networkFaultWait)
	}
	// The same holds if it was heard all the time, and has heard too few nodes itself.
	if deafAt := c.hosts[c.w.raft.leader.id].lackedMajorityAt; deafAt != 0 {
		ends = max(ends, deafAt+networkFaultWait)
	}
	if c.quorumLackedAt != 0 {
		ends = max(ends, c.quorumLackedAt+networkFaultWait)
	}
	if h.n.failsToBoot && h.n.isInSelfTest {
		ends = max(ends, h.n.selfTestSince+bootPatience)
	}
	isDrained := c.w.raft.newest().Nodes[h.n.name].Standby || h.HasMark(onedtest.MarkDrained)
	if own.isAnnounced || isDrained || c.isDisabledByOperator(h) {
		ends = max(ends, own.began+rebootWait)
	}
	return ends
}

func (c *cloud) isDisabledByOperator(h *cloudHost) bool {
	isDisabled := h.State == oned.HostDisabled || h.State == oned.HostOffline
	return isDisabled && !h.HasMark(onedtest.MarkLost) && !h.HasMark(onedtest.MarkDrained)
}

// fellSilentWithAnother also counts a machine that is heard again.
func (c *cloud) fellSilentWithAnother(h *cloudHost) bool {
	return slices.ContainsFunc(c.hosts, func(other *cloudHost) bool {
		return other != h && slices.ContainsFunc(other.silences, h.currentSilence().beganWith)
	})
}

func (s silence) beganWith(other silence) bool {
	return (s.began - other.began).Abs() <= silentTogether
}

// looksLikeLostNetwork reports whether most standalone hosts fell silent together with one of them. keepone can't tell that from
// a failed switch, and powers none of them off. The status must still name their VMs.
func (c *cloud) looksLikeLostNetwork(h *cloudHost) bool {
	own := h.currentSilence()
	if own == nil || !h.n.outside {
		return false
	}
	silent, heard := 0, 0
	for _, n := range c.w.hosts {
		other := c.hosts[n.id].currentSilence()
		switch {
		case other == nil:
			heard++
		case other.beganWith(*own) && !c.isSeenOff(n):
			silent++
		}
	}
	return silent > max(heard, 1)
}
