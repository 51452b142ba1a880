package netif

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// Endpoint is where this machine sends requests into a network, and receives the responses.
type Endpoint struct {
	link     string
	tag      tag    // of the frames that are sent; zero: none
	receives uint16 // the VLAN in the tag of received frames; 0: they have no tag
	isPlain  bool   // no VLANs are involved, so received frames are not checked for a tag
}

// tag is an IEEE 802.1Q or 802.1ad tag.
type tag struct{ protocol, vlan uint16 }

// OnBridge returns the endpoint of a bridge that is itself part of the network.
func OnBridge(bridge string) Endpoint { return Endpoint{link: bridge, isPlain: true} }

// OnDevice returns the endpoint of an interface that carries a network, with the VLAN as a tag unless that is 0.
func OnDevice(device string, vlan int) Endpoint {
	if vlan == 0 {
		return Endpoint{link: device}
	}
	return Endpoint{link: device, tag: tag{protocol: unix.ETH_P_8021Q, vlan: uint16(vlan)}, receives: uint16(vlan)}
}

// OnProbePort returns the endpoint of a link that exists only for requests, and sets the link up. It first
// disconnects the link from this machine's network stack, because the network's hosts must not gain access to the
// machine. It returns ErrNoLink if the link does not exist.
func OnProbePort(name string) (Endpoint, error) {
	link, err := find(name)
	if err != nil {
		return Endpoint{}, fmt.Errorf("find link %s: %w", name, err)
	}
	flags := link.Attrs().RawFlags
	// On a link without an address, either kind of reverse path filter drops IPv4 packets.
	err = errors.Join(enable("ipv4", name, "rp_filter"), enable("ipv6", name, "disable_ipv6"))
	if err == nil && flags&unix.IFF_NOARP == 0 {
		err = netlink.LinkSetARPOff(link)
	}
	if err == nil && flags&unix.IFF_UP == 0 {
		err = netlink.LinkSetUp(link)
	}
	if err != nil {
		return Endpoint{}, fmt.Errorf("configure link %s: %w", name, err)
	}
	return Endpoint{link: name}, nil
}

// enable sets a sysctl of a link to 1 if it is 0.
func enable(family, link, setting string) error {
	path := filepath.Join("/proc/sys/net", family, "conf", link, setting)
	value, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) && family == "ipv6" { // the kernel runs without IPv6
		return nil
	}
	if err != nil || strings.TrimSpace(string(value)) != "0" {
		return err
	}
	return os.WriteFile(path, []byte("1"), 0o600)
}

// tagged returns the frame with the endpoint's tag, if it has one.
func (e Endpoint) tagged(frame []byte) []byte {
	if e.tag == (tag{}) {
		return frame
	}
	const at = 12 // after the two hardware addresses
	inserted := binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(nil, e.tag.protocol), e.tag.vlan)
	return slices.Concat(frame[:at], inserted, frame[at:])
}

// listen opens a socket for the frames that may claim addr.
func (e Endpoint) listen(link *net.Interface, addr netip.Addr) (*packet.Conn, error) {
	kind, filter := etherIPv6, onlyAdvertisements
	if addr.Is4() {
		kind, filter = etherARP, nil
	}
	if e.isPlain {
		return packet.Listen(link, packet.Raw, kind, &packet.Config{Filter: filter})
	}
	// Only a socket for all types learns a frame's tag. Other VLANs may use the same addresses. For such a socket
	// the kernel also takes the type of a sent frame from its header, without which a bridge would ignore the tag.
	inVLAN, err := bpf.Assemble(vlanFilter(e.receives, uint16(kind)))
	if err != nil {
		return nil, err
	}
	if filter == nil {
		filter = everyFrame
	}
	return packet.Listen(link, packet.Raw, unix.ETH_P_ALL, &packet.Config{Filter: slices.Concat(inVLAN, filter)})
}

// everyFrame is a filter that accepts all frames.
var everyFrame = []bpf.RawInstruction{{Op: unix.BPF_RET | unix.BPF_K, K: maxFrame}}

// vlanFilter returns the first part of a filter. It drops all but the received frames of one type in one VLAN, and
// continues after its last instruction with those. The kernel has moved a received frame's tag into its metadata.
func vlanFilter(vlan, kind uint16) []bpf.Instruction {
	const etherType, vlanBits = 12, 0xfff
	drop := bpf.RetConstant{Val: 0}
	return []bpf.Instruction{
		bpf.LoadAbsolute{Off: etherType, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: uint32(kind), SkipTrue: 1},
		drop,
		bpf.LoadExtension{Num: bpf.ExtType},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.PACKET_OUTGOING, SkipTrue: 1},
		drop,
		// A frame without a tag counts as VLAN 0. Some kernels keep the value of a tag that they have removed.
		bpf.LoadExtension{Num: bpf.ExtVLANTagPresent},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: 0, SkipTrue: 2},
		bpf.LoadExtension{Num: bpf.ExtVLANTag},
		bpf.ALUOpConstant{Op: bpf.ALUOpAnd, Val: vlanBits},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: uint32(vlan), SkipTrue: 1},
		drop,
	}
}

// sourceAddress returns the IPv4 address from which the endpoint asks for addr.
func (e Endpoint) sourceAddress(link *net.Interface, addr netip.Addr) netip.Addr {
	if e.receives != 0 { // the link's addresses belong to another VLAN
		return netip.IPv4Unspecified()
	}
	return ownAddress(link, addr)
}
