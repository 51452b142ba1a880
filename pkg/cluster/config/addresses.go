package config

import (
	"fmt"
	"net"
	"net/netip"

	"github.com/keepone-ha/keepone/pkg/core"
)

// addressUse is what the document uses an address for.
type addressUse struct {
	what string // such as "an address of node n1"
	line int
}

func (u addressUse) String() string { return fmt.Sprintf("%s (line %d)", u.what, u.line) }

func (u addressUse) withoutLines() any { return u.what }

// addressUses maps the canonical form of each address to its first use.
type addressUses map[netip.Addr]addressUse

func canonicalAddr(addr netip.Addr) netip.Addr { return addr.Unmap().WithZone("") }

func (u addressUses) add(addr netip.Addr, where position, format string, args ...any) {
	addr = canonicalAddr(addr)
	_, known := u[addr]
	if addr.IsValid() && !known {
		u[addr] = addressUse{fmt.Sprintf(format, args...), where.line}
	}
}

// checkAddresses reports addresses that can't work, and addresses that are used for two different
// purposes. checkUnique finds two nodes or services with the same address.
func checkAddresses(r *reader, doc document) {
	used := addressUses{}
	for _, service := range doc.services {
		at := service.at.table("network")
		checkServiceAddresses(r, service, at)
		for _, prefix := range service.Network.Addresses {
			used.add(prefix.Addr(), at.position("addresses"), "the address of service %s", service.Name)
		}
	}
	for _, node := range doc.nodes {
		for _, link := range node.Links {
			used.add(link, node.at.position("links"), "an address of node %s", node.Name)
		}
	}
	for _, host := range doc.hosts {
		addr, err := netip.ParseAddr(host.HostName)
		if err != nil {
			continue
		}
		if other, taken := used[canonicalAddr(addr)]; taken {
			r.add(host.at.position("host_name"), "%s is %s, which is %s: use OpenNebula's name for host %s",
				host.at.fullKey("host_name"), host.HostName, other, host.Name)
		}
		used.add(addr, host.at.position("host_name"), "the address of host %s", host.Name)
	}
	for _, service := range doc.services {
		used.add(service.Network.Gateway, service.at.table("network").position("gateway"), "the gateway of service %s", service.Name)
	}
	for _, node := range doc.nodes {
		if node.BMC != nil {
			checkBMCAddress(node.at.table("bmc"), *node.BMC, used)
		}
	}
	for _, host := range doc.hosts {
		checkBMCAddress(host.at.table("bmc"), *host.BMC, used)
	}
	checkUPSAddresses(doc)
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

// checkBMCAddress reports a BMC with the address of something else (I3: whatever responds there is not the
// BMC of this machine). An address with a port is accepted: a simulated BMC may be a process on a node,
// and some old boards share an address with their BMC.
func checkBMCAddress(at section, bmc core.BMCSpec, used addressUses) {
	if _, _, err := net.SplitHostPort(bmc.Address); err == nil {
		return
	}
	addr, err := netip.ParseAddr(bmc.Address)
	if err != nil {
		return // a name
	}
	other, taken := used[canonicalAddr(addr)]
	key, withPort := at.fullKey("address"), net.JoinHostPort(bmc.Address, bmcPort)
	const needsOwnAddress = "%s is %s, which is %s: a BMC needs its own address. If this one is correct, add the port: %q"
	switch {
	case addr.IsUnspecified(), addr.IsMulticast(), addr == netip.AddrFrom4([4]byte{255, 255, 255, 255}):
		at.problem("address", fmt.Sprintf("%s is %s, which is not a unicast address", key, addr))
	case addr.IsLoopback():
		at.r.add(at.position("address"), needsOwnAddress, key, bmc.Address, "a different machine on each node", withPort)
	case taken:
		at.r.add(at.position("address"), needsOwnAddress, key, bmc.Address, other, withPort)
	}
}
