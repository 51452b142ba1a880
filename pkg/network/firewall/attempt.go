package firewall

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/net/bpf"
	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"
)

// A port counts as closed if none of these packets arrives. The kernel delivers a packet while it is
// being sent, so the further ones are only for a busy machine.
const (
	attempts    = 4
	attemptWait = 250 * time.Millisecond
)

// isOpen reports whether the first packet of a connection from the network reaches each port.
//
// No other node can send it: the first node is alone, and a later one is checked before it joins. A
// temporary network namespace takes the place of that node. Its packets arrive on the real interface,
// which is not changed, and pass the real rules of any firewall. The ports need no listener.
func isOpen(ctx context.Context, a Access) (open bool, err error) {
	if a.From.Addr().IsLoopback() { // no other machine can use it, whatever the rules are
		return true, nil
	}
	from, err := newSender(a)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, from.close()) }()
	for _, p := range a.ports() {
		if arrived, err := from.reaches(ctx, p); !arrived || err != nil {
			return false, err
		}
	}
	return true, nil
}

// sender is a network namespace whose packets look like those of a neighbour. It receives no responses, and claims
// no address in the network. The kernel removes it and its link if the process exits.
type sender struct {
	namespace netns.NsHandle
	link      netlink.Link // this machine's end of the veth pair
	from, to  netip.Addr
}

func newSender(a Access) (*sender, error) {
	own, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("list addresses: %w", err)
	}
	s := &sender{from: neighbour(a.From, own), to: a.From.Addr()}
	target, err := netlink.LinkByName(a.Interface)
	if err != nil {
		return nil, fmt.Errorf("find interface: %w", err)
	}
	if err := onLockedThread(func() (err error) { s.namespace, err = netns.New(); return err }); err != nil {
		return nil, fmt.Errorf("create network namespace: %w", err)
	}
	// Without ARP, frames are sent to the link's own hardware address. Both ends therefore have it.
	mac := net.HardwareAddr{0x02, 0, 0, 0, 0, 1}
	s.link = &netlink.Veth{
		LinkAttrs: netlink.LinkAttrs{Name: "kofw" + rand.Text()[:8], HardwareAddr: mac, Flags: net.FlagUp},
		PeerName:  senderLink, PeerHardwareAddr: mac, PeerNamespace: netlink.NsFd(s.namespace),
	}
	if err := netlink.LinkAdd(s.link); err != nil {
		return nil, errors.Join(fmt.Errorf("create veth pair: %w", err), s.namespace.Close())
	}
	if err := s.redirect(target); err != nil {
		return nil, errors.Join(fmt.Errorf("redirect test packets: %w", err), s.close())
	}
	if err := s.inside(s.configure); err != nil {
		return nil, errors.Join(fmt.Errorf("configure network namespace: %w", err), s.close())
	}
	return s, nil
}

// neighbour returns the first address of the network that another machine could have. The kernel
// drops a packet from outside that has one of its own addresses as its source.
func neighbour(network netip.Prefix, own []net.Addr) netip.Addr {
	addr := network.Masked().Addr()
	if network.Bits() < addr.BitLen()-1 { // only a network of two addresses uses its first one
		addr = addr.Next()
	}
	isOwn := func(a net.Addr) bool { n, ok := a.(*net.IPNet); return ok && n.IP.Equal(addr.AsSlice()) }
	for slices.ContainsFunc(own, isOwn) {
		addr = addr.Next()
	}
	return addr
}

// senderLink is the sender's end of the veth pair.
const senderLink = "out"

func (s *sender) close() error { return errors.Join(netlink.LinkDel(s.link), s.namespace.Close()) }

// redirect makes the sender's packets arrive on the target, because rules and zones depend on the
// interface.
func (s *sender) redirect(target netlink.Link) error {
	index, ingress := s.link.Attrs().Index, netlink.MakeHandle(0xffff, 0)
	queue := netlink.QdiscAttrs{LinkIndex: index, Handle: ingress, Parent: netlink.HANDLE_INGRESS}
	if err := netlink.QdiscAdd(&netlink.Ingress{QdiscAttrs: queue}); err != nil {
		return err
	}
	protocol := uint16(unix.ETH_P_IP)
	if s.to.Is6() {
		protocol = unix.ETH_P_IPV6
	}
	action := netlink.NewMirredAction(target.Attrs().Index)
	action.MirredAction = netlink.TCA_INGRESS_REDIR
	return netlink.FilterAdd(&netlink.U32{ // without a selector it matches all packets
		FilterAttrs: netlink.FilterAttrs{LinkIndex: index, Parent: ingress, Protocol: protocol},
		Actions:     []netlink.Action{action},
	})
}

