package sim

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// pacemakerCommands are faults of Pacemaker and Corosync, and commands of their operators.
var pacemakerCommands = []command{
	{name: "corosync-partition", begin: func(w *World, n *node, a Act) func() { return w.ring.block(split(w, n, a.Much)) }},
	{name: "corosync-isolated", begin: func(w *World, n *node, _ Act) func() {
		return w.ring.block(func(x, y *node) bool { return x == n || y == n })
	}},
	{name: "raft-partition", begin: func(w *World, n *node, a Act) func() { return cutOurs(w, split(w, n, a.Much)) }},
	{name: "other-majorities", begin: func(w *World, n *node, a Act) func() {
		ring := w.ring.block(split(w, n, 45))
		ours := cutOurs(w, split(w, w.nodes[(n.id+1+a.Much%(len(w.nodes)-1))%len(w.nodes)], 45))
		return func() { ring(); ours() }
	}},
	{name: "pacemaker-killed", begin: func(w *World, n *node, a Act) func() {
		if n.pcmk == nil {
			return w.noEffect()
		}
		n.endPacemaker()
		w.on(n, w.between(300*time.Millisecond, time.Second+a.For/4), n.startPacemaker)
		return nil
	}},
	{name: "controld-killed", begin: func(w *World, n *node, _ Act) func() {
		c := n.pcmk
		if c == nil {
			return w.noEffect()
		}
		c.stepDown()
		c.away = true
		n.tellPartners()
		w.on(n, w.between(100*time.Millisecond, time.Second), func() {
			c.away = false
			n.membership()
			n.tellPartners()
		})
		return nil
	}},
	{name: "attrd-late", begin: ofWrongs(func(f *wrongs, a Act) { f.attrdLate = time.Duration(a.Much) * 100 * time.Millisecond }, func(f *wrongs) { f.attrdLate = 0 })},
	{name: "attrd-lost", begin: ofWrongs(func(f *wrongs, a Act) { f.attrdLost = float64(a.Much) / 100 }, func(f *wrongs) { f.attrdLost = 0 })},
	{name: "attrd-stale", begin: attrdStale},
	{name: "agents-killed", begin: func(w *World, n *node, _ Act) func() {
		acting := slices.ContainsFunc(n.acting, func(p *process) bool { return !p.gone })
		for _, p := range n.acting {
			p.kill()
		}
		return w.affect(acting, n.agents.stir)
	}},
	{name: "agents-hang", begin: ofWrongs(func(f *wrongs, _ Act) { f.agents = true }, func(f *wrongs) { f.agents = false })},
	{name: "fence-twice", begin: fenceTwice},
	{name: "op-standby", begin: configured(func(c *conf, n *node, _ core.ServiceName) { c.standby[n.name] = true }, func(c *conf, n *node, _ core.ServiceName) { delete(c.standby, n.name) })},
	{name: "op-move", begin: configured(func(c *conf, n *node, s core.ServiceName) { c.moves[s] = n.name }, func(c *conf, _ *node, s core.ServiceName) { delete(c.moves, s) })},
	{name: "op-unmanage", begin: configured(func(c *conf, _ *node, s core.ServiceName) { c.unmanaged[s] = true }, func(c *conf, _ *node, s core.ServiceName) { delete(c.unmanaged, s) })},
	{name: "op-maintenance-mode", begin: configured(func(c *conf, _ *node, _ core.ServiceName) { c.maintenance = true }, func(c *conf, _ *node, _ core.ServiceName) { c.maintenance = false })},
	{name: "op-stop-container", begin: configured(func(c *conf, _ *node, s core.ServiceName) { c.disable(containerOf(s)) }, func(c *conf, _ *node, s core.ServiceName) { delete(c.stopped, containerOf(s)) })},
	{name: "op-cleanup", begin: cleanup},
	{name: "controller-stopped", begin: configured(func(c *conf, _ *node, _ core.ServiceName) { c.stopped[controllerID] = true }, func(c *conf, _ *node, _ core.ServiceName) { delete(c.stopped, controllerID) })},
	{name: "cluster-stop", begin: clusterStop},
}

// pacemakerLosing are commands that usually cost a service its holder, or Pacemaker its DC.
var pacemakerLosing = []string{"corosync-isolated", "corosync-partition", "other-majorities", "pacemaker-killed", "raft-partition", "op-standby", "power-cut", "power-cut", "pause"}

