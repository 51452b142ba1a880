package reconcile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file keeps the list of unconfirmed VMs. After a rollback or a restore, OpenNebula's database is no evidence that
// a VM exists or owns its disks. A user may have deleted the VM since, and attached its disk to another one (I3).

// NeedConfirmation returns the VMs whose details Confirm needs, sorted.
func (f Comparison) NeedConfirmation(earlier opennebula.Unconfirmed) []int {
	var vms []int
	for _, vm := range f.VMs {
		mayHaveRun := vm.State == oned.StateActive || (vm.State == oned.StatePoweroff && vm.Action == oned.ActionMonitor)
		isListed := slices.Contains(earlier.VMs, vm.ID)
		isDoubtful := mayHaveRun && earlier.Has(vm.ID) && f.IsFromBefore(vm)
		if isListed || isDoubtful {
			vms = append(vms, vm.ID)
		}
	}
	slices.Sort(vms)
	return vms
}

// Confirm returns the VMs of the earlier list that no host confirms now. It needs the Places.
func (f Comparison) Confirm(earlier opennebula.Unconfirmed) opennebula.Unconfirmed {
	byID := map[int]oned.VM{}
	for _, vm := range f.VMs {
		byID[vm.ID] = vm
	}
	left := opennebula.Unconfirmed{Turn: earlier.Turn}
	for _, id := range f.NeedConfirmation(earlier) {
		vm := byID[id]
		if !slices.Contains(earlier.VMs, id) && !f.ranAtTurn(f.Details[id]) {
			continue
		}
		doubt := f.doubtAbout(vm)
		if doubt == noDoubt {
			continue
		}
		if len(left.VMs) == opennebula.MaxUnconfirmed {
			left.AndAbove = true
			break
		}
		left.VMs = append(left.VMs, id)
		left.Groups = opennebula.AddWait(left.Groups, opennebula.ForOperator, f.describe(doubt), id, vm.Name)
	}
	return left
}

// ranAtTurn reports whether the state of the volume has a VM as active. OpenNebula's monitoring may have set it to
// POWEROFF before the comparison.
func (f Comparison) ranAtTurn(d oned.Details) bool {
	isActive := d.State == oned.StateActive
	// I3: a migration that was ordered before the comparison gives the VM a new record, although its driver reaches no host.
	if f.TurnedBack.Pending() {
		return isActive || d.Last().RunEnd.After(f.turned())
	}
	return isActive && vmstate.IsOlderThan(d, f.turned())
}

// doubt is why a VM is not confirmed.
type doubt int

const (
	noDoubt doubt = iota
	notRunning
	notAsked
	diskMissing
	diskUnlisted
)

// doubtAbout returns why a VM is still unconfirmed.
func (f Comparison) doubtAbout(vm oned.VM) doubt {
	d := f.Details[vm.ID]
	if vmstate.Of(d).Phase == vmstate.Resting || vmstate.WasPoweredOffByUser(d) || d.Needs.NoRestart {
		return noDoubt // keepone would not start it anyway
	}
	if f.WasStoppedAsListed(vm) {
		return noDoubt
	}
	return f.doubtOfHost(vm)
}

// RunsAsListed reports whether the VM's host has confirmed that it runs the VM as OpenNebula lists it. It needs the Places
// and the VM's details.
func (f Comparison) RunsAsListed(vm oned.VM) bool {
	d, isRead := f.Details[vm.ID]
	return isRead && d.State == oned.StateActive && f.doubtOfHost(vm) == noDoubt
}

// WasStoppedAsListed reports whether keepone has shut the VM down on the host and with the disks that OpenNebula lists, and
// whether it has run nowhere since. It needs the Places and the VM's details.
func (f Comparison) WasStoppedAsListed(vm oned.VM) bool {
	seen, isRecorded := f.Seen[vm.ID]
	d, isRead := f.Details[vm.ID]
	if !isRecorded || !isRead || !isOn(vm) {
		return false
	}
	machine, _ := opennebula.MachineOf(&f.State, vm.Host)
	isSameHost := seen.Host == vm.Host || seen.Host == string(machine)
	isSameVM := !isAnotherVM(libvirt.VM{Created: seen.Created}, vm)
	isDetached := func(disk oned.PersistentDisk) bool { return !disk.IsAmong(seen.Disks) }
	hasSameDisks := !slices.ContainsFunc(d.Needs.Persistent, isDetached) && len(d.UnlistedDisks(seen.Disks)) == 0
	runs := slices.ContainsFunc(f.Places, func(p Place) bool {
		_, runs := p.domain(vm.ID)
		return runs
	})
	isAsListed := isSameHost && isSameVM && hasSameDisks
	return isAsListed && !runs && f.takenDisks(vm.ID) == ""
}

