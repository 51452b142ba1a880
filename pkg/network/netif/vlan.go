package netif

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Kind is what a link is, as far as a container's port is concerned.
type Kind int

// Kinds of links.
const (
	KindMissing     Kind = iota
	KindPlainBridge      // a Linux bridge without vlan_filtering
	KindVLANBridge       // a Linux bridge with vlan_filtering
	KindOpenVSwitch      // an internal port of Open vSwitch, which may be a bridge
	KindTap              // may be such a port too, in Open vSwitch's userspace datapath
	KindOther
)

// KindOf returns the kind of a link.
func KindOf(name string) (Kind, error) {
	link, err := find(name)
	if errors.Is(err, ErrNoLink) {
		return KindMissing, nil
	}
	if err != nil {
		return KindMissing, fmt.Errorf("find link %s: %w", name, err)
	}
	bridge, isBridge := link.(*netlink.Bridge)
	switch {
	case isBridge && bridge.VlanFiltering != nil && *bridge.VlanFiltering:
		return KindVLANBridge, nil
	case isBridge:
		return KindPlainBridge, nil
	case link.Type() == "openvswitch":
		return KindOpenVSwitch, nil
	case link.Type() == "tuntap":
		return KindTap, nil
	}
	return KindOther, nil
}

// vlanRange is a range of VLANs of which a port, or a bridge itself, is a member.
type vlanRange struct {
	first, last int
	untagged    bool // frames leave without a tag
}

// memberships lists the VLANs of all ports and bridges, by the index of the link.
type memberships map[int][]vlanRange

// of returns whether a link is a member of the VLAN, and whether its frames leave without a tag.
func (m memberships) of(index, vlan int) (isMember, untagged bool) {
	for _, r := range m[index] {
		if r.first <= vlan && vlan <= r.last {
			return true, r.untagged
		}
	}
	return false, false
}

// listMemberships asks the kernel for ranges. The netlink package would list a trunk's 4094 VLANs one by one.
func listMemberships() (memberships, error) {
	messages, err := dump(func() ([][]byte, error) {
		request := nl.NewNetlinkRequest(unix.RTM_GETLINK, unix.NLM_F_DUMP)
		request.AddData(nl.NewIfInfomsg(unix.AF_BRIDGE))
		request.AddData(nl.NewRtAttr(unix.IFLA_EXT_MASK, nl.Uint32Attr(nl.RTEXT_FILTER_BRVLAN_COMPRESSED)))
		return request.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWLINK)
	})
	if err != nil {
		return nil, fmt.Errorf("list VLANs: %w", err)
	}
	all := memberships{}
	for _, message := range messages {
		if err := all.add(message); err != nil {
			return nil, fmt.Errorf("decode list of VLANs: %w", err)
		}
	}
	return all, nil
}

// add adds the VLANs in one RTM_NEWLINK message.
func (m memberships) add(message []byte) error {
	if len(message) < unix.SizeofIfInfomsg {
		return fmt.Errorf("a message has only %d bytes", len(message))
	}
	index := int(nl.DeserializeIfInfomsg(message).Index)
	attributes, err := nl.ParseRouteAttr(message[unix.SizeofIfInfomsg:])
	if err != nil {
		return err
	}
	for _, outer := range attributes {
		if outer.Attr.Type&nl.NLA_TYPE_MASK != unix.IFLA_AF_SPEC {
			continue
		}
		entries, err := nl.ParseRouteAttr(outer.Value)
		if err != nil {
			return err
		}
		for _, entry := range entries {
			if entry.Attr.Type != nl.IFLA_BRIDGE_VLAN_INFO || len(entry.Value) < nl.SizeofBridgeVlanInfo {
				continue
			}
			flags, vlan := binary.NativeEndian.Uint16(entry.Value), int(binary.NativeEndian.Uint16(entry.Value[2:]))
			if known := m[index]; flags&nl.BRIDGE_VLAN_INFO_RANGE_END != 0 && len(known) > 0 {
				known[len(known)-1].last = vlan
				continue
			}
			m[index] = append(m[index], vlanRange{first: vlan, last: vlan, untagged: flags&nl.BRIDGE_VLAN_INFO_UNTAGGED != 0})
		}
	}
	return nil
}

