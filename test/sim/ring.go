package sim

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker/setup"
)

// ring is Corosync on every node. It has its own timing, and links of its own if the script says
// so.
type ring struct {
	w      *World
	blocks map[[2]int]bool // no message of Corosync passes between them
	lost   time.Duration   // token and consensus: after this time a silent member is lost

	demanded map[*node]int // fences that administrators wait for
}

func newRing(w *World, spec core.Spec) *ring {
	c := setup.New(spec, setup.Options{}).Corosync
	return &ring{w: w, blocks: map[[2]int]bool{}, lost: c.Token + c.Consensus, demanded: map[*node]int{}}
}

// hears reports whether Corosync on two nodes can exchange messages.
func (r *ring) hears(a, b *node) bool {
	if a == b {
		return a.alive()
	}
	if !a.alive() || !b.alive() || a.view == nil || b.view == nil || r.blocks[[2]int{a.id, b.id}] || r.blocks[[2]int{b.id, a.id}] {
		return false
	}
	if r.w.shape.OwnRing || !r.w.net.rough {
		return true
	}
	for link := range links {
		if r.w.net.lies(a, b, link) && r.w.net.lies(b, a, link) {
			return true
		}
	}
	return false
}

// changed is called when connections may have changed. New members join soon. Lost ones leave after
// token and consensus.
func (r *ring) changed() {
	r.w.at(r.w.between(200*time.Millisecond, time.Second), func() { r.form(true) })
	r.w.at(r.lost+r.w.between(0, 200*time.Millisecond), func() { r.form(false) })
}

// form updates the membership of each node. With gains it only adds members.
func (r *ring) form(gains bool) {
	formed := map[*node]bool{}
	for _, n := range r.w.nodes {
		if n.view == nil || !n.alive() || formed[n] {
			continue
		}
		members := r.around(n, formed)
		news := false
		for _, m := range members {
			formed[m] = true
			lost := slices.ContainsFunc(m.view, func(x *node) bool { return !slices.Contains(members, x) })
			if gains && lost || slices.Equal(m.view, members) {
				continue
			}
			m.view, news = members, true
		}
		for _, m := range members {
			if news {
				m.membership() // also for a node that was paused meanwhile
			}
		}
	}
}

// around returns a node's membership: all nodes that hear each other. The lowest come first, as in
// the totem protocol.
func (r *ring) around(n *node, taken map[*node]bool) []*node {
	members := []*node{n}
	for _, m := range r.w.nodes {
		if m == n || m.view == nil || taken[m] {
			continue
		}
		if !slices.ContainsFunc(members, func(x *node) bool { return !r.hears(x, m) }) {
			members = append(members, m)
		}
	}
	slices.SortFunc(members, func(a, b *node) int { return a.id - b.id })
	return members
}

// quorate reports whether this node's Corosync has quorum.
func (n *node) quorate() bool { return len(n.view) > len(n.w.nodes)/2 }

// block stops Corosync's messages between the pairs of nodes that pick returns, until it is
// repaired.
func (r *ring) block(pick func(a, b *node) bool) func() {
	set := func(on bool) {
		for _, a := range r.w.nodes {
			for _, b := range r.w.nodes {
				if a != b && pick(a, b) {
					r.blocks[[2]int{a.id, b.id}] = on
				}
			}
		}
		r.changed()
	}
	set(true)
	return func() { set(false) }
}

// repair repairs Corosync's messages.
func (r *ring) repair() {
	clear(r.blocks)
	r.changed()
}
