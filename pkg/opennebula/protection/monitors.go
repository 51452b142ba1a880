package protection

import (
	"fmt"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// monitorsLostWithHost returns a reason if a disk of the VM names no monitor of Ceph that would outlast its host. qemu connects only
// to those that the disk names, and so the VM runs today, and a trial passes.
func (in *Input) monitorsLostWithHost(vm VM, host *hostLoss) []opennebula.Reason {
	for _, monitors := range in.Inspected.VMs[vm.ID].Monitors {
		if in.Ceph.Layout.AreLostWith(monitors, host.spec) {
			return because(opennebula.ReasonCeph, fmt.Sprintf("CEPH_HOST of one of its disks names no working monitor except on %s", host.Name),
				"list all monitors in CEPH_HOST of the datastore. An existing VM keeps the old value until `onedb change-body vm` replaces it")
		}
	}
	return nil
}

// specOf returns the names and addresses of a host's machine, or the zero value.
func (in *Input) specOf(h Host) core.NodeSpec {
	if in.Unmanaged != nil {
		return in.Unmanaged.Machines[h.ID]
	}
	if machine, isListed := opennebula.MachineOf(&in.Snapshot.State, h.Name); isListed {
		return *in.Snapshot.State.Spec.Machine(machine)
	}
	return core.NodeSpec{}
}