// drawn are the commands that a seed may draw for any cluster.
var drawn = slices.Concat(commands, diskCommands)

func init() {
	commands = slices.Concat(drawn, poolCommands, bootCommands, predictionCommands, pacemakerCommands, watchdogCommands, scriptCommands, uplinkCommands, planCommands, rollCommands, vmCommands, storageFenceCommands, outletCommands, pathCommands, ordinaryCommands)
}

// split returns a partition that has so many percent of the nodes on n's side.
func split(w *World, n *node, percent int) func(a, b *node) bool {
	side := func(x *node) bool { return (x.id-n.id+len(w.nodes))%len(w.nodes) <= percent*len(w.nodes)/100 }
	return func(a, b *node) bool { return side(a) != side(b) }
}

// cutOurs stops messages of keeponed and keepone-guard, and no others.
func cutOurs(w *World, pick func(a, b *node) bool) func() {
	w.net.rough = true
	set := func(on bool) {
		for _, a := range w.nodes {
			for _, b := range w.nodes {
				if a != b && pick(a, b) {
					w.net.ours[[2]int{a.id, b.id}] = on
				}
			}
		}
		w.net.changed()
	}
	set(true)
	return func() { set(false) }
}

func ofWrongs(set func(*wrongs, Act), undo func(*wrongs)) func(*World, *node, Act) func() {
	return func(_ *World, n *node, a Act) func() {
		set(&n.wrong, a)
		return func() { undo(&n.wrong) }
	}
}

// configured returns a change of Pacemaker's configuration. An operator makes it at some node, and
// takes it back.
func configured(set, undo func(*conf, *node, core.ServiceName)) func(*World, *node, Act) func() {
	return func(w *World, n *node, a Act) func() {
		s := service(a.Much % w.shape.Services)
		at := w.nodes[a.Much%len(w.nodes)]
		at.configure(func(c *conf) { set(c, n, s) })
		return func() {
			for _, m := range w.nodes {
				m.configure(func(c *conf) { undo(c, n, s) })
			}
		}
	}
}

// attrdStale gives all other nodes an older value of a node's attributes, until the node sends them
// again.
func attrdStale(w *World, n *node, a Act) func() {
	for _, m := range w.nodes {
		if m == n || m.pcmk == nil {
			continue
		}
		for name, v := range m.pcmk.attrs[n.name] {
			m.pcmk.attrs[n.name][name] = attribute{value: []string{"0", "90", "1000"}[a.Much%3], seq: v.seq - 1}
		}
		m.pcmk.poke()
	}
	return func() { n.sayAttributes() }
}

// fenceTwice lets two administrators fence a node at the same time.
func fenceTwice(w *World, n *node, a Act) func() {
	for i := range 2 {
		by := w.nodes[(n.id+1+i+a.Much)%len(w.nodes)]
		if by == n || by.pcmk == nil {
			continue
		}
		by.shoot(n, true, func(fenced bool) {
			if fenced {
				by.gone(n)
			}
		})
	}
	return nil
}

// cleanup is `pcs resource refresh`: Pacemaker forgets the state of all resources, and probes them.
// A node that is being stopped does not wait for the probes: crm_simulate 2.1.5 shows its
// do_shutdown without an input.
func cleanup(_ *World, n *node, _ Act) func() {
	for _, m := range n.partners() {
		if m.pcmk != nil {
			m.pcmk.history = map[string]place{}
			m.membership()
		}
	}
	return nil
}

// clusterStop is `pcs cluster stop` on a node. The repair starts it again.
func clusterStop(w *World, n *node, _ Act) func() {
	c := n.pcmk
	if c == nil {
		return w.noEffect()
	}
	n.stays = true
	n.configure(func(f *conf) { f.standby[n.name] = true })
	n.agents.run(func(p *process) {
		p.await(2*time.Minute, func() bool { return c.idle() })
		if c.idle() {
			w.on(n, 0, n.leave)
		}
	})
	return func() {
		n.stays = false
		w.on(n, max(time.Second, n.bootedAt+pacemakerBoot-w.now), n.startPacemaker) // the node may have booted just now
		for _, m := range w.nodes {
			m.configure(func(f *conf) { delete(f.standby, n.name) })
		}
	}
}
