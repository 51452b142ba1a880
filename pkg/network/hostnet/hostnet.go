// Package hostnet reads this machine's interfaces and finds those that suit a node: addresses for
// heartbeats, and bridges into a network outside. It changes nothing.
package hostnet

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Host lists the interfaces of a machine.
type Host struct {
	Interfaces []Interface
	// Gateways are the default routes, the preferred one first.
	Gateways []Gateway
}

// Interface is a network interface.
type Interface struct {
	Name, Kind     string // Kind is the kernel's, such as bond or vlan; "device" for a network card
	Index          int
	Master, Parent int // index of the bridge or bond above, and of the interface below; 0 if none
	Up, Loopback   bool
	MAC            string
	Addresses      []netip.Prefix // without those that come and go, such as a virtual IP
}

// Gateway is a default route.
type Gateway struct {
	Interface int
	Address   netip.Addr // invalid: the network itself
}

// Read returns the interfaces of this machine.
func Read() (Host, error) {
	var host Host
	links, err := netlink.LinkList()
	if err != nil {
		return host, fmt.Errorf("list network interfaces: %w", err)
	}
	for _, link := range links {
		a := link.Attrs()
		found := Interface{
			Name: a.Name, Kind: link.Type(), Index: a.Index, Master: a.MasterIndex, Parent: a.ParentIndex,
			Up: a.RawFlags&unix.IFF_UP != 0, Loopback: a.RawFlags&unix.IFF_LOOPBACK != 0, MAC: a.HardwareAddr.String(),
		}
		addresses, err := netlink.AddrList(link, netlink.FAMILY_ALL)
		if err != nil {
			return host, fmt.Errorf("list addresses of %s: %w", a.Name, err)
		}
		for _, address := range addresses {
			// For IPv6 the first flag marks a temporary address.
			if address.Flags&(unix.IFA_F_SECONDARY|unix.IFA_F_DEPRECATED|unix.IFA_F_DADFAILED) == 0 {
				found.Addresses = append(found.Addresses, prefixOf(address.IPNet))
			}
		}
		host.Interfaces = append(host.Interfaces, found)
	}
	host.Gateways, err = readGateways()
	return host, err
}

func prefixOf(network *net.IPNet) netip.Prefix {
	addr, _ := netip.AddrFromSlice(network.IP)
	ones, _ := network.Mask.Size()
	return netip.PrefixFrom(addr.Unmap(), ones)
}

func readGateways() ([]Gateway, error) {
	var gateways []Gateway
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		routes, err := netlink.RouteList(nil, family)
		if err != nil {
			return nil, fmt.Errorf("list routes: %w", err)
		}
		slices.SortStableFunc(routes, func(a, b netlink.Route) int { return cmp.Compare(a.Priority, b.Priority) })
		for _, route := range routes {
			if route.Dst == nil || prefixOf(route.Dst).Bits() == 0 {
				addr, _ := netip.AddrFromSlice(route.Gw)
				gateways = append(gateways, Gateway{Interface: route.LinkIndex, Address: addr.Unmap()})
			}
		}
	}
	return gateways, nil
}

// Source returns the address from which this machine would reach another one. It sends nothing.
func Source(to netip.Addr) (netip.Addr, error) {
	routes, err := netlink.RouteGet(to.AsSlice())
	if err != nil {
		return netip.Addr{}, fmt.Errorf("find route to %s: %w", to, err)
	}
	for _, route := range routes {
		if from, ok := netip.AddrFromSlice(route.Src); ok {
			return from.Unmap(), nil
		}
	}
	return netip.Addr{}, fmt.Errorf("find route to %s: it has no source address", to)
}

// Neighbours returns the machines that have recently responded on an interface.
func Neighbours(index int) ([]netip.Addr, error) {
	list, err := netlink.NeighList(index, netlink.FAMILY_ALL)
	if err != nil {
		return nil, fmt.Errorf("list neighbours: %w", err)
	}
	var all []netip.Addr
	for _, n := range list {
		addr, ok := netip.AddrFromSlice(n.IP)
		addr = addr.Unmap()
		isResolved := len(n.HardwareAddr) > 0 && n.State&(netlink.NUD_FAILED|netlink.NUD_NOARP) == 0
		if ok && isResolved && addr.IsGlobalUnicast() {
			all = append(all, addr)
		}
	}
	return all, nil
}
