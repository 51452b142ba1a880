package reconcile

import (
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// This file compares the disks that OpenNebula lists for a VM with those that the hosts have open.

// unlistedDisks returns the disks that a VM has open on a host, and that OpenNebula does not list.
func (f Comparison) unlistedDisks(vm oned.VM, host int) []string {
	for _, place := range f.Places {
		if place.HostID != host {
			continue
		}
		if domain, _ := place.domain(vm.ID); domain.Disks != nil {
			return f.Details[vm.ID].UnlistedDisks(domain.Disks.Sources)
		}
	}
	return nil
}

// takenDisks describes the persistent disks of a VM that other VMs have open, or returns "".
func (f Comparison) takenDisks(vm int) string {
	var taken []string
	for _, disk := range f.Details[vm].Needs.Persistent {
		for _, place := range f.Places {
			for _, other := range place.VMs {
				if other.ID != vm && other.Disks != nil && slices.ContainsFunc(other.Disks.Sources, disk.IsImage) {
					taken = append(taken, fmt.Sprintf("VM %d on %s uses its disk %s", other.ID, place.Name, disk.Source))
				}
			}
		}
	}
	return strings.Join(taken, ", and ")
}

// resumeAdvice returns how to start a misplaced VM after its shutdown. OpenNebula starts it with the disks that the
// database lists, and one of them may belong to another VM by now (I3).
func (f Comparison) resumeAdvice(domain libvirt.VM) string {
	resume := fmt.Sprintf("use `onevm resume %d` once OpenNebula shows POWEROFF", domain.ID)
	d, isRead := f.Details[domain.ID]
	if !isRead || (domain.Disks == nil && len(d.Needs.Persistent) > 0) {
		return "check that no other VM uses its disks, and " + resume
	}
	var detached []string
	for _, disk := range d.Needs.Persistent {
		if !disk.IsAmong(domain.Disks.Sources) {
			detached = append(detached, disk.Source)
		}
	}
	if len(detached) == 0 {
		return resume
	}
	return fmt.Sprintf("remove %s with `onevm disk-detach`, because it runs without that disk and another VM may use it. Only then %s",
		strings.Join(detached, ", "), resume)
}
