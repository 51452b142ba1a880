package reconcile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// Place is a machine that may run VMs, with those that its hypervisor reports.
type Place struct {
	Name    string        // in OpenNebula, or in the cluster document
	HostID  int           // in OpenNebula; NoHost: it is none of its hosts
	Machine core.NodeName // empty: the cluster document does not have it
	VMs     []libvirt.VM
	// Failure is why the machine could not be queried. If it is empty, VMs lists all that run there. A machine that is
	// proven off runs none.
	Failure string
	Checked bool // it could not be queried, and an operator has checked it
	// Accepted means that an operator has checked the machine, so the states and disks of its own VMs delay no comparison.
	Accepted bool
}

// NoHost is the HostID of a machine that OpenNebula does not know as a host.
const NoHost = -1

// Comparison is what Compare decides from, beside the Facts.
type Comparison struct {
	Facts
	Service    core.ServiceName
	TurnedBack core.TurnedBack // of its volume
	Places     []Place         // empty: not queried
	// Later contains OpenNebula's VMs after the Places have responded. It is empty if they were not read again.
	Later []oned.VM
	// Unconfirmed is what Confirm has returned.
	Unconfirmed opennebula.Unconfirmed
	// Seen contains the VMs that keepone has shut down during an upgrade or a rollback.
	Seen map[int]opennebula.SeenVM
}

// OrdersVM reports whether the Places are needed: a command may start a VM, or a finding depends on what a host runs.
func OrdersVM(found []Finding) bool {
	return slices.ContainsFunc(found, func(f Finding) bool { return f.ifAbsent || (f.VM != opennebula.NoVM && f.Order != "") })
}

// Agrees reports whether every machine was queried, and runs only VMs that OpenNebula lists there. After a rollback or
// restore OpenNebula must also know that they run, and which disks they have open.
func (f Comparison) Agrees() bool {
	hasAllResponses := len(f.Places) > 0 && !slices.ContainsFunc(f.Places, func(p Place) bool { return p.Failure != "" })
	return hasAllResponses && len(f.misplaced()) == 0 && len(f.unknownWriters()) == 0
}

// Compare returns the findings without orders for VMs that run, or may run, elsewhere than OpenNebula
// believes. A second start would destroy their disks (I3).
func (f Comparison) Compare(found []Finding) []Finding {
	misplaced := slices.Concat(f.misplaced(), f.unknownWriters())
	all := make([]Finding, 0, len(found)+len(misplaced))
	for _, one := range found {
		switch {
		case one.Object != "" && one.Order != "" && (f.TurnedBack.Pending() || one.objectTime.Before(f.turned())):
			one = one.blocked(opennebula.NeedsOperator, fmt.Sprintf("OpenNebula knows its state only from before %s, and that work may have finished since", f.turn()), one.Command)
		case one.VM == opennebula.NoVM && (one.Order != OrderEnable || !f.TurnedBack.Pending()):
		case one.VM == opennebula.NoVM: // the host hook would start its VMs elsewhere
			one = one.blocked(opennebula.NeedsWait, "keepone first compares which VMs run where", "")
		case slices.ContainsFunc(misplaced, func(m Finding) bool { return m.VM == one.VM }):
			continue
		case f.isListedAsUnconfirmed(one): // it gets the finding of such a VM
			continue
		case one.ifAbsent && !f.saysAbsent(one.HostID, one.VM):
			continue
		default:
			one = f.checked(one)
		}
		all = append(all, one)
	}
	return slices.Concat(all, misplaced, f.unconfirmedFindings(all, misplaced), f.unasked())
}

// saysAbsent reports whether a host has responded, and does not run the VM.
func (f Comparison) saysAbsent(host, vm int) bool {
	return slices.ContainsFunc(f.Places, func(p Place) bool {
		_, runs := p.domain(vm)
		return p.HostID == host && p.Failure == "" && !runs
	})
}

// domain returns the VM with an ID, if the place runs it.
func (p Place) domain(vm int) (libvirt.VM, bool) {
	at := slices.IndexFunc(p.VMs, func(domain libvirt.VM) bool { return domain.ID == vm })
	if at < 0 {
		return libvirt.VM{}, false
	}
	return p.VMs[at], true
}

