package core

import (
	"slices"
	"strings"
)

// machineAgents are the agents of BMCs, blade enclosures, hypervisors and clouds, without the prefix fence_. The
// names in machineAgentFamilies are prefixes.
var (
	machineAgents = []string{
		"aliyun", "alom", "aws", "azure_arm", "bladecenter", "cisco_ucs", "crosslink", "docker", "ecloud", "gce", "hds_cb", "hetzner_cloud",
		"hpblade", "idrac", "imm", "intelmodular", "ironic", "kubevirt", "ldom", "lpar", "nutanix_ahv", "openstack", "ovh", "ovm", "pve",
		"redfish", "rhevm", "rsa", "rsb", "skalar", "vbox", "virsh", "virt", "xenapi", "xvm",
	}
	machineAgentFamilies = []string{"amt", "drac", "ibm", "ilo", "ipmi", "vmware", "zvm"}
)

// IsOutlet reports whether the device only switches the machine's power supply. Such a device still reports on after the
// machine has shut down. An unknown agent counts as an outlet, because such agents are usually written for smart plugs.
func (d FenceDevice) IsOutlet() bool {
	name := strings.TrimPrefix(d.Agent, "fence_")
	isFamily := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
	return !slices.Contains(machineAgents, name) && !slices.ContainsFunc(machineAgentFamilies, isFamily)
}

// SwitchesPower is false for agents whose "off" means only that the machine can't be reached (I3).
func (d FenceDevice) SwitchesPower() bool {
	return d.Agent != "fence_crosslink" && d.Agent != "fence_aws_vpc_net"
}

// suspendAgents report a machine as off that is suspended, asleep, or in a state that they do not know.
var suspendAgents = []string{
	"fence_amt", "fence_lpar", "fence_nutanix_ahv", "fence_ovm", "fence_skalar", "fence_vbox", "fence_virsh",
	"fence_vmware", "fence_vmware_rest", "fence_vmware_soap", "fence_vmware_vcloud",
}

// OffMayBeSuspended reports whether a machine that the device reports as off may be suspended, and resume later.
func (d FenceDevice) OffMayBeSuspended() bool {
	return slices.Contains(suspendAgents, d.Agent) && !d.NeverSuspended
}

// hasOnlyOutlets reports whether no device of a node or host knows the machine's own state.
func (s *Spec) hasOnlyOutlets(name NodeName) bool {
	machine := s.Machine(name)
	return machine != nil && machine.HasOnlyOutlets()
}

// HasOnlyOutlets reports whether the machine has fence devices, and each one is an outlet.
func (n NodeSpec) HasOnlyOutlets() bool {
	if n.BMC == nil || n.BMC.Address != "" || len(n.BMC.Devices) == 0 {
		return false
	}
	return !slices.ContainsFunc(n.BMC.Devices, func(d FenceDevice) bool { return !d.IsOutlet() })
}

// OnRefutes reports whether a reading of on is evidence against a proof that a node or host is off. Outlets stay on when
// their machine fails, so they do not contradict an operator who has seen that the machine is off.
func (s *Spec) OnRefutes(name NodeName, proof ProofKind) bool {
	return proof != ProofHuman || !s.hasOnlyOutlets(name)
}

// CanBeSwitchedOn reports whether the node has a BMC, a fence device or an address for Wake-on-LAN.
func (n NodeSpec) CanBeSwitchedOn() bool { return n.BMC != nil || n.WakeOnLAN != "" }
