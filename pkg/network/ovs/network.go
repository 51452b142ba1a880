package ovs

import (
	"fmt"
	"slices"
	"strings"
)

// Network is one VLAN of a real bridge. VLAN 0 consists of the frames that have no tag on a trunk port.
type Network struct {
	Bridge string
	VLAN   int
}

// Values of vlan_mode, see ovs-vswitchd.conf.db(5).
const (
	modeAccess         = "access"
	modeTunnel         = "dot1q-tunnel"
	modeTrunk          = "trunk"
	modeNativeTagged   = "native-tagged"
	modeNativeUntagged = "native-untagged"
)

// Bridges returns the names to which ovs-vsctl can add a port: real bridges and fake ones.
func (s Switch) Bridges() []string {
	var names []string
	for _, p := range s.ports {
		if p.name == p.bridge || p.isFakeBridge {
			names = append(names, p.name)
		}
	}
	return names
}

// Default returns the network that a new port without a tag joins. For a fake bridge that is a VLAN of its parent. It
// returns false if there is no such bridge.
func (s Switch) Default(bridge string) (Network, bool) {
	for _, p := range s.ports {
		switch {
		case p.name != bridge:
		case p.isFakeBridge:
			return Network{p.bridge, p.tag}, true
		case p.name == p.bridge:
			return Network{p.bridge, 0}, true
		}
	}
	return Network{}, false
}

// Networks returns the bridge's default network, and for a real bridge the VLANs that its ports name.
func (s Switch) Networks(bridge string) []Network {
	own, found := s.Default(bridge)
	if !found {
		return nil
	}
	networks := []Network{own}
	for _, p := range s.ports {
		if p.bridge != bridge {
			continue
		}
		for _, vlan := range append([]int{p.tag}, p.trunks...) {
			if n := (Network{bridge, vlan}); !slices.Contains(networks, n) {
				networks = append(networks, n)
			}
		}
	}
	return networks
}

// OwnPorts returns the names of the ports that AddInternalPort has added.
func (s Switch) OwnPorts() []string {
	var names []string
	for _, p := range s.ports {
		if p.isOwn {
			names = append(names, p.name)
		}
	}
	return names
}

// InternalPorts returns the names of this machine's network devices that receive the network's frames without a tag.
func (s Switch) InternalPorts(n Network) []string {
	var names []string
	for _, p := range s.ports {
		tag, carries := p.egress(n.VLAN)
		isUntagged := carries && tag == 0
		if p.bridge == n.Bridge && p.class() == classInternal && isUntagged {
			names = append(names, p.name)
		}
	}
	return names
}

// Connection is how a network is connected to other machines.
type Connection struct {
	// Uplinks is the number of ports that carry the network out of this machine.
	Uplinks int
	// Problem says why none of these ports works. It is empty if one works, or if there is none.
	Problem string
}

// Connection follows a network across patch ports to its uplinks. isVM reports whether a port leads to a container.
func (s Switch) Connection(n Network, isVM func(port string) bool) Connection {
	byClass := map[class][]port{}
	for _, p := range s.members(n, map[Network]bool{}) {
		if !isVM(p.name) {
			byClass[p.class()] = append(byClass[p.class()], p)
		}
	}
	// A veth pair may lead to another bridge, and a missing device may be a network card or the remains of a VM. They
	// count only if the network has nothing better.
	for _, best := range []class{classOutside, classPair, classMissing} {
		uplinks := byClass[best]
		if len(uplinks) == 0 {
			continue
		}
		var causes []string
		for _, p := range uplinks {
			if slices.ContainsFunc(p.interfaces, func(d device) bool { return d.carrier }) {
				return Connection{Uplinks: len(uplinks)}
			}
			causes = append(causes, p.cause())
		}
		return Connection{Uplinks: len(uplinks), Problem: strings.Join(causes, ", ")}
	}
	return Connection{}
}

// members returns the ports that carry the network, on its bridge and on those behind patch ports.
func (s Switch) members(n Network, seen map[Network]bool) []port {
	if seen[n] {
		return nil
	}
	seen[n] = true
	var found []port
	for _, p := range s.ports {
		tag, carries := p.egress(n.VLAN)
		if p.bridge != n.Bridge || !carries {
			continue
		}
		found = append(found, p)
		if peer, ok := s.peerOf(p); ok {
			if vlan, admits := peer.ingress(tag); admits {
				found = append(found, s.members(Network{peer.bridge, vlan}, seen)...)
			}
		}
	}
	return found
}

// peerOf returns the other end of a patch port.
func (s Switch) peerOf(p port) (port, bool) {
	if p.class() != classPatch {
		return port{}, false
	}
	isPeer := func(d device) bool { return d.name == p.interfaces[0].peer && d.peer == p.interfaces[0].name }
	for _, other := range s.ports {
		if slices.ContainsFunc(other.interfaces, isPeer) {
			return other, true
		}
	}
	return port{}, false
}

// egress returns the tag with which frames of a VLAN leave by the port, and whether they do. 0: no tag.
func (p port) egress(vlan int) (tag int, carries bool) {
	switch {
	case p.mode == modeAccess, p.mode == modeTunnel:
		return 0, vlan == p.tag
	case p.mode == modeNativeUntagged && vlan == p.tag:
		return 0, true
	case p.mode == modeNativeTagged && vlan == p.tag:
		return vlan, true
	}
	return vlan, len(p.trunks) == 0 || slices.Contains(p.trunks, vlan)
}

// ingress returns the VLAN of a frame that arrives with a tag, and whether the port admits the frame.
func (p port) ingress(tag int) (vlan int, admits bool) {
	switch {
	case p.mode == modeTunnel, p.mode != modeTrunk && tag == 0:
		return p.tag, true
	case p.mode == modeAccess:
		return 0, false
	}
	_, admits = p.egress(tag)
	return tag, admits
}

// class says where a port leads.
type class int

const (
	classOutside  class = iota // a network card, a bond or a tunnel
	classPair                  // a veth pair
	classMissing               // a device that does not exist
	classVM                    // a tap device or a vhost socket
	classInternal              // this machine's own network stack
	classPatch                 // another bridge
)

func (p port) class() class {
	if len(p.interfaces) != 1 {
		return classOutside
	}
	switch d := p.interfaces[0]; {
	case d.kind == "internal":
		return classInternal
	case d.kind == "patch":
		return classPatch
	case d.kind == "tap", strings.HasPrefix(d.kind, "dpdkvhost"), d.driver == "tun":
		return classVM
	case d.failure != "", d.kind == "" && d.driver == "" && !d.up: // or ovs-vswitchd has not opened it yet
		return classMissing
	case d.driver == "veth":
		return classPair
	}
	return classOutside
}

// cause returns why a port has no carrier.
func (p port) cause() string {
	if len(p.interfaces) != 1 {
		var names []string
		for _, d := range p.interfaces {
			names = append(names, d.name)
		}
		return fmt.Sprintf("no link of %s has a carrier (%s)", p.name, strings.Join(names, ", "))
	}
	switch d := p.interfaces[0]; {
	case d.failure != "":
		return fmt.Sprintf("Open vSwitch can't use %s: %s", d.name, d.failure)
	case !d.up:
		return d.name + " is set down"
	default:
		return d.name + " has no carrier"
	}
}
