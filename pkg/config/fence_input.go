package config

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// This file contains the rules for fence devices in new documents. A stored document must open without them.

// agentsWithAddress are prefixes of the agents that can't work without the option ip.
var agentsWithAddress = []string{"fence_redfish", "fence_apc", "fence_eaton", "fence_drac", "fence_virsh", "fence_vmware_", "fence_pve"}

// machinePart is a node or a standalone host.
type machinePart struct {
	name string // such as "node n1"
	at   section
	bmc  core.BMCSpec
}

func machinesOf(doc document) []machinePart {
	var machines []machinePart
	for _, node := range doc.nodes {
		machines = append(machines, machinePart{"node " + string(node.Name), node.at, bmcOrEmpty(node.BMC)})
	}
	for _, host := range doc.hosts {
		machines = append(machines, machinePart{"host " + string(host.Name), host.at, bmcOrEmpty(host.BMC)})
	}
	return machines
}

// checkDevices reports fence devices that can't work, and a device that two machines share, because fencing one would
// power off the other.
func checkDevices(r *reader, doc document) {
	used := uniqueValues{}
	machines := machinesOf(doc)
	for _, machine := range machines {
		where := machine.at.position("fence")
		for _, d := range machine.bmc.Devices {
			if name := deviceName(d); name != d.Agent {
				used.claim(r, "fence device", name, machine.name, where)
			}
			for _, problem := range deviceProblems(d) {
				r.add(where, "%s of %s: %s", d.Agent, machine.name, problem)
			}
			for _, other := range machines {
				if other.name != machine.name && isBMCOf(d, other.bmc) {
					r.add(where, "%s of %s has the address of the BMC of %s, so a fence would power off that machine", d.Agent, machine.name, other.name)
				}
			}
		}
	}
	for _, node := range doc.nodes {
		if node.WakeOnLAN != "" {
			used.claim(r, "wake_on_lan", node.WakeOnLAN, "node "+string(node.Name), node.at.position("wake_on_lan"))
		}
	}
}

// deviceProblems returns the reasons why a device can't power off its machine, or can't prove that.
func deviceProblems(d core.FenceDevice) []string {
	var problems []string
	if !d.SwitchesPower() && !slices.Contains(nonPowerAgents, d.Agent) {
		problems = append(problems, "it does not cut a machine's power, so its response proves nothing")
	}
	for _, option := range d.HarmfulOptions() {
		problems = append(problems, fmt.Sprintf("the option %s %s. Remove or change it", option.Name, option.Effect))
	}
	options := core.AgentOptions(d.Options)
	host, port := options.Address()
	_, notIP := netip.ParseAddr(host)
	_, notPort := strconv.ParseUint(port, 10, 16)
	needsAddress := slices.ContainsFunc(agentsWithAddress, func(prefix string) bool { return strings.HasPrefix(d.Agent, prefix) })
	switch {
	case host == "" && needsAddress:
		problems = append(problems, `its options need the device's address, such as ip = "10.0.9.2"`)
	case strings.HasPrefix(port, "//"):
		problems = append(problems, "its ip is a URL: write only the host, or host:port")
	case host != "" && strings.Trim(host, "0123456789.") == "" && notIP != nil:
		problems = append(problems, fmt.Sprintf("its ip %q is not an IPv4 address, which has four numbers from 0 to 255", host))
	case port != "" && notPort != nil:
		problems = append(problems, fmt.Sprintf("its port %q must be a number up to 65535", port))
	}
	return problems
}

// isBMCOf reports whether a device switches the machine of a BMC. An enclosure has one address for several machines, and
// so have simulated BMCs, which differ in their ports.
func isBMCOf(d core.FenceDevice, bmc core.BMCSpec) bool {
	options := core.AgentOptions(d.Options)
	host, port := options.Address()
	bmcHost, portOfBMC := splitBMC(bmc.Address)
	if host == "" || canonicalHost(host) != canonicalHost(bmcHost) {
		return false
	}
	if _, _, err := net.SplitHostPort(bmc.Address); err == nil && portOfBMC != bmcPort {
		return port == portOfBMC
	}
	return options.Plug() == "" && options.Get("target") == ""
}

// canonicalHost returns the same result for all spellings of a host name or an address.
func canonicalHost(host string) string {
	if addr, err := netip.ParseAddr(host); err == nil {
		return canonicalAddr(addr).String()
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}
