package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
)

// KVM hosts that do not run keepone have a BMC, and nothing else that keepone can reach. Service one is
// the front-end of an OpenNebula that monitors them.

// hostSpecs are the hosts of a shape in the cluster document.
func hostSpecs(shape Shape) (all []core.HostSpec) {
	for i := range shape.Hosts {
		all = append(all, core.HostSpec{
			Name: core.NodeName(fmt.Sprintf("h%d", i+1)), BMC: deviceSpec(shape, shape.Nodes+i, fmt.Sprintf("bmc-h%d", i+1)),
		})
	}
	return all
}

// addHosts adds the machines of the hosts.
func (w *World) addHosts(spec core.Spec) {
	for i, h := range spec.Hosts {
		n := newNode(w, len(spec.Nodes)+i, core.NodeSpec{Name: h.Name})
		n.outside = true
		w.hosts = append(w.hosts, n)
		w.names[h.Name] = n
	}
}

// machines are the nodes and the hosts.
func (w *World) machines() []*node { return slices.Concat(w.nodes, w.hosts) }

// frontEndLogin is the probe with which keepone logs in to OpenNebula.
func frontEndLogin() core.ProbeSpec {
	return core.ProbeSpec{Kind: "opennebula", User: "oneadmin", Password: "x", Interval: 2 * time.Second, Timeout: time.Second, Failures: 3}
}

// repeatedAnswer is how long after the reading of a BMC the front-end may still learn its result: keepone repeats an
// answer for 5 s. A host that was switched on meanwhile can't run a VM yet, because that takes sshdDelay.
const repeatedAnswer = 6 * time.Second

// askHostFence is OpenNebula's hook for a host whose monitoring has failed. The host may be well.
func askHostFence(w *World, n *node, a Act) func() {
	if !n.outside {
		return ask(core.RequestHostFence)(w, n, a)
	}
	g := w.raft.newest().Services[service(0)].Grant
	if g == nil {
		return w.noEffect()
	}
	d := w.names[g.Node].daemon
	if d == nil || !d.ready || !d.n.alive() || !d.n.here[0].running {
		return w.noEffect()
	}
	life, lost := n.life, n.isLost()
	n.inError = true
	d.run(func(p *process) {
		answer, err := d.frontEnd.Fencer.FenceHost(p.ctx(p.within(0)), service(0), string(n.name), func(string) {})
		if w.say("fence of %s for the front-end: %+v %v", n.name, answer, err); err != nil {
			w.note(eventRefused, "%v", err)
		}
		isOn := n.power && n.life == life && w.now-n.bootedAt > repeatedAnswer
		switch {
		case err == nil && answer.State == core.RequestDone && isOn && !n.belied:
			w.checks.breaks("I3: the front-end learns that %s is fenced, and it is on", n.name)
		case !lost && rpc.CodeOf(err) != rpc.CodeRefused:
			w.say("%s was well when its monitoring failed", n.name)
		}
	})
	return func() { n.inError = false }
}

// isLost reports whether nothing can run on the host, or nobody can reach it.
func (n *node) isLost() bool { return !n.alive() || n.w.clients.unplugged[n] }

// spares checks that a host that runs its virtual machines is not powered off.
func (c *checks) spares(n *node) {
	c.doesNoHarm("%s is powered off", n.name)
	if n.outside && !n.isLost() && c.w.now-n.freeSince > time.Minute {
		c.breaks("%s runs its virtual machines, and is powered off for the front-end", n.name)
	}
}

// frontEnds reaches the OpenNebula that runs on a node.
func (d *daemon) frontEnds() access.FrontEnds {
	return access.FrontEnds{
		Client: func(core.ServiceSpec, core.ProbeSpec) (*oned.Client, error) {
			return oned.New(oned.Options{Host: serviceAddr(0), User: "oneadmin", Password: "x", Dial: d.dialOned}), nil
		},
		Run: d.runInFrontEnd,
	}
}
