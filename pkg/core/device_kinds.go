package core

import (
	"slices"
	"strings"
)

// machineAgents are the agents of BMCs, blade enclosures, hypervisors and clouds, without the prefix fence_. The
// names in machineAgentFamilies are prefixes.
var (
	machineAgents = []string{
		"aliyun", "alom", "aws", "azure_arm", "bladecenter", "cisco_ucs", "crosslink", "docker", "ecloud", "gce", "hds_cb",
		"hpblade", "idrac", "imm", "intelmodular", "ironic", "kubevirt", "ldom", "lpar", "nutanix_ahv", "openstack", "ovh", "pve",
		"redfish", "rhevm", "rsa", "rsb", "skalar", "vbox", "virsh", "virt", "xenapi", "xvm",
	}
	machineAgentFamilies = []string{"amt", "drac", "ibm", "ilo", "ipmi", "vmware", "zvm"}
)

// IsOutlet reports whether the device switches only the machine's supply, and so reports on after the machine has shut
// down. An unknown agent counts as an outlet, because such agents are usually written for smart plugs.
func (d FenceDevice) IsOutlet() bool {
	name := strings.TrimPrefix(d.Agent, "fence_")
	isFamily := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
	return !slices.Contains(machineAgents, name) && !slices.ContainsFunc(machineAgentFamilies, isFamily)
}

// CanBeSwitchedOn reports whether the node has a BMC, a fence device or an address for Wake-on-LAN.
func (n NodeSpec) CanBeSwitchedOn() bool { return n.BMC != nil || n.WakeOnLAN != "" }

// usesWakeOnLAN reports whether a node has an address for Wake-on-LAN.
func (s *Spec) usesWakeOnLAN() bool {
	return slices.ContainsFunc(s.Nodes, func(n NodeSpec) bool { return n.WakeOnLAN != "" })
}
