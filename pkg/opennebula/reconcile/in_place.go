package reconcile

import (
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// This file finds what OpenNebula's database does not know about the VMs that run on the right host. The comparison after a
// rollback or restore finishes only when the database knows every writer of every disk. From then on OpenNebula's own checks
// prevent a second writer, whatever a user starts or attaches (I3).

// inPlace returns the VMs that run on a place, and that OpenNebula has there or migrates from there. It returns none unless a
// comparison is pending.
func (f Comparison) inPlace(place Place) []oned.VM {
	if !f.TurnedBack.Pending() || place.Accepted {
		return nil
	}
	var all []oned.VM
	for _, vm := range f.VMs {
		if !f.mayRunOn(vm, place) {
			continue
		}
		if domain, runs := place.domain(vm.ID); runs && !isAnotherVM(domain, vm) {
			all = append(all, vm)
		}
	}
	return all
}

// NeedDisks returns the VMs whose details Agrees needs. It needs the Places.
func (f Comparison) NeedDisks() []int {
	var vms []int
	for _, place := range f.Places {
		for _, vm := range f.inPlace(place) {
			vms = append(vms, vm.ID)
		}
	}
	slices.Sort(vms)
	return vms
}

// ListedAsOff returns the VMs that run on their hosts, and that OpenNebula lists as powered off. It needs the Places.
func (f Comparison) ListedAsOff() []oned.VM {
	var all []oned.VM
	for _, place := range f.Places {
		all = append(all, f.inPlace(place)...)
	}
	return slices.DeleteFunc(all, func(vm oned.VM) bool { return vm.State != oned.StatePoweroff })
}

// unknownWriters returns a finding for each VM that runs with a disk that OpenNebula does not list, or that it lists as off.
// OpenNebula would give that disk to another VM. It would move or delete a VM that is off without stopping it.
func (f Comparison) unknownWriters() []Finding {
	var all []Finding
	for _, place := range f.Places {
		for _, vm := range f.inPlace(place) {
			one := Finding{HostID: place.HostID, Finding: opennebula.Finding{
				Host: place.Name, Node: place.Machine, VM: vm.ID, Name: vm.Name, State: oned.StateName(vm.State, vm.LCM),
			}}
			switch unlisted := f.unlistedDisks(vm, place.HostID); {
			case len(unlisted) > 0:
				one.Needs = opennebula.NeedsOperator
				one.Command = shutdownCommand(vm.ID)
				one.Reason = fmt.Sprintf("it runs with %s, which OpenNebula does not list, and may give to another VM. Shut it down on %s. "+
					"After the comparison, add the disk again with `onevm disk-attach`, and start the VM. If nobody will use that disk meanwhile, `%s` lets the VM run on",
					strings.Join(unlisted, ", "), place.Name, f.checkedCommand(place))
			case vm.State != oned.StateActive:
				one.Needs = opennebula.NeedsWait
				one.Reason = fmt.Sprintf("it runs there. The comparison waits until OpenNebula has noticed that. "+
					"If OpenNebula does not monitor the host, run `%s`", f.checkedCommand(place))
			default:
				continue
			}
			all = append(all, one)
		}
	}
	return all
}

// shutdownCommand returns the command that shuts a VM down on its host, without OpenNebula.
func shutdownCommand(vm int) string {
	return fmt.Sprintf("virsh --connect qemu:///system shutdown one-%d", vm)
}
