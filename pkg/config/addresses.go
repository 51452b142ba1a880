package config

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// This file lists all IP addresses of a document, and compares each with the others and with the services' networks.

// addressRole is what an address is used for.
type addressRole int

const (
	ofService addressRole = iota
	ofLink
	ofHost
	ofGateway
	ofBMC
	ofDevice
	ofUPS
)

// conflicts contains the roles whose addresses a role must not have. Other pairs can work: a node may be the router or have the
// UPS, and a fence device may be the hypervisor of a node. checkUnique and checkDevices compare equal roles.
var conflicts = map[addressRole][]addressRole{
	ofHost:   {ofService, ofLink, ofHost},
	ofBMC:    {ofService, ofLink, ofHost, ofGateway}, // I3: whatever responds there is not the BMC of this machine
	ofDevice: {ofService},
	ofUPS:    {ofService},
}

// addressUse is one address of a document.
type addressUse struct {
	addr    netip.Addr // canonical
	written string
	role    addressRole
	owner   string // such as "node n1"
	key     string // for messages
	where   position
	// hasPort lets a device share its address. A simulated BMC may be a process on a node, and some old boards share an
	// address with their BMC.
	hasPort bool
}

func (u addressUse) String() string {
	return fmt.Sprintf("%s (line %d)", u.withoutLines(), u.where.line)
}

func (u addressUse) withoutLines() any {
	switch u.role {
	case ofLink:
		return "an address of " + u.owner
	case ofGateway:
		return "the gateway of " + u.owner
	}
	return "the address of " + u.owner
}

func canonicalAddr(addr netip.Addr) netip.Addr { return addr.Unmap().WithZone("") }

// addressesOf returns the addresses of a document in the order of their roles. It leaves out names.
func addressesOf(doc document) []addressUse {
	var all []addressUse
	add := func(role addressRole, owner, host string, at section, key string, hasPort bool) {
		if addr, err := netip.ParseAddr(host); err == nil {
			all = append(all, addressUse{canonicalAddr(addr), host, role, owner, at.fullKey(key), at.position(key), hasPort})
		}
	}
	for _, service := range doc.services {
		at, owner := service.at.table("network"), "service "+string(service.Name)
		for _, prefix := range service.Network.Addresses {
			add(ofService, owner, prefix.Addr().String(), at, "addresses", false)
		}
		add(ofGateway, owner, service.Network.Gateway.String(), at, "gateway", false)
	}
	for _, node := range doc.nodes {
		for _, link := range node.Links {
			add(ofLink, "node "+string(node.Name), link.String(), node.at, "links", false)
		}
	}
	for _, host := range doc.hosts {
		add(ofHost, "host "+string(host.Name), host.HostName, host.at, "host_name", false)
	}
	for _, machine := range machinesOf(doc) {
		if machine.bmc.Address != "" {
			_, _, noPort := net.SplitHostPort(machine.bmc.Address)
			host, _ := splitBMC(machine.bmc.Address)
			add(ofBMC, machine.name, host, machine.at.table("bmc"), "address", noPort == nil)
		}
		for _, device := range machine.bmc.Devices {
			host, port := core.AgentOptions(device.Options).Address()
			add(ofDevice, machine.name, host, machine.at, "fence", port != "")
		}
	}
	for i, at := range doc.power.upses {
		host, _, _ := net.SplitHostPort(doc.power.UPSes[i].Address) // checkUPS reports an address without a host
		add(ofUPS, "a UPS", host, at, "address", true)
	}
	slices.SortStableFunc(all, func(a, b addressUse) int { return int(a.role - b.role) })
	return all
}

// checkAddresses reports addresses that can't work, and addresses that are used for two different purposes.
func checkAddresses(r *reader, doc document) {
	all := addressesOf(doc)
	for i, use := range all {
		if why := use.flaw(doc); why != "" {
			r.add(use.where, "%s is %s, %s", use.key, use.written, why)
			continue
		}
		at := slices.IndexFunc(all[:i], func(other addressUse) bool {
			mayShare := use.hasPort && other.role != ofService
			return other.addr == use.addr && slices.Contains(conflicts[use.role], other.role) && !mayShare
		})
		if at >= 0 {
			use.reportConflict(r, all[at])
		}
	}
	for _, service := range doc.services {
		checkServiceAddresses(r, service, service.at.table("network"))
	}
	checkUPSHosts(doc)
}