// doubtOfHost returns why the VM's host does not confirm it.
func (f Comparison) doubtOfHost(vm oned.VM) doubt {
	d := f.Details[vm.ID]
	at := slices.IndexFunc(f.Places, func(p Place) bool { return p.HostID == vm.HostID })
	if at < 0 {
		return notRunning
	}
	place := f.Places[at]
	if place.Failure != "" || place.Checked {
		if f.isConfirmedByMonitoring(vm) {
			return noDoubt
		}
		return notAsked
	}
	domain, runs := place.domain(vm.ID)
	if !runs || isAnotherVM(domain, vm) {
		return notRunning
	}
	isDetached := func(disk oned.PersistentDisk) bool { return !disk.IsAmong(domain.Disks.Sources) }
	if domain.Disks != nil && slices.ContainsFunc(d.Needs.Persistent, isDetached) {
		return diskMissing
	}
	if domain.Disks == nil && len(d.Needs.Persistent) > 0 {
		return notAsked
	}
	if len(f.unlistedDisks(vm, vm.HostID)) > 0 {
		return diskUnlisted
	}
	return noDoubt
}

// isConfirmedByMonitoring reports whether OpenNebula's monitoring data replaces a response of the VM's host. That data shows
// only that the VM has run somewhere: it names no disks, and monitord stores it whichever host sends it. So it counts only
// for a hypervisor that keepone can never query, and for a VM without a disk that another VM could have got (I3).
func (f Comparison) isConfirmedByMonitoring(vm oned.VM) bool {
	d := f.Details[vm.ID]
	runsElsewhere := slices.ContainsFunc(f.Places, func(p Place) bool {
		_, runs := p.domain(vm.ID)
		return runs
	})
	if f.Offers[vm.HostID].HasLibvirt() || len(d.Needs.Persistent) > 0 || runsElsewhere {
		return false
	}
	return d.State == oned.StateActive && d.Heard.After(f.turned())
}

// describe returns a doubt as the reason of one VM or of several.
func (f Comparison) describe(d doubt) string {
	switch d {
	case notAsked:
		return fmt.Sprintf("listed as active before %s, on a host that keepone could not query since", f.turn())
	case diskMissing:
		return fmt.Sprintf("running without a persistent disk that OpenNebula lists from before %s", f.turn())
	case diskUnlisted:
		return fmt.Sprintf("running with a disk that OpenNebula has not listed since %s", f.turn())
	default:
		return fmt.Sprintf("listed as active before %s, and not found running since", f.turn())
	}
}

// isListedAsUnconfirmed reports whether a finding is about an unconfirmed VM, and has nothing more exact to say.
func (f Comparison) isListedAsUnconfirmed(one Finding) bool {
	return slices.Contains(f.Unconfirmed.VMs, one.VM) && !one.makesDisks()
}

// unconfirmedFindings returns a finding for each unconfirmed VM that has none yet.
func (f Comparison) unconfirmedFindings(found ...[]Finding) []Finding {
	others := slices.Concat(found...)
	var all []Finding
	for _, vm := range f.VMs {
		_, isListed := slices.BinarySearch(f.Unconfirmed.VMs, vm.ID)
		if !isListed || slices.ContainsFunc(others, func(one Finding) bool { return one.VM == vm.ID }) {
			continue
		}
		doubt := cmp.Or(f.doubtAbout(vm), notRunning)
		machine, _ := opennebula.MachineOf(&f.State, vm.Host)
		all = append(all, Finding{HostID: vm.HostID, InStatus: true, Finding: opennebula.Finding{
			Host: vm.Host, Node: machine, VM: vm.ID, Name: vm.Name, State: vmstate.OfListed(vm).Name, Needs: opennebula.NeedsOperator,
			Reason: "it is " + f.describe(doubt) + ". " + f.adviceFor(vm, doubt), Command: OrderShow.command(vm.ID, host{}),
		}})
	}
	return all
}

// adviceFor returns what an operator should do about an unconfirmed VM.
func (f Comparison) adviceFor(vm oned.VM, d doubt) string {
	const ifEpilogFails = ", and use `onevm recover --success` if that ends in EPILOG_FAILURE" // its disks may be gone already
	taken := f.takenDisks(vm.ID)
	switch {
	case d == diskMissing:
		return "Another VM may use that disk now, so keepone would not restart this one. Compare with `virsh domblklist` on its host. " +
			"Then power the VM off, and remove the disk with `onevm disk-detach`"
	case d == diskUnlisted:
		return fmt.Sprintf("OpenNebula may give %s to another VM, and would start this one without it, so keepone would not restart it. "+
			"Power the VM off, and add the disk again with `onevm disk-attach`", strings.Join(f.unlistedDisks(vm, vm.HostID), ", "))
	case taken != "":
		return fmt.Sprintf("Never start it as it is, because %s. If it was deleted, terminate it again"+ifEpilogFails+". "+
			"Otherwise remove the disk with `onevm disk-detach` once OpenNebula shows POWEROFF", taken)
	}
	return "It may have been deleted since, and another VM may use its disks. If it was deleted, terminate it again" + ifEpilogFails + ". " +
		"If it is meant to run and no other VM has its disks, start it with `onevm resume` once OpenNebula shows POWEROFF. " +
		"To leave it off, set KEEPONE_RESTART = no"
}
