package reconcile

import (
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// LeaveToRestart returns the findings without orders for what the automatic restart is working on. It adds the VMs that
// the restart can't start, with their reason.
func (f Facts) LeaveToRestart(service core.ServiceName, found []Finding) []Finding {
	found = leaveStopped(opennebula.StoppedOf(&f.State, service), found)
	if _, on := opennebula.Restarts(&f.State, service); !on {
		return found
	}
	if !f.State.Maintenance.On {
		found = leaveCrashed(opennebula.CrashedOf(&f.State, service), found)
		found = slices.DeleteFunc(found, func(one Finding) bool { // the restart has disabled the host, and decides about its fence
			return one.VM == opennebula.NoVM && f.Offers[one.HostID].Lost && !f.IsOff(one.HostID)
		})
	}
	for _, m := range f.State.Spec.Machines() {
		row, _ := opennebula.Losses.Get(&f.State, opennebula.LossKey(service, m.Name))
		found = f.withoutStartsOfLeft(m.Name, row.Value, found)
		found = f.withoutResumesAfterLoss(m.Name, row.Value, found)
		if !f.State.Maintenance.On { // otherwise the restart does nothing
			found = f.leaveToLoss(m.Name, row.Value, found)
		}
	}
	return found
}

// leaveStopped drops the findings about VMs that keepone has shut down and starts again, unless they wait for an operator.
func leaveStopped(stopped opennebula.Stopped, found []Finding) []Finding {
	vms := stopped.All()
	return slices.DeleteFunc(found, func(one Finding) bool {
		needsOperator := slices.ContainsFunc(stopped.Waits, func(w opennebula.Wait) bool {
			return w.For == opennebula.ForOperator && slices.Contains(w.VMs, one.VM)
		})
		return slices.Contains(vms, one.VM) && !needsOperator
	})
}

// leaveCrashed removes the orders for VMs that are down after a crash, so that no repair starts one beyond its limit of restarts.
func leaveCrashed(crashed opennebula.Crashed, found []Finding) []Finding {
	down := crashed.DownVMs()
	for i, one := range found {
		if !slices.Contains(down, one.VM) {
			continue
		}
		found[i] = one.blocked(opennebula.NeedsWait, "it has crashed, and keepone starts it again", "")
		for _, wait := range crashed.Waits {
			if wait.For == opennebula.ForOperator && slices.Contains(wait.VMs, one.VM) {
				found[i] = one.blocked(opennebula.NeedsOperator, "it has crashed, and "+wait.Reason, one.Command)
			}
		}
		found[i].InStatus = true
	}
	return found
}

// withoutResumesAfterLoss drops the orders that would start a VM because its host has rebooted, if the restart has
// seen that boot and does not want the VM. Its guest has shut down later. OpenNebula's history does not show that it has run
// again, because a start from UNKNOWN adds no record. A VM in UNKNOWN is left to an operator.
func (f Facts) withoutResumesAfterLoss(machine core.NodeName, loss opennebula.Loss, found []Finding) []Finding {
	if loss.Down == 0 || loss.Down < f.State.Machines[machine].LastDown() {
		return found
	}
	var kept []Finding
	for _, one := range found {
		hasRunSince := one.isForReboot && one.Node == machine && !slices.Contains(loss.DownVMs(), one.VM)
		switch {
		case !hasRunSince:
			kept = append(kept, one)
		case one.ifAbsent:
			kept = append(kept, one.blocked(opennebula.NeedsOperator, reasonLostTrack, one.Command))
		}
	}
	return kept
}

// withoutStartsOfLeft drops the findings that would start a VM which was being shut down when its host was lost.
func (f Facts) withoutStartsOfLeft(machine core.NodeName, loss opennebula.Loss, found []Finding) []Finding {
	if loss.Down < f.State.Machines[machine].LastDown() { // the row is about an earlier loss
		return found
	}
	return slices.DeleteFunc(found, func(one Finding) bool {
		startsVM := one.Order == OrderResched || one.Order == OrderResume
		return startsVM && one.Node == machine && slices.Contains(loss.Left, one.VM)
	})
}

func (f Facts) leaveToLoss(machine core.NodeName, loss opennebula.Loss, found []Finding) []Finding {
	isProven := loss.Open && loss.Down != 0
	tracked := loss.Remaining.VMs
	if isProven {
		tracked = loss.Pending
	}
	for i, one := range found {
		isOfHost := isProven && one.VM == opennebula.NoVM && one.Node == machine
		switch {
		case one.leavesHost: // the restart can't move a VM in these states
		case one.Order == "" && !one.ifAbsent:
			found[i].InStatus = one.InStatus || slices.Contains(tracked, one.VM)
		case isOfHost, slices.Contains(tracked, one.VM):
			found[i] = one.blocked(opennebula.NeedsWait, "its host was lost, and keepone starts it again. `keepone status` shows what it waits for", "")
			found[i].InStatus = true
		case isProven && slices.Contains(loss.Left, one.VM):
			found[i] = one.blocked(opennebula.NeedsOperator, one.Reason, one.Command)
		}
	}
	if !loss.IsUnfinished() {
		return found
	}
	for _, wait := range loss.AllWaits() {
		for _, vm := range f.VMs {
			if slices.Contains(wait.VMs, vm.ID) {
				found = withWait(found, f.findingOfWait(vm, wait))
			}
		}
	}
	return found
}

// withWait puts the finding of a VM that the restart can't start in place of another one for that VM. A finding for an
// operator stays, because it has more exact advice.
func withWait(found []Finding, wait Finding) []Finding {
	at := slices.IndexFunc(found, func(one Finding) bool { return one.VM == wait.VM })
	switch {
	case at < 0:
		return append(found, wait)
	case found[at].leavesHost:
	case found[at].Needs == opennebula.NeedsOperator && wait.Needs == opennebula.NeedsOperator:
		found[at].InStatus = true
	default:
		found[at] = wait
	}
	return found
}

func (f Facts) findingOfWait(vm oned.VM, wait opennebula.Wait) Finding {
	machine, _ := opennebula.MachineOf(&f.State, vm.Host)
	one := Finding{HostID: vm.HostID, InStatus: true, Finding: opennebula.Finding{
		Host: vm.Host, Node: machine, VM: vm.ID, Name: vm.Name, State: vmstate.OfListed(vm).Name,
		Needs: opennebula.NeedsWait, Reason: "keepone starts it as soon as it can: " + wait.Reason,
	}}
	if wait.For == opennebula.ForOperator {
		one = one.blocked(opennebula.NeedsOperator, wait.Reason, OrderShow.command(vm.ID, host{}))
	}
	return one
}