// flaw returns why an address can't work whatever the other ones are, or "".
func (u addressUse) flaw(doc document) string {
	// A simulated cluster has its links on loopback.
	mayBeLocal := u.hasPort || u.role == ofLink
	switch {
	case u.addr.IsUnspecified(), u.addr.IsMulticast(), u.addr == netip.AddrFrom4([4]byte{255, 255, 255, 255}):
		return "which is not a unicast address"
	case u.addr.IsLoopback() && !mayBeLocal && u.role == ofBMC:
		return "which is a different machine on each node" + u.adviceForBMC()
	case u.addr.IsLoopback() && !mayBeLocal:
		return "which is a different machine on each node: use an address that other machines reach"
	case u.role == ofService, u.role == ofGateway: // checkServiceAddresses has the advice for those
		return ""
	}
	for _, service := range doc.services {
		for _, prefix := range service.Network.Addresses {
			broadcast := Broadcast(prefix)
			if u.addr == broadcast || (broadcast.IsValid() && u.addr == prefix.Masked().Addr()) {
				return fmt.Sprintf("which no machine can have in %s, the network of service %s: correct the address, or that prefix length",
					prefix.Masked(), service.Name)
			}
		}
	}
	return ""
}

func (u addressUse) adviceForBMC() string {
	const advice = ": a BMC needs its own address"
	if u.hasPort {
		return advice
	}
	return fmt.Sprintf("%s. If this one is correct, add the port: %q", advice, net.JoinHostPort(u.written, bmcPort))
}

func (u addressUse) reportConflict(r *reader, other addressUse) {
	switch u.role {
	case ofHost:
		r.add(u.where, "%s is %s, which is %s: use OpenNebula's name for %s", u.key, u.written, other, u.owner)
	case ofBMC:
		r.add(u.where, "%s is %s, which is %s%s", u.key, u.written, other, u.adviceForBMC())
	case ofDevice:
		r.add(u.where, "a fence device of %s is at %s, which is %s: it must respond while that service is down", u.owner, u.written, other)
	default:
		r.add(u.where, "%s is %s, %s. A cluster shutdown stops that service: run upsd on a machine that stays on", u.key, u.written, other.withoutLines())
	}
}

// checkUPSHosts reports a mistyped IPv4 address, which would count as a name.
func checkUPSHosts(doc document) {
	for i, at := range doc.power.upses {
		host, _, _ := net.SplitHostPort(doc.power.UPSes[i].Address)
		if _, err := netip.ParseAddr(host); err != nil && host != "" && strings.Trim(host, "0123456789.") == "" {
			at.problem("address", fmt.Sprintf("%s is %s, which is not an IPv4 address: that has four numbers from 0 to 255", at.fullKey("address"), host))
		}
	}
}

// checkServiceAddresses reports an address that is invalid for a container or for a gateway.
func checkServiceAddresses(r *reader, service servicePart, at section) {
	gateway := service.Network.Gateway
	for i, prefix := range service.Network.Addresses {
		if prefix.Addr() == Broadcast(prefix) {
			r.add(at.texts("addresses")[i].position, "%s: %s is the broadcast address of its network: use another address", at.fullKey("addresses"), prefix)
		}
		if !gateway.IsValid() || !prefix.Contains(gateway) {
			continue
		}
		problem := ""
		switch gateway {
		case prefix.Addr():
			problem = "the address of the service itself"
		case Broadcast(prefix):
			problem = "the broadcast address of its network"
		case prefix.Masked().Addr():
			if gateway.Is4() && prefix.Bits() < 31 { // the routers of an IPv6 network share its first address
				problem = "the address of the whole network"
			}
		}
		if problem != "" {
			at.problem("gateway", fmt.Sprintf("%s is %s, %s: use the router's address, or omit the key", at.fullKey("gateway"), gateway, problem))
		}
	}
}

// Broadcast returns the broadcast address of an IPv4 network. It is invalid for a network without one.
func Broadcast(network netip.Prefix) netip.Addr {
	if !network.Addr().Is4() || network.Bits() > 30 {
		return netip.Addr{}
	}
	last := network.Masked().Addr().As4()
	for bit := network.Bits(); bit < 32; bit++ {
		last[bit/8] |= 0x80 >> (bit % 8)
	}
	return netip.AddrFrom4(last)
}