// JoinVLAN returns the endpoint of a VLAN-aware bridge in one of its VLANs. A bridge passes no frame of its own into a
// VLAN of which it is no member, so JoinVLAN makes it a tagged member if necessary, as `bridge vlan add dev BRIDGE vid
// VLAN self` does. That does not connect this machine's network stack to the VLAN: without a VLAN device on the bridge,
// the kernel drops tagged frames after packet sockets have seen them.
func JoinVLAN(bridge string, vlan int) (Endpoint, error) {
	link, err := find(bridge)
	if err != nil {
		return Endpoint{}, fmt.Errorf("find bridge %s: %w", bridge, err)
	}
	all, err := listMemberships()
	if err != nil {
		return Endpoint{}, err
	}
	isMember, untagged := all.of(link.Attrs().Index, vlan)
	if !isMember {
		const pvid, self, master = false, true, false
		if err := netlink.BridgeVlanAdd(link, uint16(vlan), pvid, untagged, self, master); err != nil {
			return Endpoint{}, fmt.Errorf("add %s to VLAN %d: %w", bridge, vlan, err)
		}
	}
	e := Endpoint{link: bridge, tag: tag{protocol: vlanProtocol(bridge), vlan: uint16(vlan)}}
	if !untagged {
		e.receives = e.tag.vlan
	}
	return e, nil
}

// vlanProtocol returns the type of the bridge's tags, which is 802.1Q unless the bridge is configured for 802.1ad.
func vlanProtocol(bridge string) uint16 {
	text, _ := os.ReadFile(filepath.Join("/sys/class/net", bridge, "bridge/vlan_protocol"))
	if strings.TrimSpace(string(text)) == "0x88a8" {
		return unix.ETH_P_8021AD
	}
	return unix.ETH_P_8021Q
}

// VLAN describes one VLAN of a VLAN-aware bridge.
type VLAN struct {
	// Uplinks is the number of ports that carry the VLAN out of this machine.
	Uplinks int
	// Problem says why none of these ports works. It is empty if one works, or if there is none.
	Problem string
	// Tagged is true if the VLAN has uplinks, and its frames have a tag on all of them.
	Tagged bool
	// Device is the link on which this machine can have addresses in the VLAN: a VLAN device, or the bridge. It may be
	// empty.
	Device string
}

// ReadVLAN returns the state of a VLAN. VLAN 0 stands for the one that the bridge gives a new port.
func ReadVLAN(bridge string, vlan int) (VLAN, error) {
	link, err := find(bridge)
	if err != nil {
		return VLAN{}, fmt.Errorf("find bridge %s: %w", bridge, err)
	}
	if b, ok := link.(*netlink.Bridge); ok && vlan == 0 && b.VlanDefaultPVID != nil {
		vlan = int(*b.VlanDefaultPVID)
	}
	all, err := listLinks()
	if err != nil {
		return VLAN{}, err
	}
	members, err := listMemberships()
	if err != nil {
		return VLAN{}, err
	}
	return all.vlan(bridge, link.Attrs().Index, vlan, members), nil
}

// vlan returns the state of a VLAN of the bridge with this name and index.
func (all links) vlan(bridge string, index, vlan int, members memberships) VLAN {
	inVLAN := slices.DeleteFunc(slices.Clone(all), func(l link) bool {
		isMember, _ := members.of(l.index, vlan)
		return l.master == index && !isMember
	})
	uplinks := inVLAN.uplinks(index)
	v := VLAN{Uplinks: len(uplinks), Tagged: len(uplinks) > 0}
	_, v.Problem = inVLAN.connection(bridge)
	for _, port := range uplinks {
		if _, untagged := members.of(port.index, vlan); untagged {
			v.Tagged = false
		}
	}
	for _, l := range all {
		if l.parent == index && l.vlan == vlan && l.kind == "vlan" {
			v.Device = l.name
		}
	}
	if _, untagged := members.of(index, vlan); untagged {
		v.Device = bridge
	}
	return v
}