// silentTarget returns a host that may run the VM after a failed migration and has not responded (I3).
func (f Comparison) silentTarget(vm int) (Place, bool) {
	for _, possible := range vmstate.PossibleCopies(f.Details[vm]) {
		for _, p := range f.Places {
			if possible.IsFailedMigration() && p.HostID == possible.HostID && p.Failure != "" {
				return p, true
			}
		}
	}
	return Place{}, false
}

// checked returns the finding about a VM without its order if that could start a second copy.
func (f Comparison) checked(one Finding) Finding {
	runs := slices.ContainsFunc(f.Places, func(p Place) bool {
		return p.HostID == one.HostID && slices.ContainsFunc(p.VMs, func(vm libvirt.VM) bool { return vm.ID == one.VM })
	})
	unknown := slices.IndexFunc(f.Places, func(p Place) bool { return p.Failure != "" })
	target, isSilent := f.silentTarget(one.VM)
	switch {
	case one.Order == "":
	case isSilent && one.Order.Starts():
		return one.blocked(opennebula.NeedsOperator, fmt.Sprintf("since a migration it may run on %s, which keepone can't query: %s. "+
			"Use the command only if it does not run there", target.Name, target.Failure), one.Command)
	case runs && one.Order != OrderFailure && !one.isVerified:
		return one.blocked(opennebula.NeedsWait, "it runs there. OpenNebula corrects its state with the next report of the host", "")
	case one.Order == OrderRetry && !f.settledFor(one.HostID):
		// The hypervisor would refuse a second start, and OpenNebula would then remove the security groups of the VM.
		return one.blocked(opennebula.NeedsWait, "it may run there already. OpenNebula corrects its state with the first full report of the host", "")
	case f.TurnedBack.Pending() && len(f.Places) == 0:
		return one.blocked(opennebula.NeedsWait, "keepone first compares which VMs run where", "")
	case f.TurnedBack.Pending() && unknown >= 0:
		return one.blocked(opennebula.NeedsWait, fmt.Sprintf("since %s it may run on %s, which keepone can't query", f.turn(), f.Places[unknown].Name), "")
	case one.makesDisks() && f.beganBefore(one):
		return one.blocked(opennebula.NeedsOperator, fmt.Sprintf("OpenNebula knows it only from before %s. It may have run since, and this command deletes or recreates its disks", f.turn()), one.Command)
	case f.outdated(one) && one.isVerified:
		return one.blocked(opennebula.NeedsOperator, fmt.Sprintf("OpenNebula knows it only from before %s. By that record, %s", f.turn(), one.Reason), one.Command)
	case f.outdated(one):
		return one.blocked(opennebula.NeedsOperator, fmt.Sprintf("OpenNebula knows it only from before %s. It runs on no host. If it was not shut down or deleted since, start it", f.turn()), one.Command)
	}
	return one
}

// settledFor reports whether keepone or OpenNebula knows which VMs run on a host. Hosts report them all every 3
// minutes, whatever MONITORING_INTERVAL_HOST is.
func (f Comparison) settledFor(host int) bool {
	asked := slices.ContainsFunc(f.Places, func(p Place) bool { return p.HostID == host && p.Failure == "" })
	return asked || f.Wall.Sub(f.Started) >= Settle
}

func (f Finding) blocked(needs opennebula.Needs, reason, command string) Finding {
	f.Needs = needs
	f.Reason = reason
	f.Command = command
	f.Order = ""
	return f
}

// makesDisks reports whether the order replaces the disks of the VM with new ones from its images.
func (f Finding) makesDisks() bool {
	return f.Order == OrderRecreate || (f.Order == OrderRetry && vmstate.Named(f.State).Phase == vmstate.Preparing)
}

