package sim

import (
	"context"
	"net/netip"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// serviceNetwork is the network of the services' clients. No message of keepone uses it.
type serviceNetwork struct {
	unplugged  map[*node]bool // the node's cable is unplugged
	wrongVLAN  map[*node]bool // the node has a carrier, but its port is in another network
	routerDown bool
}

const serviceBridge = "br0"

// router is the services' gateway.
var router = netip.AddrFrom4([4]byte{203, 0, 113, 1})

func serviceAddr(i int) netip.Addr { return netip.AddrFrom4([4]byte{203, 0, 113, byte(10 + i)}) }

// uplinkCommands are faults of the services' network.
var uplinkCommands = []command{
	{name: "unplug", begin: func(w *World, n *node, _ Act) func() {
		w.clients.unplugged[n] = true
		return func() { delete(w.clients.unplugged, n) }
	}},
	{name: "wrong-vlan", begin: func(w *World, n *node, _ Act) func() {
		w.clients.unplugged[n] = true
		w.clients.wrongVLAN[n] = true
		return func() {
			delete(w.clients.unplugged, n)
			delete(w.clients.wrongVLAN, n)
		}
	}},
	{name: "unplug-flap", begin: unplugFlap},
	{name: "router-down", begin: func(w *World, _ *node, _ Act) func() {
		w.clients.routerDown = true
		return func() { w.clients.routerDown = false }
	}},
}

// unplugFlap connects the node for 6 s of every 20 s.
func unplugFlap(w *World, n *node, _ Act) func() {
	const off, on = 14 * time.Second, 6 * time.Second
	flaps := true
	var pull func()
	pull = func() {
		if !flaps {
			return
		}
		w.clients.unplugged[n] = true
		w.at(off, func() { delete(w.clients.unplugged, n) })
		w.at(off+on, pull)
	}
	pull()
	return func() { flaps = false; delete(w.clients.unplugged, n) }
}

// clientNetwork implements doctor.Network for a node.
type clientNetwork struct{ n *node }

// CarrierProblem implements doctor.Network.
func (c clientNetwork) CarrierProblem(string) (string, error) {
	if clients := c.n.w.clients; clients.unplugged[c.n] && !clients.wrongVLAN[c.n] {
		return "eno1 has no carrier", nil
	}
	return "", nil
}

// DropProblem implements doctor.Network.
func (clientNetwork) DropProblem(context.Context, string, netip.Addr) (string, error) { return "", nil }

// Reaches implements doctor.Network. Addresses of services answer where their containers run.
func (c clientNetwork) Reaches(_ context.Context, _ string, addr netip.Addr) (bool, error) {
	w := c.n.w
	if addr == router { // the other VLAN has a router with the same address
		return !w.clients.routerDown, nil
	}
	if w.clients.wrongVLAN[c.n] {
		return false, nil
	}
	for _, n := range w.nodes {
		for i, h := range n.here {
			if addr == serviceAddr(i) && h.executes() && n.alive() && !w.clients.unplugged[n] {
				return true, nil
			}
		}
	}
	return false, nil
}

// serviceNetworkSpec is the network of a service in the cluster document.
func serviceNetworkSpec(i int) core.NetworkSpec {
	return core.NetworkSpec{Bridge: serviceBridge, Gateway: router, Addresses: []netip.Prefix{netip.PrefixFrom(serviceAddr(i), 24)}}
}

func (c clientNetwork) ReachesAt(ctx context.Context, bridge string, addr netip.Addr, _ string) (bool, error) {
	return c.Reaches(ctx, bridge, addr)
}
