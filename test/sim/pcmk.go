package sim

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf"
)

const (
	recheck    = time.Minute // cluster-recheck-interval
	fenceAgain = 3 * time.Second
)

// pacemakerd is one run of Pacemaker on a node.
type pacemakerd struct {
	n       *node
	brain   program // its work as DC, which ends with an election
	started boottime.Time
	leads   bool
	dc      *node // that it follows; nil: none yet
	away    bool  // its controller has crashed and is not back yet
	poked   bool
	joined  bool // the DC knows the history of every member
	votes   int  // pending elections: the DC orders nothing before them
	members map[core.NodeName]*member
	history map[string]place               // of this node's own operations
	turns   map[string]int                 // by resource, number of its newest monitors
	locked  map[string]bool                // resources with a running operation
	pending map[string]bool                // those whose operation is an action of a transition, and not a recurring monitor
	attrs   map[core.NodeName]attributeSet // known to this node's attrd
	held    time.Duration                  // no fence starts before this time
	busy    int                            // running actions

	shutsDown bool  // with its node
	dueCIB    *conf // the last change that was sent to this node, which may not have arrived
}

// attributeSet are the attributes of one node, each with the number of its change.
type attributeSet map[string]attribute

func (s attributeSet) value(name string) string {
	if a := s[name]; !a.gone {
		return a.value
	}
	return ""
}

type attribute struct {
	value string
	seq   uint64
	gone  bool
}

func (a attribute) known() bool { return a.seq > 0 }

// startPacemaker starts corosync and Pacemaker.
func (n *node) startPacemaker() {
	if n.w.ring == nil || n.pcmk != nil || !n.power || n.stays || n.leaving {
		return
	}
	n.pcmk = &pacemakerd{
		n: n, members: map[core.NodeName]*member{}, history: map[string]place{}, locked: map[string]bool{}, turns: map[string]int{},
		attrs: map[core.NodeName]attributeSet{n.name: {}}, pending: map[string]bool{},
	}
	n.pcmk.brain.n = n
	n.pcmk.started = n.read()
	for _, m := range n.w.nodes {
		n.pcmk.members[m.name] = &member{expected: true}
	}
	if n.cib == nil {
		n.cib = newConf()
	}
	if n.view == nil {
		n.view = []*node{n}
	}
	for _, m := range n.peers() { // if corosync has kept running, no change of its members makes the others send their attributes
		n.pcmk.attrs[m.name] = maps.Clone(m.pcmk.attrs[m.name])
	}
	n.w.ring.changed()
	n.membership()
}

// endPacemaker ends Pacemaker's processes. Services and corosync continue.
func (n *node) endPacemaker() {
	if n.pcmk == nil {
		return
	}
	n.pcmk.brain.end()
	n.agents.end()
	n.pcmk = nil
	n.tellPartners()
}

// tellPartners tells the other nodes that Pacemaker has ended or started here, as corosync does.
func (n *node) tellPartners() {
	for _, m := range n.view {
		if m != n && m.pcmk != nil && n.alive() && slices.Contains(m.view, n) {
			m.membership()
		}
	}
}

// leave stops Pacemaker and corosync. The other nodes do not fence this one.
func (n *node) leave() {
	if n.pcmk == nil || !n.stays {
		return // it was ordered to start again meanwhile
	}
	n.depart()
}

// stopPacemaker is the first part of a node's shutdown. Pacemaker stops the resources that it manages, and leaves.
func (n *node) stopPacemaker(p *process) {
	const stopTimeout = 30 * time.Minute // of pacemaker.service
	c := n.pcmk
	if c == nil {
		return
	}
	c.shutsDown = true
	for _, m := range n.peers() {
		m.pcmk.poke()
	}
	for until := n.w.now + stopTimeout; n.pcmk == c && n.w.now < until; p.sleep(200 * time.Millisecond) {
		if c.idle() || n.cib.maintenance {
			n.depart()
			return
		}
	}
}

func (n *node) depart() {
	n.w.say("Pacemaker and corosync are stopped on %s", n.name)
	was := n.view
	n.gone(n)
	n.endPacemaker()
	n.view = nil
	for _, m := range was {
		if m != n && m.view != nil && slices.Contains(m.view, n) {
			m.view = slices.DeleteFunc(slices.Clone(m.view), func(x *node) bool { return x == n })
			m.membership()
		}
	}
}

// gone makes all nodes of this partition count a node as gone.
func (n *node) gone(target *node) {
	for _, m := range n.peers() {
		m.pcmk.members[target.name] = &member{at: map[string]place{}}
		m.pcmk.poke()
	}
}

// isUnclean reports whether a node has to be fenced, as far as this one knows.
func (c *pacemakerd) isUnclean(n *node) bool {
	m := c.members[n.name]
	return m.dirty || (m.expected && !slices.Contains(c.n.partners(), n))
}