// configure gives the sender its address and its route. It must run inside.
func (s *sender) configure() error {
	link, err := netlink.LinkByName(senderLink)
	if err != nil {
		return err
	}
	return errors.Join(
		netlink.LinkSetARPOff(link),
		netlink.LinkSetUp(link),
		netlink.AddrAdd(link, &netlink.Addr{IPNet: netlink.NewIPNet(s.from.AsSlice()), Flags: unix.IFA_F_NODAD}),
		netlink.RouteAdd(&netlink.Route{LinkIndex: link.Attrs().Index, Dst: netlink.NewIPNet(s.to.AsSlice())}),
	)
}

// reaches reports whether a packet to the port passes the firewall. A raw socket gets a copy of each
// one that does.
func (s *sender) reaches(ctx context.Context, p port) (bool, error) {
	conn, err := s.listen(p)
	if err != nil {
		return false, fmt.Errorf("listen for test packets: %w", err)
	}
	defer func() { _ = conn.Close() }()
	for range attempts {
		if err := ctx.Err(); err != nil {
			return false, err
		}
		if err := s.inside(func() error { return send(s.to, p) }); err != nil {
			return false, fmt.Errorf("send test packet: %w", err)
		}
		if err := s.await(conn, p); !errors.Is(err, os.ErrDeadlineExceeded) {
			return err == nil, err
		}
	}
	return false, nil
}

// listen returns a raw socket for the packets to a port. Without the filter, other traffic such as
// that of Ceph could fill its buffer.
func (s *sender) listen(p port) (*net.IPConn, error) {
	network, start := "ip4:", uint32(ipv4.HeaderLen)
	if s.to.Is6() {
		network, start = "ip6:", 0 // the filter does not see an IPv6 header
	}
	filter, err := bpf.Assemble([]bpf.Instruction{
		bpf.LoadAbsolute{Off: start + portOffset, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: uint32(p.number), SkipFalse: 1},
		bpf.RetConstant{Val: maxHeaders},
		bpf.RetConstant{Val: 0},
	})
	if err != nil {
		return nil, err
	}
	conn, err := net.ListenIP(network+p.protocol, &net.IPAddr{IP: s.to.AsSlice()})
	if err != nil {
		return nil, err
	}
	if err := ipv4.NewPacketConn(conn).SetBPF(filter); err != nil { // the option is the same for IPv6
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

const (
	portOffset = 2   // of the destination port in the headers of TCP and UDP
	maxHeaders = 128 // bytes of the IP and TCP headers together
)

// await waits for the sender's packet. The socket may have others from before it had its filter.
func (s *sender) await(conn *net.IPConn, p port) error {
	if err := conn.SetReadDeadline(time.Now().Add(attemptWait)); err != nil {
		return err
	}
	for header := make([]byte, maxHeaders); ; {
		n, from, err := conn.ReadFromIP(header)
		if err != nil {
			return err
		}
		if n >= portOffset+2 && binary.BigEndian.Uint16(header[portOffset:]) == p.number && from.IP.Equal(s.from.AsSlice()) {
			return nil
		}
	}
}

// send sends one SYN, or one empty datagram.
func send(to netip.Addr, p port) error {
	family, kind := unix.AF_INET6, unix.SOCK_STREAM
	var address unix.Sockaddr = &unix.SockaddrInet6{Addr: to.As16(), Port: int(p.number)}
	if to.Is4() {
		family, address = unix.AF_INET, &unix.SockaddrInet4{Addr: to.As4(), Port: int(p.number)}
	}
	if p.protocol == "udp" {
		kind = unix.SOCK_DGRAM
	}
	fd, err := unix.Socket(family, kind|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	if kind == unix.SOCK_DGRAM {
		return unix.Sendto(fd, nil, 0, address)
	}
	if err := unix.Connect(fd, address); !errors.Is(err, unix.EINPROGRESS) {
		return err
	}
	return nil
}

// inside runs do in the sender's namespace.
func (s *sender) inside(do func() error) error {
	return onLockedThread(func() error {
		if err := netns.Set(s.namespace); err != nil {
			return err
		}
		return do()
	})
}

// onLockedThread runs do on a thread that may change its network namespace. A thread that can't return to this
// machine's stays locked, and the runtime terminates it with the goroutine.
func onLockedThread(do func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		home, err := netns.Get()
		if err != nil {
			runtime.UnlockOSThread()
			done <- err
			return
		}
		err = do()
		if netns.Set(home) == nil {
			runtime.UnlockOSThread()
		}
		done <- errors.Join(err, home.Close())
	}()
	return <-done
}
