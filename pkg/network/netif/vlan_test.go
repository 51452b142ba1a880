package netif

import (
	"encoding/binary"
	"reflect"
	"slices"
	"testing"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// TestMemberships decodes what the kernel sends for a port with "1 PVID untagged, 10-30, 4094".
func TestMemberships(t *testing.T) {
	header := nl.NewIfInfomsg(unix.AF_BRIDGE)
	header.Index = 4
	list := nl.NewRtAttr(unix.IFLA_AF_SPEC, nil)
	for _, entry := range [][2]uint16{
		{nl.BRIDGE_VLAN_INFO_PVID | nl.BRIDGE_VLAN_INFO_UNTAGGED, 1},
		{nl.BRIDGE_VLAN_INFO_RANGE_BEGIN, 10},
		{nl.BRIDGE_VLAN_INFO_RANGE_END, 30},
		{0, 4094},
	} {
		value, err := binary.Append(nil, binary.NativeEndian, entry)
		if err != nil {
			t.Fatal(err)
		}
		list.AddRtAttr(nl.IFLA_BRIDGE_VLAN_INFO, value)
	}
	got := memberships{}
	err := got.add(slices.Concat(header.Serialize(), nl.NewRtAttr(unix.IFLA_IFNAME, nl.ZeroTerminated("eno1")).Serialize(), list.Serialize()))
	if want := (memberships{4: {{1, 1, true}, {10, 30, false}, {4094, 4094, false}}}); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%v, %v", got, err)
	}
	if err := got.add([]byte{1, 2}); err == nil {
		t.Error("a short message is accepted")
	}
}

// TestVLANUplinks: only the uplinks that carry a VLAN count for it.
func TestVLANUplinks(t *testing.T) {
	all := links{
		{name: "br0", kind: "bridge", index: 1, up: true, carrier: true},
		{name: "eno1", kind: "device", index: 2, master: 1, up: true, carrier: true},
		{name: "eno2", kind: "device", index: 3, master: 1, up: true},
		{name: "one-7-0", kind: "tuntap", index: 4, master: 1, up: true, carrier: true},
		{name: "ko-one", kind: "veth", index: 5, master: 1, up: true, carrier: true},
		{name: "br0.10", kind: "vlan", index: 6, parent: 1, vlan: 10, up: true, carrier: true},
	}
	members := memberships{
		1: {{1, 1, true}, {10, 10, false}},
		2: {{1, 1, true}, {5, 15, false}},
		3: {{1, 1, true}, {10, 20, false}},
		4: {{30, 30, true}},
		5: {{30, 30, true}},
	}
	for vlan, want := range map[int]VLAN{
		1:  {Uplinks: 2, Device: "br0"},
		10: {Uplinks: 2, Tagged: true, Device: "br0.10"},
		20: {Uplinks: 1, Tagged: true, Problem: "eno2 has no carrier"},
		30: {},
	} {
		if got := all.vlan("br0", 1, vlan, members); got != want {
			t.Errorf("VLAN %d: %+v, want %+v", vlan, got, want)
		}
	}
}