// idle reports whether nothing runs here.
func (c *pacemakerd) idle() bool {
	for _, p := range c.history {
		if p.role > stopped {
			return false
		}
	}
	return true
}

func (c *pacemakerd) poke() {
	c.poked = true
	c.brain.stir()
}

// membership handles a change of corosync's members, or of their Pacemakers.
func (n *node) membership() {
	c := n.pcmk
	if c == nil {
		return
	}
	for name := range c.attrs {
		if m := n.w.names[name]; m != n && (!slices.Contains(n.view, m) || m.pcmk == nil) {
			delete(c.attrs, name) // attrd forgets nodes that left
		}
	}
	n.sayAttributes()
	c.joined = false
	c.votes++
	n.w.on(n, n.w.between(100*time.Millisecond, 600*time.Millisecond), func() {
		if c.votes--; n.pcmk == c {
			c.elect()
		}
	})
	c.poke()
}

// sayAttributes sends this node's attributes to the others again.
func (n *node) sayAttributes() {
	if n.pcmk == nil {
		return
	}
	set := n.pcmk.attrs[n.name]
	for _, m := range n.peers() {
		for _, name := range slices.Sorted(maps.Keys(set)) {
			n.w.on(m, n.w.between(time.Millisecond, 50*time.Millisecond), func() { m.told(n, name, set[name]) })
		}
	}
}

// elect makes a node the DC: one that is DC already, or else the first of the partition.
func (c *pacemakerd) elect() {
	n := c.n
	if c.dc != nil && !c.dc.alive() && slices.Contains(n.partners(), c.dc) {
		return // corosync has not noticed yet that the DC is gone
	}
	dc := n
	for _, m := range n.peers() {
		if better := m.id < dc.id; m.pcmk.leads == dc.pcmk.leads && better || m.pcmk.leads && !dc.pcmk.leads {
			dc = m
		}
	}
	c.dc = dc
	switch {
	case dc == n && !c.leads:
		c.leads, c.joined = true, false
		n.w.say("%s is the DC", n.name)
		c.brain.run(c.lead)
	case dc != n && c.leads:
		c.stepDown()
	}
	if dc != n {
		dc.pcmk.joined = false
		dc.pcmk.poke()
	}
}

// isMistakenForDC reports whether another node follows this one, whose Pacemaker is not the DC. The others postpone their
// election while their DC is paused, even if its Pacemaker had exited just before.
func (n *node) isMistakenForDC() bool {
	if n.pcmk != nil && n.pcmk.leads {
		return false
	}
	return slices.ContainsFunc(n.view, func(m *node) bool { return m != n && m.pcmk != nil && m.pcmk.dc == n })
}

// wakes handles the end of a pause that corosync did not notice. If there are two DCs, they elect
// one.
func (c *pacemakerd) wakes() {
	peers := c.n.peers()
	if c.leads && slices.ContainsFunc(peers, func(m *node) bool { return m != c.n && m.pcmk.leads }) {
		for _, m := range peers {
			m.pcmk.elect()
		}
	}
}

func (c *pacemakerd) stepDown() {
	c.leads, c.busy = false, 0
	c.brain.end()
}

// join collects the newest configuration and the history of every member.
func (c *pacemakerd) join() {
	c.joined = true
	for _, m := range c.n.peers() {
		if m.cib.version > c.n.cib.version {
			c.n.adopt(m.cib)
		}
	}
	for _, m := range c.n.peers() {
		m.adopt(c.n.cib)
		c.members[m.name] = &member{expected: true, at: maps.Clone(m.pcmk.history), dirty: c.members[m.name].dirty && c.members[m.name].expected}
	}
}

// share gives the DC's knowledge to every member, as the CIB does. The next DC starts with it.
func (c *pacemakerd) share() {
	for _, m := range c.n.peers() {
		if m != c.n {
			m.pcmk.members = maps.Clone(c.members)
		}
	}
}

// lead is the loop of the DC: it schedules actions, carries them out, and schedules again.
func (c *pacemakerd) lead(p *process) {
	p.sleep(p.w.between(500*time.Millisecond, 2*time.Second))
	for {
		if !c.joined {
			p.sleep(p.w.between(50*time.Millisecond, 300*time.Millisecond))
			if c.votes > 0 {
				continue
			}
			c.join()
		}
		c.poked = false
		acts := c.schedule()
		if len(acts) == 0 {
			p.await(recheck, func() bool { return c.poked })
			p.sleep(p.w.between(10*time.Millisecond, 60*time.Millisecond))
			continue
		}
		c.carryOut(p, acts)
		c.share()
		p.sleep(p.w.between(10*time.Millisecond, 60*time.Millisecond))
	}
}

