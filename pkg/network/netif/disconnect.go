package netif

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Disconnect closes this machine's TCP connections with the addresses if either end has a port that
// match accepts. The programs that use them get an error at once, as if the other machine had
// rebooted. Without it they wait for their own timeouts. It returns how many it closed.
func Disconnect(from []netip.Addr, match func(port uint16) bool) (int, error) {
	closed := 0
	var errs []error
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
		sockets, err := netlink.SocketDiagTCP(family)
		if err != nil {
			errs = append(errs, fmt.Errorf("list TCP connections: %w", err))
			continue
		}
		for _, s := range sockets {
			remote, ok := netip.AddrFromSlice(s.ID.Destination)
			if !ok || !slices.Contains(from, remote.Unmap()) {
				continue
			}
			if !match(s.ID.DestinationPort) && !match(s.ID.SourcePort) {
				continue
			}
			switch err := destroy(s); {
			case err == nil:
				closed++
			case !errors.Is(err, unix.ENOENT): // closed meanwhile
				errs = append(errs, fmt.Errorf("close a connection with %s: %w", remote, err))
			}
		}
	}
	return closed, errors.Join(errs...)
}

// destroy asks the kernel to abort one TCP connection. The netlink package can do that for IPv4 only.
func destroy(s *netlink.Socket) error {
	order := struct { // inet_diag_req_v2
		Family, Protocol, Ext, Pad uint8
		States                     uint32
		Ports                      [4]byte // in network order
		Source, Destination        [16]byte
		Interface                  uint32
		Cookie                     [2]uint32
	}{Family: s.Family, Protocol: unix.IPPROTO_TCP, Interface: s.ID.Interface, Cookie: s.ID.Cookie}
	binary.BigEndian.PutUint16(order.Ports[:2], s.ID.SourcePort)
	binary.BigEndian.PutUint16(order.Ports[2:], s.ID.DestinationPort)
	source, destination := s.ID.Source, s.ID.Destination
	if s.Family == unix.AF_INET {
		source, destination = source.To4(), destination.To4()
	}
	copy(order.Source[:], source)
	copy(order.Destination[:], destination)
	body, err := binary.Append(nil, binary.NativeEndian, order)
	if err != nil {
		return err
	}
	request := nl.NewNetlinkRequest(nl.SOCK_DESTROY, unix.NLM_F_ACK)
	request.AddRawData(body)
	_, err = request.Execute(unix.NETLINK_INET_DIAG, 0)
	return err
}