// outdated reports whether OpenNebula may be wrong about whether a VM is meant to run. A host that was lost after the
// rollback or restore ran the VM until then, if it has confirmed the VM.
func (f Comparison) outdated(one Finding) bool {
	at := slices.IndexFunc(f.Hosts, func(h oned.Host) bool { return h.ID == one.HostID })
	wasLostLater := at >= 0 && f.host(f.Hosts[at]).downSince.After(f.turned())
	d := f.Details[one.VM]
	stoppedBefore := d.State == oned.StatePoweroff && d.Last().RunEnd.Before(f.turned())
	if vmstate.IsUnconfirmed(f.Unconfirmed, one.VM, d, f.turned()) {
		return true
	}
	return f.beganBefore(one) && (!wasLostLater || stoppedBefore)
}

// beganBefore reports whether OpenNebula's record of a VM is older than the rollback or restore.
func (f Comparison) beganBefore(one Finding) bool {
	turned := f.turned()
	return !turned.IsZero() && vmstate.IsOlderThan(f.Details[one.VM], turned)
}

// IsFromBefore reports whether a VM is older than the state that the volume has got.
func (f Comparison) IsFromBefore(vm oned.VM) bool { return vm.Created.Before(f.turned()) }

// turned returns when the volume got another state, or the zero time.
func (f Comparison) turned() time.Time {
	if f.TurnedBack.Cause == "" {
		return time.Time{}
	}
	return f.wall(f.TurnedBack.At)
}

// turn names what has given the volume another state.
func (f Comparison) turn() string {
	switch f.TurnedBack.Cause {
	case core.TurnRollback:
		return "the rollback of the volume"
	case core.TurnRestore:
		return "the restore of the volume"
	case core.TurnClaim:
	}
	return "the volume was taken over"
}

// misplaced returns what to do about each VM that runs where OpenNebula does not have it.
func (f Comparison) misplaced() []Finding {
	known := make(map[int]oned.VM, len(f.VMs))
	for _, vm := range f.VMs {
		known[vm.ID] = vm
	}
	var all []Finding
	for _, place := range f.Places {
		for _, runs := range place.VMs {
			vm, has := known[runs.ID]
			stranger := !has || isAnotherVM(runs, vm)
			stop := shutdownCommand(runs.ID)
			one := Finding{HostID: place.HostID, Finding: opennebula.Finding{
				Host: place.Name, VM: runs.ID, Name: strings.TrimSpace(runs.Name), State: "not in OpenNebula", Needs: opennebula.NeedsOperator, Command: stop,
			}}
			switch {
			case stranger && has:
				one.Reason = fmt.Sprintf("it runs there, and OpenNebula has given its ID to another VM, %s, which would use the same disks. Shut one of them down", vm.Name)
			case stranger:
				one.Reason = "it runs there, and OpenNebula does not know it. A new VM can get its ID and its disks. Save what you need from it, then shut it down on that host"
			case f.mayRunOn(vm, place):
				continue
			default:
				one.Name, one.Host = vm.Name, cmp.Or(vm.Host, place.Name)
				one.State = oned.StateName(vm.State, vm.LCM)
				one.Reason = fmt.Sprintf("it runs on %s. Never start it in OpenNebula meanwhile: two copies destroy its disks. Shut it down on %[1]s, then %s", place.Name, f.resumeAdvice(runs))
			}
			if slices.ContainsFunc(f.Later, func(is oned.VM) bool {
				hasChanged := !has || is.HostID != vm.HostID || is.State != vm.State
				return is.ID == runs.ID && hasChanged
			}) {
				one = one.blocked(opennebula.NeedsWait, "OpenNebula has just started or moved it", "")
			}
			all = append(all, one)
		}
	}
	return all
}

// isAnotherVM reports whether a domain has the ID of a VM, and was created at another time.
func isAnotherVM(domain libvirt.VM, vm oned.VM) bool {
	return !domain.Created.IsZero() && !vm.Created.IsZero() && !domain.Created.Equal(vm.Created)
}

// mayRunOn reports whether OpenNebula expects a process of the VM on a place.
func (f Comparison) mayRunOn(vm oned.VM, place Place) bool {
	return (vm.HostID == place.HostID && isOn(vm)) || f.migratesFrom(vm, place)
}

