package hostnet

import (
	"net/netip"
	"slices"
	"testing"
)

func prefixes(texts ...string) []netip.Prefix {
	var all []netip.Prefix
	for _, text := range texts {
		all = append(all, netip.MustParsePrefix(text))
	}
	return all
}

// server is a node as operators have them: the management network on a bond with a VLAN for storage,
// a second card, and what Docker, LXC, libvirt and a VPN add.
var server = Host{
	Interfaces: []Interface{
		{Name: "lo", Kind: "device", Index: 1, Up: true, Loopback: true, Addresses: prefixes("127.0.0.1/8", "::1/128")},
		{Name: "eno1", Kind: "device", Index: 2, Master: 5, Up: true},
		{Name: "eno2", Kind: "device", Index: 3, Master: 5, Up: true},
		{Name: "eno3", Kind: "device", Index: 4, Up: true, Addresses: prefixes("fe80::1/64", "10.1.0.9/32", "10.1.0.1/24")},
		{Name: "bond0", Kind: "bond", Index: 5, Up: true, Addresses: prefixes("2001:db8::1/64", "10.0.0.1/24")},
		{Name: "bond0.20", Kind: "vlan", Index: 6, Parent: 5, Up: true, Addresses: prefixes("10.2.0.1/24")},
		{Name: "eno4", Kind: "device", Index: 7, Addresses: prefixes("10.3.0.1/24")},
		{Name: "idrac", Kind: "device", Index: 8, Up: true, Addresses: prefixes("169.254.1.2/16")},
		{Name: "lxcbr0", Kind: "bridge", Index: 9, Up: true, Addresses: prefixes("10.0.3.1/24")},
		{Name: "docker0", Kind: "bridge", Index: 10, Up: true, Addresses: prefixes("172.17.0.1/16")},
		{Name: "veth1", Kind: "veth", Index: 11, Master: 10, Up: true},
		{Name: "wg0", Kind: "wireguard", Index: 12, Up: true, Addresses: prefixes("10.9.0.1/24")},
	},
	Gateways: []Gateway{{Interface: 5, Address: netip.MustParseAddr("10.0.0.254")}},
}

func texts(links []Link) []string {
	var all []string
	for _, link := range links {
		all = append(all, link.Interface+" "+link.Address.String())
	}
	return all
}

func TestLinks(t *testing.T) {
	if got, want := texts(server.Links()), []string{"bond0 10.0.0.1", "eno3 10.1.0.1", "bond0.20 10.2.0.1"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	container := Host{Interfaces: []Interface{server.Interfaces[0], {Name: "eth0", Kind: "veth", Index: 2, Up: true, Addresses: prefixes("10.0.0.7/24")}}}
	if got := texts(container.Links()); !slices.Equal(got, []string{"eth0 10.0.0.7"}) {
		t.Errorf("in a container: %q", got)
	}
}

func TestLinkNear(t *testing.T) {
	for other, want := range map[string]string{"10.2.0.7": "10.2.0.1", "2001:db8::7": "2001:db8::1", "10.3.0.7": "", "10.1.0.1": "", "10.9.0.2": "10.9.0.1"} {
		link, ok := server.LinkNear([]netip.Addr{netip.MustParseAddr(other)})
		if ok != (want != "") || ok && link.Address.String() != want {
			t.Errorf("near %s: %v, %t", other, link, ok)
		}
	}
}

func TestBridges(t *testing.T) {
	if got := server.Bridges(); len(got) > 0 {
		t.Errorf("bridges of containers: %q", got)
	}
	if up := server.Uplink(); up == nil || up.Name != "bond0" {
		t.Errorf("uplink %+v", up)
	}
	bridged := Host{Interfaces: slices.Clone(server.Interfaces), Gateways: []Gateway{{Interface: 13}}}
	bridged.Interfaces[4].Master = 13
	bridged.Interfaces = append(bridged.Interfaces, Interface{Name: "br0", Kind: "bridge", Index: 13, Up: true, Addresses: prefixes("10.0.0.1/24")})
	if got := bridged.Bridges(); !slices.Equal(got, []string{"br0"}) {
		t.Errorf("bridges %q", got)
	}
}

func TestRead(t *testing.T) {
	host, err := Read()
	if err != nil {
		t.Fatal(err)
	}
	if lo := host.Named("lo"); lo == nil || !lo.Loopback || host.Outside(*lo) {
		t.Errorf("loopback: %+v", lo)
	}
	if from, err := Source(netip.MustParseAddr("127.0.0.1")); err != nil || from.String() != "127.0.0.1" {
		t.Errorf("source for loopback: %v, %v", from, err)
	}
}

func TestNetwork(t *testing.T) {
	host := Host{
		Interfaces: []Interface{
			{Name: "br0", Index: 3, Addresses: prefixes("10.0.0.1/24", "fe80::1/64", "fd00::1/64")},
			{Name: "br1", Index: 4, Addresses: prefixes("10.1.0.1/24")},
		},
		Gateways: []Gateway{{Interface: 3, Address: netip.MustParseAddr("10.0.0.254")}},
	}
	if own, gateway := host.Network("br0"); !slices.Equal(own, prefixes("10.0.0.1/24", "fd00::1/64")) || gateway != netip.MustParseAddr("10.0.0.254") {
		t.Errorf("br0: %v, %v", own, gateway)
	}
	if own, gateway := host.Network("br1"); len(own) != 1 || gateway.IsValid() {
		t.Errorf("br1: %v, %v", own, gateway)
	}
	if own, _ := host.Network("br2"); own != nil {
		t.Errorf("there is no br2: %v", own)
	}
}

// TestOpenVSwitch: the addresses of internal ports serve for heartbeats, and a card of Open vSwitch gets no new bridge.
func TestOpenVSwitch(t *testing.T) {
	host := Host{Interfaces: []Interface{
		{Name: "eno1", Kind: "device", Index: 2, Master: 3, Up: true},
		{Name: "ovs-system", Kind: "openvswitch", Index: 3},
		{Name: "br0", Kind: "openvswitch", Index: 4},
		{Name: "storage", Kind: "openvswitch", Index: 5, Up: true, Addresses: prefixes("10.1.0.1/24")},
		{Name: "mgmt", Kind: "openvswitch", Index: 6, Up: true, Addresses: prefixes("10.0.0.1/24")},
		{Name: "kp-0a1b2c3d", Kind: "openvswitch", Index: 7, Up: true},
	}, Gateways: []Gateway{{Interface: 6}}}
	want := []Link{{"mgmt", netip.MustParseAddr("10.0.0.1")}, {"storage", netip.MustParseAddr("10.1.0.1")}}
	if got := host.Links(); !slices.Equal(got, want) {
		t.Errorf("links %v", got)
	}
	if up := host.Uplink(); up != nil {
		t.Errorf("uplink %+v", up)
	}
}
