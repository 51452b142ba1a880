package netif

import "testing"

// TestCarrierProblem: the ports to containers and virtual machines say nothing about the network
// outside. The reason names the device whose cable may be unplugged.
func TestCarrierProblem(t *testing.T) {
	bridge := link{name: "br0", kind: "bridge", index: 1, up: true, carrier: true}
	vm := link{name: "one-7-0", kind: "tuntap", index: 2, master: 1, up: true, carrier: true}
	own := link{name: "ko-one", kind: "veth", index: 3, master: 1, up: true, carrier: true}
	nic := link{name: "eno1", kind: "device", index: 4, master: 1, up: true}
	below := func(l link) link { l.master = 0; return l }
	with := func(l link) link { l.carrier = true; return l }
	vlan := link{name: "eno1.20", kind: "vlan", index: 5, master: 1, parent: 4, up: true}
	bond := link{name: "bond0", kind: "bond", index: 6, master: 1, up: true}
	slave := func(name string, index int) link {
		return link{name: name, kind: "device", index: index, master: 6, up: true}
	}
	patch := link{name: "to-ovs", kind: "veth", index: 9, master: 1, up: true}
	for name, c := range map[string]struct {
		all  links
		want string
	}{
		"connected":              {links{bridge, vm, own, with(nic)}, ""},
		"unplugged":              {links{bridge, vm, own, nic}, "eno1 has no carrier"},
		"no way outside":         {links{bridge, vm, own}, ""},
		"no such bridge":         {links{nic}, ""},
		"the bridge is down":     {links{{name: "br0", index: 1}, with(nic)}, "br0 is set down"},
		"the port is down":       {links{bridge, {name: "eno1", kind: "device", index: 4, master: 1}}, "eno1 is set down"},
		"VLAN, unplugged":        {links{bridge, vlan, below(nic)}, "eno1 has no carrier"},
		"VLAN, set down":         {links{bridge, {name: "eno1.20", kind: "vlan", index: 5, master: 1, parent: 4}, with(below(nic))}, "eno1.20 is set down"},
		"bond":                   {links{bridge, bond, slave("eno1", 7), slave("eno2", 8)}, "no link of bond0 has a carrier (eno1, eno2)"},
		"VLAN on a bond":         {links{bridge, {name: "bond0.20", kind: "vlan", index: 5, master: 1, parent: 6, up: true}, below(bond), slave("eno1", 7)}, "no link of bond0 has a carrier (eno1)"},
		"one of two ports":       {links{bridge, nic, with(vlan)}, ""},
		"a pair to a bridge":     {links{bridge, own, patch}, "to-ovs has no carrier"},
		"a container beside NIC": {links{bridge, patch, with(nic)}, ""},
	} {
		if _, got := c.all.connection("br0"); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