// migratesFrom reports whether OpenNebula is migrating a VM from a place, so that the VM may run on two hosts. After a
// rollback or restore that migration is long over, and the VM may run on any host (I3).
func (f Comparison) migratesFrom(vm oned.VM, place Place) bool {
	if vmstate.OfListed(vm).Phase != vmstate.Migrating {
		return false
	}
	placements := f.Details[vm.ID].Placements
	if len(placements) < 2 {
		return !f.TurnedBack.Pending()
	}
	return placements[len(placements)-2].HostID == place.HostID
}

// isOn reports whether a VM can only be started on the host that OpenNebula has for it. The host's
// hypervisor refuses a second copy there.
func isOn(vm oned.VM) bool {
	return slices.Contains([]int{oned.StateActive, oned.StatePoweroff, oned.StateSuspended}, vm.State)
}

// unasked returns the findings about machines that could not be queried, as long as that keeps VMs from starting.
func (f Comparison) unasked() []Finding {
	if !f.TurnedBack.Pending() {
		return nil
	}
	var all []Finding
	for _, place := range f.Places {
		if place.Failure == "" {
			continue
		}
		all = append(all, Finding{HostID: place.HostID, Finding: opennebula.Finding{
			Host: place.Name, VM: opennebula.NoVM, State: "not asked", Needs: opennebula.NeedsOperator,
			Reason: fmt.Sprintf("since %s keepone has to know which VMs run there, but can't query the host: %s. Run `virsh list` there. "+
				"If it lists only VMs that OpenNebula shows on this host, or none, confirm that. Check every host that the command names", f.turn(), place.Failure),
			Command: f.checkedCommand(place),
		}})
	}
	return all
}

// checkedCommand returns the command with which an operator confirms a place. A confirmation counts for one call, so the
// command also names the other places that need one.
func (f Comparison) checkedCommand(checked Place) string {
	var names []string
	for _, place := range f.Places {
		isNamedAlready := place.Checked || place.Accepted
		if place.Name == checked.Name || place.Failure != "" || isNamedAlready {
			names = append(names, place.Name)
		}
	}
	return fmt.Sprintf("keepone opennebula reconcile %s --checked %s", f.Service, strings.Join(names, ","))
}

// Ask returns the machines that may run VMs: OpenNebula's hosts, and those of the cluster document that it does
// not know. off has those that are proven off, or whose VMs can't write.
func (f Facts) Ask() (places []Place, off []bool) {
	known := map[core.NodeName]bool{}
	for _, h := range f.Hosts {
		host := f.host(h)
		known[host.machine] = true
		places, off = append(places, Place{Name: h.Name, HostID: h.ID, Machine: host.machine}), append(off, host.power == hoststate.Off || f.isHarmless(host.machine))
	}
	for _, m := range f.State.Spec.Machines() {
		if !known[m.Name] && !m.Witness {
			host := f.host(oned.Host{ID: NoHost, Name: string(m.Name)})
			places, off = append(places, Place{Name: string(m.Name), HostID: NoHost, Machine: m.Name}), append(off, host.power == hoststate.Off || f.isHarmless(host.machine))
		}
	}
	return places, off
}

// isHarmless reports whether a storage fence covers every VM that a machine ran. Its release destroys them all before they
// could write again (I3). keepone's record of that is not turned back with the database.
func (f Facts) isHarmless(machine core.NodeName) bool {
	fence := opennebula.StorageFenceOf(&f.State, machine)
	loss, _ := opennebula.Losses.Get(&f.State, opennebula.LossKey(fence.Service, machine))
	isRecorded := loss.Value.Open && loss.Value.Down >= fence.Began
	mayWrite := func(vm int) bool { return !fence.Covers(vm) }
	blocksAllClients := fence.Step == opennebula.FenceBlocked && len(fence.Foreign) == 0
	return blocksAllClients && isRecorded && !slices.ContainsFunc(slices.Concat(loss.Value.DownVMs(), loss.Value.Left), mayWrite)
}

// IsOff reports whether a host of OpenNebula is proven off.
func (f Facts) IsOff(host int) bool {
	return slices.ContainsFunc(f.Hosts, func(h oned.Host) bool { return h.ID == host && f.host(h).power == hoststate.Off })
}
