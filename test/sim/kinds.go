package sim

import (
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

func daemonDown(w *World, n *node, a Act) func() {
	if a.Much == 0 { // it stays down, also if the node boots meanwhile
		return diskFull(w, n, a)
	}
	if n.daemon == nil {
		return w.noEffect()
	}
	n.endDaemon()
	return n.startIfUp
}

// startIfUp starts keeponed if the node has power.
func (n *node) startIfUp() {
	if n.power {
		n.w.on(n, 100*time.Millisecond, n.startDaemon)
	}
}

func daemonHangs(w *World, n *node, _ Act) func() {
	d := n.daemon
	if d == nil {
		return w.noEffect()
	}
	d.hung = true
	w.net.changed()
	return func() {
		d.goOn()
		w.net.changed()
	}
}

func guardForgets(w *World, n *node, _ Act) func() {
	if n.guard == nil {
		return w.noEffect()
	}
	n.wrong.leases = true
	n.killGuard()
	return func() { n.wrong.leases = false }
}

func reboot(w *World, n *node, a Act) func() {
	if !n.power {
		return w.noEffect()
	}
	n.cut()
	w.at(a.For/4, n.boot)
	return nil
}

func rebootStorm(w *World, n *node, a Act) func() {
	for i := range w.nodes {
		if x := w.nodes[(n.id+i)%len(w.nodes)]; i*100 <= a.Much*len(w.nodes) {
			w.at(w.between(0, 2*time.Second), x.cut)
			w.at(w.between(3*time.Second, 3*time.Second+a.For), x.boot)
		}
	}
	return nil
}

func pause(w *World, n *node, _ Act) func() {
	if !n.alive() {
		return w.noEffect()
	}
	n.pause()
	return n.resume
}

// suspend is a pause that is longer than any lease.
func suspend(w *World, n *node, a Act) func() {
	if !n.alive() {
		return w.noEffect()
	}
	n.pause()
	w.at(8*time.Second+a.For, n.resume)
	return nil
}

// stutter is a series of short pauses.
func stutter(w *World, n *node, a Act) func() {
	on := true
	var next func()
	next = func() {
		if !on {
			return
		}
		n.pause()
		w.at(w.between(10*time.Millisecond, time.Duration(a.Much)*40*time.Millisecond), n.resume)
		w.at(w.between(time.Second, 5*time.Second), next)
	}
	next()
	return func() { on = false; n.resume() }
}

func clockJump(_ *World, n *node, a Act) func() {
	n.wall += time.Duration(a.Much-50) * time.Hour
	if n.daemon != nil {
		n.daemon.wall = n.wall
	}
	return nil
}

func diskFull(_ *World, n *node, _ Act) func() {
	n.wrong.diskFull = true
	n.endDaemon()
	return func() { n.wrong.diskFull = false; n.startIfUp() }
}

// ofBMC returns a fault of a node's BMC.
func ofBMC(set func(*bmc, Act)) func(*World, *node, Act) func() {
	return func(w *World, n *node, a Act) func() {
		if w.shape.Devices == onlyOutlets {
			return w.noEffect()
		}
		set(n.bmc, a)
		return func() { n.bmc, n.deviceRepairedAt = newBMC(n), w.now }
	}
}

// ofNode returns a fault of the containers and volumes on a node.
func ofNode(set func(*wrongs, bool)) func(*World, *node, Act) func() {
	return func(w *World, n *node, _ Act) func() {
		set(&n.wrong, true)
		return func() { set(&n.wrong, false); n.guardFreeSince = w.now }
	}
}

// blocklistedBriefly is `ceph osd blocklist add` for the holder's client, by an administrator. The
// entry ends with the fault. Half of the keys may not remove it to add a longer one.
func blocklistedBriefly(w *World, n *node, a Act) func() {
	hit := false
	for _, h := range n.here {
		if cl := h.client; cl != nil && cl.alive && !w.ceph.banned(cl.address) {
			hit = true
			w.ceph.banFor(cl.address, a.For)
		}
	}
	if !hit {
		return w.noEffect()
	}
	w.ceph.keeps = a.Much%2 == 0
	return func() { w.ceph.keeps = false }
}

// stranger is a client outside the cluster. It takes the image's lock as soon as it is free, and
// keeps it.
func stranger(w *World, _ *node, a Act) func() {
	img := w.image(w.serviceOfAct(a))
	img.coveted = true
	var try func()
	try = func() {
		switch {
		case !img.coveted:
		case img.owner == "":
			img.owner = strangerAddr
			w.faults.seen["stranger"] = true
			w.say("a stranger has the lock of an image")
		default:
			w.at(w.between(0, 5*time.Millisecond), try)
		}
	}
	try()
	w.noEffect() // it may have to wait for the lock
	return img.free
}

// free ends the interest of a stranger in the image.
func (img *image) free() {
	if img.coveted = false; img.owner == strangerAddr {
		img.owner = ""
	}
}

// containerDies ends the containers that run on the node, or that of one service.
func containerDies(w *World, n *node, a Act) func() {
	ran := false
	for _, h := range n.here {
		if a.Service == "" || a.Service == h.name {
			ran = ran || h.running
			h.exit()
		}
	}
	return w.affect(ran, func() {})
}

// containerReboots reboots a container from inside.
func containerReboots(w *World, n *node, _ Act) func() {
	for _, h := range n.here {
		if h.executes() && !h.withoutInit && h.haltedTurn != h.turn && h.record.Init.PID != 0 {
			h.reboot()
			return nil
		}
	}
	return w.noEffect()
}

func mapperDies(w *World, n *node, _ Act) func() {
	mapped := false
	for _, h := range n.here {
		mapped = mapped || h.client != nil && h.client.alive
		h.client.vanish()
	}
	return w.affect(mapped, func() {})
}

// stoppedLocally is `keepone service stop --local`. It does not need keeponed or Ceph.
func stoppedLocally(w *World, n *node, a Act) func() {
	return n.stopLocally(n.holding(w.serviceOfAct(a)), stopOptions{reason: "stopped by an operator", operator: true, graceful: stopLimit})
}

// stopSuspended is the same command, suspended by Ctrl-Z or by a busy node. It continues later.
func stopSuspended(w *World, n *node, a Act) func() {
	o := stopOptions{reason: "stopped by an operator", operator: true, graceful: stopLimit, step: 1 + a.Much%3, suspend: 5*time.Second + 2*a.For}
	return n.stopLocally(n.holding(w.serviceOfAct(a)), o)
}

func (n *node) stopLocally(h *holding, o stopOptions) func() {
	return n.w.affect(h.hasRecord && n.alive(), func() {
		n.shells.run(func(p *process) {
			h.stop(p, h.record, o)
		})
	})
}

// ask returns an operator's request for the node or the service.
func ask(what core.RequestKind) func(*World, *node, Act) func() {
	return func(w *World, n *node, a Act) func() {
		c := core.AddRequest{RequestKind: what, Service: w.serviceOfAct(a)}
		switch what {
		case core.RequestDrain, core.RequestUndrain, core.RequestFence:
			c.Service, c.Node = "", n.name
		case core.RequestHostFence:
			c.Node, c.By = n.name, "front-end "+string(c.Service)
		case core.RequestFenceConfirm:
			if n.power && a.Much > 0 {
				return w.noEffect() // an operator who vouches for a node that is on breaks every guarantee
			}
			c.Service, c.Node = "", n.name
		case core.RequestMaintenance:
			c.Service, c.For = "", a.For+time.Second
			if a.Much == 0 {
				c.For = a.duration()
			}
		case core.RequestMaintenanceOff:
			c.Service = ""
		case core.RequestSwitchover:
			if a.Much == 0 && a.Where != "" {
				c.Node = n.name
			}
		case core.RequestFailover, core.RequestStart, core.RequestStop, core.RequestRestart:
		}
		w.ask(c)
		return nil
	}
}

// commit proposes a command at a node, as an operator's tool does.
func (w *World) commit(n *node, make func(core.State) core.Command) {
	d := n.daemon
	if d == nil || !n.alive() {
		w.noEffect()
		return
	}
	n.spawn(d, func(p *process) { d.propose(p, make(*d.state()), 3*time.Second) })
}

func configChange(w *World, n *node, a Act) func() {
	w.commit(n, func(s core.State) core.Command {
		spec := s.Spec
		spec.Timing.Lease = time.Duration(2000+30*a.Much) * time.Millisecond
		spec.Timing.Down = spec.Timing.Lease
		return core.Configure{Expect: s.Document.Version, Document: s.Document, Spec: spec}
	})
	return nil
}

// reconfigure applies a changed document at a node. The repair applies the original one.
func reconfigure(change func(w *World, spec *core.Spec, a Act)) func(*World, *node, Act) func() {
	return func(w *World, n *node, a Act) func() {
		w.configure(n, func(spec *core.Spec) { change(w, spec, a) })
		return func() { w.restoreDocument(w.raft.voters[0]) }
	}
}

// otherPolicy changes which proofs end a grant. A fence may be under way.
func otherPolicy(_ *World, spec *core.Spec, a Act) {
	spec.Fencing = policies[[]string{"default", "bmc-only", "storage", "both"}[a.Much%4]]
}

// fewerNodes makes a third of the nodes ineligible for every service.
func fewerNodes(w *World, spec *core.Spec, a Act) {
	for i := range spec.Services {
		spec.Services[i].Nodes = nil
		for _, n := range w.nodes {
			if (n.id+a.Much)%3 != 0 {
				spec.Services[i].Nodes = append(spec.Services[i].Nodes, n.name)
			}
		}
	}
}

// memberChange removes a node that does not lead. It may be a voter. The repair lets it join again
// with an empty disk.
func memberChange(w *World, _ *node, a Act) func() {
	n, l := w.nodes[a.Much%len(w.nodes)], w.raft.leader
	if n == l || l == nil || n.out {
		return w.noEffect()
	}
	w.commit(l, func(core.State) core.Command { return core.Leave{Node: n.name} })
	w.at(time.Second, func() {
		if _, member := w.raft.newest().Nodes[n.name]; !member {
			w.faults.seen["member-change"] = true
			n.out = true
			n.endDaemon()
		}
	})
	return w.noEffect() // it may be refused, because the node runs something
}

// rejoin lets a removed node join again. In a cluster of the newest level it uses an invitation, which
// names no node.
func (w *World) rejoin(n *node) {
	id := fmt.Sprintf("%s/%d", n.name, w.queue.seq)
	w.commit(w.raft.voters[0], func(s core.State) core.Command {
		if s.Level == core.Level {
			return core.IssueToken{ID: id, Hash: id, For: time.Hour, Invites: true}
		}
		return core.IssueToken{ID: id, Hash: id, Node: n.name, For: time.Hour}
	})
	w.at(3*time.Second, func() {
		w.commit(w.raft.voters[0], func(s core.State) core.Command {
			return core.Join{Node: n.name, Incarnation: id, TokenID: id, TokenHash: id, Level: s.Level}
		})
	})
}

func leaderChange(w *World, _ *node, a Act) func() {
	l, to := w.raft.leader, w.raft.voters[a.Much%len(w.raft.voters)]
	return w.affect(l != nil && l != to && l.daemon != nil && l.daemon.leads, func() { w.raft.transfer(l, to) })
}

// imageAhead is a restore of the cluster from a backup: the image has seen grants that the State
// does not know.
func imageAhead(w *World, _ *node, a Act) func() {
	i := serviceNumber(string(w.serviceOfAct(a)))
	w.ask(core.AddRequest{RequestKind: core.RequestStop, Service: service(i)})
	w.at(a.For, func() {
		if w.raft.newest().Services[service(i)].Grant == nil && w.ceph.images[i].owner == "" {
			w.ceph.images[i].epoch += 1 + core.Epoch(a.Much)
		}
		w.ask(core.AddRequest{RequestKind: core.RequestStart, Service: service(i)})
	})
	return nil
}

// upgrade restarts keeponed and keepone-guard on one node after the other.
func upgrade(w *World, _ *node, a Act) func() {
	for i, n := range w.nodes {
		w.at(time.Duration(i*a.Much)*20*time.Millisecond, func() {
			if n.power && n.daemon != nil {
				n.restartDaemon(w.between(200*time.Millisecond, 2*time.Second))
				n.restartGuard()
			}
		})
	}
	return nil
}
