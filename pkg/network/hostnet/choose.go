package hostnet

import (
	"cmp"
	"net/netip"
	"slices"
)

func (h Host) byIndex(index int) *Interface {
	i := slices.IndexFunc(h.Interfaces, func(i Interface) bool { return i.Index == index })
	if i < 0 {
		return nil
	}
	return &h.Interfaces[i]
}

// Named returns the interface with this name, or nil.
func (h Host) Named(name string) *Interface {
	i := slices.IndexFunc(h.Interfaces, func(i Interface) bool { return i.Name == name })
	if i < 0 {
		return nil
	}
	return &h.Interfaces[i]
}

// Outside reports whether the interface leads to other machines over a cable: a network card, or a
// bond, VLAN or bridge on one. Bridges of containers and VPNs don't.
func (h Host) Outside(i Interface) bool { return h.outside(i, 0) }

// deepest is more than the levels that any real stack of interfaces has.
const deepest = 8

func (h Host) outside(i Interface, level int) bool {
	if level > deepest || i.Loopback {
		return false
	}
	switch i.Kind {
	case "device", "openvswitch", "team":
		return true
	case "bond", "bridge":
		return slices.ContainsFunc(h.Interfaces, func(port Interface) bool { return port.Master == i.Index && h.outside(port, level+1) })
	case "vlan", "macvlan", "ipvlan":
		below := h.byIndex(i.Parent)
		return below == nil || h.outside(*below, level+1)
	}
	return false
}

// Link is an address for heartbeats.
type Link struct {
	Interface string
	Address   netip.Addr
}

// Links returns one address of each interface that leads to other machines. The one with the default
// route is first. In a container, whose interfaces are all virtual, it returns those.
func (h Host) Links() []Link {
	links := h.links(h.Outside)
	if len(links) == 0 {
		links = h.links(func(i Interface) bool { return i.Kind == "veth" })
	}
	return links
}

func (h Host) links(suits func(Interface) bool) []Link {
	var links []Link
	for _, i := range h.ordered() {
		if !i.Up || !suits(i) {
			continue
		}
		if address, ok := mainAddress(i); ok {
			links = append(links, Link{i.Name, address})
		}
	}
	return links
}

// ordered returns the interfaces, those with a default route first.
func (h Host) ordered() []Interface {
	rank := func(i Interface) int {
		place := slices.IndexFunc(h.Gateways, func(g Gateway) bool { return g.Interface == i.Index })
		if place < 0 {
			return len(h.Gateways)
		}
		return place
	}
	all := slices.Clone(h.Interfaces)
	slices.SortStableFunc(all, func(a, b Interface) int { return cmp.Compare(rank(a), rank(b)) })
	return all
}

// mainAddress prefers IPv4, and an address with a network over a single one, which may be virtual.
func mainAddress(i Interface) (netip.Addr, bool) {
	var best netip.Prefix
	for _, one := range i.Addresses {
		if !usable(one.Addr()) {
			continue
		}
		if !best.IsValid() || isPreferred(one, best) {
			best = one
		}
	}
	return best.Addr(), best.IsValid()
}

// isPreferred reports whether a is a better main address than b.
func isPreferred(a, b netip.Prefix) bool {
	if a.Addr().Is4() != b.Addr().Is4() {
		return a.Addr().Is4()
	}
	return b.IsSingleIP() && !a.IsSingleIP()
}

func usable(a netip.Addr) bool { return a.IsGlobalUnicast() && !a.IsLinkLocalUnicast() }

// LinkNear returns this machine's address in the network of one of the others. It returns false if no
// interface has such an address.
func (h Host) LinkNear(others []netip.Addr) (Link, bool) {
	for _, i := range h.ordered() {
		for _, own := range i.Addresses {
			if !i.Up || !usable(own.Addr()) {
				continue
			}
			for _, other := range others {
				if own.Contains(other) && own.Addr() != other {
					return Link{i.Name, own.Addr()}, true
				}
			}
		}
	}
	return Link{}, false
}

// Bridges returns the names of the bridges that lead to other machines. The one with the default route
// is first.
func (h Host) Bridges() []string {
	var names []string
	for _, i := range h.ordered() {
		if i.Kind == "bridge" && i.Up && h.Outside(i) {
			names = append(names, i.Name)
		}
	}
	return names
}

// Uplink returns the interface that a new bridge should be on: the one with the default route, or the
// first with an address. It returns nil if there is none that can be a bridge's port.
func (h Host) Uplink() *Interface {
	for _, i := range h.ordered() {
		_, hasAddress := mainAddress(i)
		isConnected := hasAddress && i.Up && h.Outside(i)
		canBePort := slices.Contains([]string{"device", "bond", "vlan", "team"}, i.Kind) && i.Master == 0
		if isConnected && canBePort {
			return &i
		}
	}
	return nil
}

// Network returns the addresses of an interface with their networks, without link-local ones, and
// the default gateway behind it. The gateway is invalid if there is none.
func (h Host) Network(name string) (own []netip.Prefix, gateway netip.Addr) {
	i := h.Named(name)
	if i == nil {
		return nil, gateway
	}
	for _, address := range i.Addresses {
		if usable(address.Addr()) {
			own = append(own, address)
		}
	}
	for _, route := range h.Gateways {
		if route.Interface == i.Index {
			return own, route.Address
		}
	}
	return own, gateway
}
