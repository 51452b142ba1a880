package netif

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/mdlayher/ethernet"
	"github.com/mdlayher/packet"
	"golang.org/x/net/bpf"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"
)

// errNoDevice is the kernel's error for a link that has disappeared.
const errNoDevice = unix.ENODEV

// FindDuplicate queries on the bridge which host has addr, without claiming it. It returns the hardware address of
// the first one that responds, or nil.
//
// It takes at most about 300 ms. RFC 5227 §2.1 waits longer, but here the old holder was fenced, and only a
// mistake in the network's configuration is left to find. Call it before the container with addr runs. The request
// has the bridge's hardware address as its source, so that no switch learns that of the container too early. A
// response from the container's own hardware address counts as well: another container has it.
func FindDuplicate(ctx context.Context, bridge string, addr netip.Addr) (net.HardwareAddr, error) {
	return OnBridge(bridge).FindDuplicate(ctx, addr)
}

// FindDuplicate is like the function FindDuplicate, for the endpoint's network.
func (e Endpoint) FindDuplicate(ctx context.Context, addr netip.Addr) (net.HardwareAddr, error) {
	return e.findClaimant(ctx, addr.Unmap(), toExpectedFirst(nil), claimant, func(link *net.Interface, addr netip.Addr) []byte {
		if addr.Is4() {
			return arpProbe(link.HardwareAddr, addr)
		}
		return solicitation(link.HardwareAddr, addr)
	})
}

// Reaches reports whether a host on the bridge's network responds for addr. The node needs no address in that
// network, and no route to it.
//
// The request is not one of duplicate address detection: a router that boots at this moment would
// give up its address. Only a node without an IPv4 address there has no other way. Few hosts detect
// duplicates of an IPv4 address, and many switches send such requests too.
func Reaches(ctx context.Context, bridge string, addr netip.Addr) (bool, error) {
	return OnBridge(bridge).Reaches(ctx, addr)
}

// Reaches is like the function Reaches, for the endpoint's network.
func (e Endpoint) Reaches(ctx context.Context, addr netip.Addr) (bool, error) {
	return e.reaches(ctx, addr, toExpectedFirst(nil), claimant)
}

// ReachesAt is like Reaches, but queries the expected hardware address before it queries all hosts. An old holder with the
// same hardware address would respond to a broadcast, and the switches would then send it the service's traffic.
// Only a response counts, because a service that receives nothing still announces its address.
func (e Endpoint) ReachesAt(ctx context.Context, addr netip.Addr, expected net.HardwareAddr) (bool, error) {
	return e.reaches(ctx, addr, toExpectedFirst(expected), responder)
}

// RespondsAs reports whether the host with a hardware address responds for addr. Another host with addr does not count. No
// request is a broadcast, to which a switch with ARP suppression would respond from its cache.
func (e Endpoint) RespondsAs(ctx context.Context, addr netip.Addr, expected net.HardwareAddr) (bool, error) {
	if len(expected) != len(ethernet.Broadcast) {
		return false, fmt.Errorf("probe %s on %s: %w", addr, e.link, errAddress)
	}
	toExpected := func(toAll []byte) [][]byte { return slices.Repeat([][]byte{addressedTo(expected, toAll)}, probes) }
	return e.reaches(ctx, addr, toExpected, func(frame []byte, addr netip.Addr) net.HardwareAddr {
		if !slices.Equal(claimant(frame, addr), expected) {
			return nil
		}
		return expected
	})
}

func (e Endpoint) reaches(ctx context.Context, addr netip.Addr, frames framesOf, sender senderOf) (bool, error) {
	mac, err := e.findClaimant(ctx, addr.Unmap(), frames, sender, func(link *net.Interface, addr netip.Addr) []byte {
		if addr.Is4() {
			return arpRequest(link.HardwareAddr, e.sourceAddress(link, addr), addr)
		}
		return neighbourRequest(link.HardwareAddr, addr)
	})
	return mac != nil, err
}

// ownAddress returns the link's IPv4 address in the network of addr, or 0.0.0.0.
func ownAddress(link *net.Interface, addr netip.Addr) netip.Addr {
	own, _ := link.Addrs()
	for _, a := range own {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil && prefix.Contains(addr) {
			return prefix.Addr()
		}
	}
	return netip.IPv4Unspecified()
}