// attributeValues returns the attributes of each node, as this node's attrd knows them.
func (c *pacemakerd) attributeValues() map[core.NodeName]map[string]string {
	attrs := map[core.NodeName]map[string]string{}
	for name, set := range c.attrs {
		attrs[name] = map[string]string{}
		for key := range set {
			attrs[name][key] = set.value(key)
		}
	}
	return attrs
}

func (c *pacemakerd) schedule() []action {
	for _, n := range c.n.w.nodes {
		if c.members[n.name].at == nil {
			c.members[n.name] = &member{expected: c.members[n.name].expected, dirty: c.members[n.name].dirty, at: map[string]place{}}
		}
	}
	s := scheduler{w: c.n.w, conf: c.n.cib, here: c.n.partners(), quorate: c.n.quorate(), members: c.members, attrs: c.attributeValues()}
	acts := s.next()
	return slices.DeleteFunc(acts, func(a action) bool { return a.verb == "" && (c.n.w.now < c.held || len(s.here) < 2 && a.node == c.n) })
}

// carryOut runs all actions in parallel, and waits until each has ended or its node is lost. No new
// action begins meanwhile.
func (c *pacemakerd) carryOut(p *process, acts []action) {
	left := len(acts)
	done := func() { left--; c.brain.stir() }
	c.busy = left
	for _, a := range acts {
		if a.verb == "" {
			c.fence(p, a.node, done)
			continue
		}
		m := a.node.pcmk
		ended := false
		c.n.w.on(a.node, c.n.w.between(time.Millisecond, 20*time.Millisecond), func() {
			if m == nil || a.node.pcmk != m { // Pacemaker has ended there since
				return
			}
			m.execute(a, func(code ocf.Code) {
				if !ended {
					ended = true
					c.result(a, code)
					done()
				}
			})
		})
		c.brain.run(func(q *process) { // a lost node does not answer
			for !ended {
				q.await(opTimeout(a)+20*time.Second, func() bool { return ended || a.node.pcmk != m || !slices.Contains(c.n.view, a.node) })
				if !ended {
					ended = true
					done()
				}
			}
		})
	}
	p.await(forever, func() bool { return left == 0 })
	c.busy = 0
}

// result adds the result of an operation to the DC's knowledge. A former DC must not share what it once knew.
func (c *pacemakerd) result(a action, code ocf.Code) {
	if c.n.pcmk != c || !c.leads {
		return
	}
	m := c.members[a.node.name]
	is := &member{expected: m.expected, dirty: m.dirty, at: maps.Clone(m.at)}
	if is.at == nil {
		is.at = map[string]place{}
	}
	if a.node.pcmk == nil {
		return
	}
	is.at[a.resource] = a.node.pcmk.history[a.resource]
	if a.verb == ocf.Stop && code != ocf.Success && !ignored(a) {
		is.dirty = true
	}
	c.members[a.node.name] = is
	c.share()
	c.poke()
}

// ignored reports whether the setup has on-fail=ignore for the operation.
func ignored(a action) bool {
	return a.resource == controllerID || a.verb == ocf.Stop && strings.HasPrefix(a.resource, "fs-")
}

// record stores a result on its node, and sends it to the DC.
func (c *pacemakerd) record(a action, probe bool, code ocf.Code) {
	was := c.history[a.resource]
	is := was.learn(a.verb, probe, code, c.n.w.now)
	if !probe && ignored(a) && (a.resource == controllerID || code != ocf.Success) {
		is = place{role: started, last: c.n.w.now}
		if a.verb == ocf.Stop {
			is.role = stopped
		}
	}
	c.history[a.resource] = is
	if is.role == was.role && is.failed == was.failed {
		return
	}
	deliver := func(m *node) {
		if c.n.pcmk == c && m.pcmk != nil && slices.Contains(m.view, c.n) {
			m.pcmk.result(action{node: c.n, resource: a.resource, verb: ocf.Monitor}, ocf.Success)
		}
	}
	for _, m := range c.n.partners() {
		switch {
		case m.alive():
			deliver(m)
		case m.paused: // corosync loses no message to a member
			c.n.w.on(m, 0, func() { deliver(m) })
		}
	}
}

// told receives the change of an attribute.
func (n *node) told(of *node, name string, a attribute) {
	c := n.pcmk
	if c == nil || of.pcmk == nil || !slices.Contains(n.view, of) {
		return
	}
	if c.attrs[of.name] == nil {
		c.attrs[of.name] = attributeSet{}
	}
	if was := c.attrs[of.name][name]; was.seq < a.seq || !was.known() {
		c.attrs[of.name][name] = a
		if c.leads {
			n.w.say("%s, the DC, learns that %s of %s is %q", n.name, name, of.name, a.value)
		}
		if c.leads && (was.value != a.value || was.gone != a.gone) {
			c.poke()
		}
	}
}
