package opennebula

import (
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Occupancy lists the VMs that would lose power with each machine.
type Occupancy struct {
	VMs     map[core.NodeName][]VMProtection // of each machine that is known to be a host
	Unknown string                           // why VMs may be incomplete, or empty
}

// OccupancyOf returns the running VMs of all front-ends.
func OccupancyOf(reports []ProtectionReport) Occupancy {
	o := Occupancy{VMs: map[core.NodeName][]VMProtection{}}
	for _, r := range reports {
		if r.Summary.Unknown != "" {
			o.Unknown = r.Summary.Unknown
		}
		machines := map[string]core.NodeName{}
		for _, host := range r.Hosts {
			machines[host.Name] = core.NodeName(host.Machine)
			if host.Machine != "" && o.VMs[machines[host.Name]] == nil {
				o.VMs[machines[host.Name]] = []VMProtection{}
			}
		}
		for _, vm := range r.VMs {
			if machine := machines[vm.Host]; machine != "" && vm.Protection != ProtectionNotRunning {
				o.VMs[machine] = append(o.VMs[machine], vm)
			}
		}
	}
	return o
}

// Counts returns the number of VMs on each machine.
func (o Occupancy) Counts() map[core.NodeName]int {
	counts := map[core.NodeName]int{}
	for machine, vms := range o.VMs {
		counts[machine] = len(vms)
	}
	return counts
}

// PowerOffText returns what a power-off of the machine means for its VMs. It returns "" if the machine is not known as a host.
func (o Occupancy) PowerOffText(machine core.NodeName) string {
	var sentences []string
	vms := o.VMs[machine]
	if len(vms) > 0 {
		sentences = append(sentences, fmt.Sprintf("A power-off of %s stops %s.", machine, nameListedVMs(vms)))
	}
	stranded := slices.DeleteFunc(slices.Clone(vms), func(vm VMProtection) bool {
		return vm.Protection != ProtectionNone && vm.Protection != ProtectionExcluded
	})
	if len(stranded) > 0 {
		sentences = append(sentences, fmt.Sprintf("keepone would not restart %s on another host: `keepone vm list` says why.", nameListedVMs(stranded)))
	}
	switch {
	case o.Unknown != "":
		sentences = append(sentences, fmt.Sprintf("keepone can't list all VMs of %s: %s.", machine, strings.TrimSuffix(o.Unknown, ".")))
	case vms != nil && len(vms) == 0:
		sentences = append(sentences, fmt.Sprintf("OpenNebula lists no running VM on %s.", machine))
	}
	return strings.Join(sentences, " ")
}

func nameListedVMs(vms []VMProtection) string {
	var names []string
	for _, vm := range vms {
		names = AddName(names, terminal.Printable(vm.Name))
	}
	return nameVMs(names, len(vms))
}