// findClaimant sends the frames of a request, and returns the hardware address of the first host
// that responds for addr, or nil.
func (e Endpoint) findClaimant(
	ctx context.Context, addr netip.Addr, frames framesOf, sender senderOf, request func(*net.Interface, netip.Addr) []byte,
) (net.HardwareAddr, error) {
	link, err := net.InterfaceByName(e.link)
	if err != nil {
		return nil, fmt.Errorf("probe %s on %s: %w", addr, e.link, err)
	}
	conn, err := e.listen(link, addr)
	if err != nil {
		return nil, fmt.Errorf("probe %s on %s: open socket: %w", addr, e.link, err)
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { _ = conn.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	frame := request(link, addr)
	if frame == nil {
		return nil, fmt.Errorf("probe %s on %s: %w", addr, e.link, errAddress)
	}
	who, err := probe(ctx, conn, frames(e.tagged(frame)), addr, sender)
	if err != nil {
		return nil, fmt.Errorf("probe %s on %s: %w", addr, e.link, err)
	}
	return who, nil
}

// onlyAdvertisements is a filter for neighbour advertisements. Without it, the kernel would copy all
// IPv6 traffic of the bridge to the socket.
var onlyAdvertisements = func() []bpf.RawInstruction {
	const nextHeader, icmpType = 14 + 6, 14 + 40
	filter, err := bpf.Assemble([]bpf.Instruction{
		bpf.LoadAbsolute{Off: nextHeader, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.IPPROTO_ICMPV6, SkipTrue: 3},
		bpf.LoadAbsolute{Off: icmpType, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: uint32(ipv6.ICMPTypeNeighborAdvertisement), SkipTrue: 1},
		bpf.RetConstant{Val: maxFrame},
		bpf.RetConstant{Val: 0},
	})
	if err != nil {
		panic(err) // the program is constant
	}
	return filter
}()

const (
	maxFrame  = 2048
	probes    = 3
	probeWait = 100 * time.Millisecond // after each request; a host on the same Ethernet responds within a few ms
)

// framesOf returns the frames of one query, given its request to all hosts.
type framesOf func(toAll []byte) [][]byte

func toExpectedFirst(expected net.HardwareAddr) framesOf {
	return func(toAll []byte) [][]byte { return attempts(toAll, expected) }
}

// addressedTo returns a frame with another destination. An IPv6 packet keeps its multicast address (RFC 6085).
func addressedTo(mac net.HardwareAddr, frame []byte) []byte {
	return slices.Concat(mac, frame[len(mac):])
}

// attempts returns the frames of one query. The request to all hosts stays as the last resort, because a container keeps its
// hardware address until its next start when the configured one changes.
func attempts(toAll []byte, expected net.HardwareAddr) [][]byte {
	if len(expected) != len(ethernet.Broadcast) {
		return slices.Repeat([][]byte{toAll}, probes)
	}
	toOne := addressedTo(expected, toAll)
	return [][]byte{toOne, toOne, toAll, toAll}
}

func probe(ctx context.Context, conn *packet.Conn, frames [][]byte, addr netip.Addr, sender senderOf) (net.HardwareAddr, error) {
	for _, frame := range frames {
		to := &packet.Addr{HardwareAddr: net.HardwareAddr(frame[:6])}
		if _, err := conn.WriteTo(frame, to); err != nil {
			return nil, fmt.Errorf("send: %w", err)
		}
		who, err := receive(ctx, conn, addr, sender, time.Now().Add(probeWait))
		if who != nil || err != nil {
			return who, err
		}
	}
	return nil, nil
}

// receive reads frames until a host claims addr or the time is over.
func receive(ctx context.Context, conn *packet.Conn, addr netip.Addr, sender senderOf, until time.Time) (net.HardwareAddr, error) {
	if err := conn.SetReadDeadline(until); err != nil {
		return nil, fmt.Errorf("set deadline: %w", err)
	}
	buffer := make([]byte, maxFrame)
	for {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		n, _, err := conn.ReadFrom(buffer)
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			return nil, ctx.Err()
		case err != nil:
			return nil, fmt.Errorf("receive: %w", err)
		}
		if who := sender(buffer[:n], addr); who != nil {
			return who, nil
		}
	}
}

// send sends one announcement for each address.
func send(a Announcement) error {
	link, err := net.InterfaceByName(a.Bridge)
	if err != nil {
		return fmt.Errorf("find bridge %s: %w", a.Bridge, err)
	}
	return sendOn(link, a)
}

func sendOn(link *net.Interface, a Announcement) error {
	conn, err := packet.Listen(link, packet.Raw, etherARP, nil)
	if err != nil {
		return fmt.Errorf("open socket on %s: %w", link.Name, err)
	}
	defer conn.Close()
	for _, addr := range a.Addresses {
		frame := unsolicited(a.MAC, addr.Unmap())
		if addr.Unmap().Is4() {
			frame = garp(a.MAC, addr.Unmap())
		}
		if frame == nil {
			return fmt.Errorf("announce %s on %s: %w", addr, link.Name, errAddress)
		}
		if _, err := conn.WriteTo(frame, &packet.Addr{HardwareAddr: net.HardwareAddr(frame[:6])}); err != nil {
			return fmt.Errorf("announce %s on %s: %w", addr, link.Name, err)
		}
	}
	return nil
}
