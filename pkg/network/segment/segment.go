// Package segment gives a node access to the network of a service, whichever kind of bridge leads there. The node needs
// no address in that network.
//
//	bridge             requests are sent from                 announcements are sent from
//	Linux, no VLAN     the bridge                             the bridge
//	Linux, with VLAN   the bridge, with a tag                 the container's link
//	Open vSwitch       a probe port like the container's      the container's link
//
// A stop uses nothing of this package to contain a service (I5, I7).
package segment

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/network/netif"
	"github.com/keepone-ha/keepone/pkg/network/ovs"
)

// Segment is a bridge of this node, or one VLAN of it.
type Segment struct {
	Bridge string
	VLAN   int // 0: the bridge's default for a new port
}

// Of returns the segment of a service's network.
func Of(n core.NetworkSpec) Segment { return Segment{Bridge: n.Bridge, VLAN: n.VLAN} }

func (s Segment) String() string {
	if s.VLAN == 0 {
		return s.Bridge
	}
	return fmt.Sprintf("%s (VLAN %d)", s.Bridge, s.VLAN)
}

// kind returns the kind of the bridge. It never returns netif.KindTap.
func (s Segment) kind() (netif.Kind, error) {
	kind, err := netif.KindOf(s.Bridge)
	switch {
	case kind != netif.KindTap:
		return kind, err
	case ovs.Present():
		return netif.KindOpenVSwitch, nil
	}
	return netif.KindOther, nil
}

// endpoint returns where this node sends requests into the segment. It prepares the bridge for that if necessary.
func (s Segment) endpoint(ctx context.Context) (netif.Endpoint, error) {
	kind, err := s.kind()
	switch {
	case err != nil:
		return netif.Endpoint{}, err
	case kind == netif.KindOpenVSwitch:
		return s.probePort(ctx)
	case s.VLAN == 0:
		return netif.OnBridge(s.Bridge), nil
	case kind == netif.KindVLANBridge:
		return netif.JoinVLAN(s.Bridge, s.VLAN)
	}
	return netif.Endpoint{}, fmt.Errorf("probe %s: this node has no VLAN-aware bridge of that name", s)
}

// FindDuplicate returns the hardware address of a host that has addr, or nil. See netif.FindDuplicate.
func (s Segment) FindDuplicate(ctx context.Context, addr netip.Addr) (net.HardwareAddr, error) {
	e, err := s.endpoint(ctx)
	if err != nil {
		return nil, err
	}
	return e.FindDuplicate(ctx, addr)
}

// Reaches reports whether a host responds for addr. See netif.Reaches.
func (s Segment) Reaches(ctx context.Context, addr netip.Addr) (bool, error) {
	e, err := s.endpoint(ctx)
	if err != nil {
		return false, err
	}
	return e.Reaches(ctx, addr)
}

// ReachesAt is Reaches for a service, whose MAC address is known. See netif.Endpoint.ReachesAt.
func (s Segment) ReachesAt(ctx context.Context, addr netip.Addr, mac string) (bool, error) {
	expected, _ := net.ParseMAC(mac) // without one, all hosts are queried
	e, err := s.endpoint(ctx)
	if err != nil {
		return false, err
	}
	return e.ReachesAt(ctx, addr, expected)
}

// Container is a running container on a segment.
type Container struct {
	Port              string // host end of its link
	MAC               net.HardwareAddr
	Addresses         []netip.Addr
	Contested         bool        // see netif.Announcement
	OldHolderIsSilent func() bool // the same
	// Namespace opens the container's network namespace.
	Namespace func() (*os.File, error)
}

// Announce announces the container's addresses while good returns true. See netif.Announce.
func (s Segment) Announce(ctx context.Context, c Container, good func() bool, failed func(error)) {
	kind, err := s.kind()
	if err != nil {
		failed(err)
	}
	// Open vSwitch gets no static entry. Containment could not remove it, and it would then cut this node's VMs off from
	// the next holder.
	if kind != netif.KindOpenVSwitch {
		if err := netif.PinAddress(c.Port, c.MAC); err != nil {
			failed(err)
		}
	}
	a := netif.Announcement{Bridge: s.Bridge, MAC: c.MAC, Addresses: c.Addresses, Contested: c.Contested, OldHolderIsSilent: c.OldHolderIsSilent}
	if kind == netif.KindOpenVSwitch || s.VLAN != 0 {
		netif.AnnounceInside(ctx, a, c.Port, c.Namespace, good, failed)
		return
	}
	netif.Announce(ctx, a, good, failed)
}
