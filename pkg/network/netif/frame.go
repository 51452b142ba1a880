package netif

import (
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"slices"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ethernet"
	"github.com/mdlayher/ndp"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"
)

// The functions that build a frame return nil for an address of the wrong kind or length.

const (
	etherARP  = unix.ETH_P_ARP
	etherIPv6 = unix.ETH_P_IPV6
	// onLinkHopLimit shows receivers that no router has forwarded a packet (RFC 4861 §7.1).
	onLinkHopLimit = 255
)

var errAddress = errors.New("an address is not one of Ethernet or IP")

// garp returns an ARP announcement (RFC 5227 §3): a request for the sender's own address. It is a
// request and not a reply, because all hosts update their tables from it.
func garp(mac net.HardwareAddr, addr netip.Addr) []byte {
	return arpRequest(mac, addr, addr)
}

// arpProbe queries which host has addr without claiming it (RFC 5227 §2.1.1). The sender's protocol address is
// zero, so that no host updates its table.
func arpProbe(mac net.HardwareAddr, addr netip.Addr) []byte {
	return arpRequest(mac, netip.IPv4Unspecified(), addr)
}

func arpRequest(mac net.HardwareAddr, sender, target netip.Addr) []byte {
	unknown := make(net.HardwareAddr, len(mac)) // RFC 5227: the target hardware address is zero
	packet, err := arp.NewPacket(arp.OperationRequest, mac, sender, unknown, target)
	if err != nil {
		return nil
	}
	payload, err := packet.MarshalBinary()
	if err != nil {
		return nil
	}
	return frameOf(ethernet.Broadcast, mac, ethernet.EtherTypeARP, payload)
}

// unsolicited returns a neighbour advertisement to all nodes with the override flag (RFC 4861 §7.2.6).
func unsolicited(mac net.HardwareAddr, addr netip.Addr) []byte {
	return ndpFrame(mac, addr, netip.IPv6LinkLocalAllNodes(), &ndp.NeighborAdvertisement{
		Override: true, TargetAddress: addr, Options: []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Target, Addr: mac}},
	})
}

// solicitation queries which host has addr, as duplicate address detection does (RFC 4862 §5.4.2). It has no
// source address and no source link-layer option, so that no host updates its table.
func solicitation(mac net.HardwareAddr, addr netip.Addr) []byte {
	return solicit(mac, netip.IPv6Unspecified(), addr)
}

// neighbourRequest queries which host has addr, as a host does before it sends to addr (RFC 4861 §7.2.2). Its
// source is the link-local address that belongs to mac (RFC 4291 appendix A). The response goes to mac, which the
// request contains.
func neighbourRequest(mac net.HardwareAddr, addr netip.Addr) []byte {
	source := netip.AddrFrom16([16]byte{
		0: 0xfe, 1: 0x80, 8: mac[0] ^ 0x02, 9: mac[1], 10: mac[2], 11: 0xff, 12: 0xfe, 13: mac[3], 14: mac[4], 15: mac[5],
	})
	return solicit(mac, source, addr, &ndp.LinkLayerAddress{Direction: ndp.Source, Addr: mac})
}

func solicit(mac net.HardwareAddr, source, addr netip.Addr, options ...ndp.Option) []byte {
	group, err := ndp.SolicitedNodeMulticast(addr)
	if err != nil {
		return nil
	}
	return ndpFrame(mac, source, group, &ndp.NeighborSolicitation{TargetAddress: addr, Options: options})
}

// ndpFrame returns a frame with a message to a multicast address.
func ndpFrame(from net.HardwareAddr, source, group netip.Addr, message ndp.Message) []byte {
	body, err := ndp.MarshalMessageChecksum(message, source, group)
	if err != nil {
		return nil
	}
	header := binary.BigEndian.AppendUint16([]byte{ipv6.Version << 4, 0, 0, 0}, uint16(len(body)))
	header = append(header, unix.IPPROTO_ICMPV6, onLinkHopLimit)
	return frameOf(multicastMAC(group), from, ethernet.EtherTypeIPv6, slices.Concat(header, source.AsSlice(), group.AsSlice(), body))
}

func frameOf(to, from net.HardwareAddr, kind ethernet.EtherType, payload []byte) []byte {
	frame, _ := (&ethernet.Frame{Destination: to, Source: from, EtherType: kind, Payload: payload}).MarshalBinary() // only a VLAN can be invalid
	return frame
}

// multicastMAC returns the Ethernet address for an IPv6 multicast address (RFC 2464 §7).
func multicastMAC(group netip.Addr) net.HardwareAddr {
	a := group.As16()
	return net.HardwareAddr{0x33, 0x33, a[12], a[13], a[14], a[15]}
}

// senderOf returns the hardware address of the host that has sent a frame for addr, or nil if the frame does not count.
type senderOf func(frame []byte, addr netip.Addr) net.HardwareAddr

// responder is like claimant, but ignores frames to a group of hosts, such as announcements.
func responder(frame []byte, addr netip.Addr) net.HardwareAddr {
	const groupBit = 1 // of the destination's first byte
	if len(frame) == 0 || frame[0]&groupBit != 0 {
		return nil
	}
	return claimant(frame, addr)
}

// claimant returns the hardware address of the host that claims addr in a received frame, nil if
// none does. In ARP that is any packet with addr as the sender's protocol address (RFC 5227
// §2.1.1), in IPv6 a neighbour advertisement for it.
func claimant(data []byte, addr netip.Addr) net.HardwareAddr {
	var frame ethernet.Frame
	if err := frame.UnmarshalBinary(data); err != nil || frame.VLAN != nil {
		return nil
	}
	if frame.EtherType == ethernet.EtherTypeARP {
		return arpClaimant(frame, addr)
	}
	if frame.EtherType == ethernet.EtherTypeIPv6 {
		return advertisementClaimant(frame, addr)
	}
	return nil
}

func arpClaimant(frame ethernet.Frame, addr netip.Addr) net.HardwareAddr {
	var packet arp.Packet
	if err := packet.UnmarshalBinary(frame.Payload); err != nil {
		return nil
	}
	isKnown := packet.Operation == arp.OperationRequest || packet.Operation == arp.OperationReply
	if !isKnown || !addr.Is4() || packet.SenderIP != addr || len(packet.SenderHardwareAddr) != len(frame.Source) {
		return nil
	}
	return packet.SenderHardwareAddr
}

func advertisementClaimant(frame ethernet.Frame, addr netip.Addr) net.HardwareAddr {
	header, err := ipv6.ParseHeader(frame.Payload)
	if err != nil || header.NextHeader != unix.IPPROTO_ICMPV6 || header.HopLimit != onLinkHopLimit {
		return nil
	}
	body := frame.Payload[ipv6.HeaderLen:]
	message, _ := ndp.ParseMessage(body[:min(len(body), header.PayloadLen)]) // nil with an error
	advertisement, ok := message.(*ndp.NeighborAdvertisement)
	if !ok || advertisement.TargetAddress != addr {
		return nil
	}
	for _, option := range advertisement.Options {
		if link, ok := option.(*ndp.LinkLayerAddress); ok && link.Direction == ndp.Target {
			return link.Addr
		}
	}
	return frame.Source
}
