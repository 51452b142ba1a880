package reconcile

import (
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// phase groups the states of an active VM by what has to happen if its host or the front-end is lost.
type phase int

const (
	phaseOther    phase = iota // changes its disks, or stores them
	phaseRunning               // the state is right while the host runs
	phaseUnknown               // OpenNebula has lost it
	phaseFirst                 // its disks are prepared for the first time: there is nothing to lose
	phaseMove                  // its files are moved to the host
	phaseBoot                  // the hypervisor starts it
	phaseRestore               // the hypervisor loads its saved memory
	phaseMigrate               // it is on one of two hosts
	phaseAttached              // something is done beside the running VM, such as a backup
	phaseEnd                   // it is shut down or deleted
)

// States of an active VM that differ from the others of their phase.
const (
	saveMigrate   = "SAVE_MIGRATE"           // the hypervisor of the earlier host saves its memory
	moveUnknown   = "PROLOG_MIGRATE_UNKNOWN" // it starts here because its earlier host was lost
	bootUndeploy  = "BOOT_UNDEPLOY"          // it starts again after `onevm undeploy`
	moveOffFailed = "PROLOG_MIGRATE_POWEROFF_FAILURE"
	failureSuffix = "_FAILURE"
)

func phaseOf(lcm int) phase {
	switch name := oned.StateName(oned.StateActive, lcm); name {
	case "RUNNING":
		return phaseRunning
	case "UNKNOWN":
		return phaseUnknown
	case "PROLOG", "PROLOG_FAILURE":
		return phaseFirst
	case "BOOT_MIGRATE", "BOOT_SUSPENDED", "BOOT_STOPPED":
		return phaseRestore
	case moveUnknown, moveUnknown + failureSuffix: // OpenNebula moves no files then
		return phaseBoot
	case "MIGRATE", saveMigrate:
		return phaseMigrate
	case "SAVE_STOP", "SAVE_SUSPEND", "DISK_SNAPSHOT":
		return phaseAttached
	default:
		group, _, _ := strings.Cut(name, "_")
		return map[string]phase{"PROLOG": phaseMove, "BOOT": phaseBoot, "HOTPLUG": phaseAttached, "BACKUP": phaseAttached, "SHUTDOWN": phaseEnd, "CLEANUP": phaseEnd}[group]
	}
}

// hasFailed reports whether OpenNebula itself has ended the operation.
func hasFailed(lcm int) bool {
	return strings.HasSuffix(oned.StateName(oned.StateActive, lcm), failureSuffix)
}

// judge returns what is to do about one VM of the host.
func (h host) judge(vm oned.VM, d oned.Details) []Finding {
	v := judged{host: h, vm: vm, d: d}
	switch {
	case h.power == powerOff:
		return v.onLostHost()
	case h.power == powerOn && vm.State == oned.StatePoweroff:
		return v.afterReboot()
	case h.power == powerOn && vm.State == oned.StateActive:
		return v.interrupted()
	}
	return nil // I3: the host may run it
}

// judged is a VM with all that is known of it.
type judged struct {
	host host
	vm   oned.VM
	d    oned.Details
}

// onLostHost is for a VM whose host is proven off (I3).
//
// No command that is ordered here can destroy a disk that has data. Only OrderRecreate deletes disks,
// and only those of a VM that has never run. The others end an operation or change OpenNebula's state.
func (v judged) onLostHost() []Finding {
	shared, phase := v.host.f.Shared[v.d.Last().Datastore], phaseOf(v.vm.LCM)
	switch {
	case v.vm.State != oned.StateActive:
		return v.offOnLostHost(shared)
	case phase == phaseRunning: // see host.findings
		return nil
	case phase != phaseFirst && !shared:
		return v.operator("its disks are only on "+v.host.Name+", which is off. Power that host on, then start the VM", OrderResume)
	case phase == phaseUnknown && v.vm.Resched:
		return v.toMove()
	case phase == phaseUnknown:
		return v.order(OrderResched, "its host is off, so it can start on another one")
	case !hasFailed(v.vm.LCM) && !(v.host.f.settled(v.host.f.Started) && v.host.f.settled(v.host.downSince)):
		return v.wait("its host is off. OpenNebula may still notice that the operation has failed")
	}
	return v.endOnLostHost(phase)
}

// endOnLostHost ends an operation that needs the host.
func (v judged) endOnLostHost(phase phase) []Finding {
	from, safe := v.hasLeft()
	switch {
	case phase == phaseFirst && !safe:
		return v.mayRunOn(from, OrderRecreate)
	case phase == phaseFirst:
		return v.order(OrderRecreate, "its host is off, and it has never run there")
	case phase == phaseBoot && !safe:
		return v.mayRunOn(from, OrderSuccess)
	case phase == phaseBoot || phase == phaseRestore: // elsewhere it boots from its disks
		return v.order(OrderSuccess, "its host is off. OpenNebula moves only VMs that it counts as running, so this is the first step")
	case phase == phaseAttached:
		return v.order(OrderFailure, "its host is off, so the operation can't end")
	case phase == phaseMigrate:
		return v.operator("it was being migrated to "+v.host.Name+", which is off. --failure returns it to its earlier host. "+
			"If it does not run there, OpenNebula then shows POWEROFF, and `onevm resume` starts it", OrderFailure)
	case phase == phaseMove:
		return v.operator("its files were being moved to "+v.host.Name+", which is off. Power that host on first. "+v.moveAgain(), OrderShow)
	case phase == phaseEnd:
		return v.operator("its host is off, so the operation can't end. Files of it may be left there", OrderSuccess)
	}
	return v.operator("the operation needs "+v.host.Name+", which is off. Power that host on first", OrderRetry)
}

// moveAgain says how to end phaseMove. OpenNebula's transfer drivers copy the VM's directory, delete it at
// its origin, and only then report success. A repetition begins by deleting the copy.
func (v judged) moveAgain() string {
	origin := "its earlier host"
	if state := v.state(); strings.HasPrefix(state, "PROLOG_RESUME") || strings.HasPrefix(state, "PROLOG_UNDEPLOY") {
		origin = "the front-end"
	}
	return "If the VM's directory below /var/lib/one/datastores is complete on " + origin + ", use `onevm recover --retry`. " +
		"Otherwise use --success: --retry would delete the only copy"
}

// interrupted is for a VM on a host that runs. Its operation has lost its driver if it began before
// the front-end was started.
//
// OrderRetry can't start a VM twice: the hypervisor refuses a second one with the same name, and
// hasLeft checks the earlier host. It repeats only what is safe to repeat. The disks of a new VM are
// prepared from its images again. Moved files could be deleted, and a saved memory that is loaded
// again after the VM has run does not fit to its disks: these are left to an operator.
func (v judged) interrupted() []Finding {
	if hasFailed(v.vm.LCM) {
		return v.failed()
	}
	f, phase, state := v.host.f, phaseOf(v.vm.LCM), v.state()
	began := v.began()
	if phase == phaseRunning || phase == phaseUnknown || phase == phaseAttached || began.IsZero() {
		return nil
	}
	if again := v.ordered(OrderRetry); again.After(began) {
		began = again
	}
	lost := began.Before(f.Started)
	switch {
	case !lost && (phase != phaseBoot || f.Wall.Sub(began) < longestBoot):
		return nil // it may still be running
	case !f.settled(f.Started):
		return v.wait("it was interrupted by the restart of the front-end. OpenNebula may still correct its state")
	case state == saveMigrate:
		return v.operator("its migration to "+v.host.Name+" was interrupted. Check with `virsh list` on its earlier host. "+
			"If it still runs there, use --failure, otherwise --success", OrderFailure)
	case phase == phaseMigrate:
		return v.operator("its migration was interrupted. Check with `virsh list` on both hosts where it runs. "+
			"If it runs on "+v.host.Name+", use --success, otherwise --failure", OrderSuccess)
	case phase == phaseMove:
		return v.operator("the move of its files to "+v.host.Name+" was interrupted. Wait until nothing is copied any more. "+v.moveAgain(), OrderShow)
	case phase == phaseRestore:
		return v.operator("it was being started from its saved memory. If it has certainly not run since, use `onevm recover --retry`. "+
			"If it may have run, that would damage its disks: use --success, and `onevm resume` when OpenNebula shows POWEROFF", OrderShow)
	case phase == phaseOther:
		return v.operator("the operation was interrupted. `onevm show` has its progress", OrderRetry)
	}
	if from, safe := v.hasLeft(); !safe {
		return v.mayRunOn(from, OrderRetry)
	}
	switch {
	case state == bootUndeploy: // a retry of this state looks for a saved memory, and one of its failure does not
		return v.order(OrderFailure, "its start was interrupted by the restart of the front-end. This is the first step")
	case !lost:
		return v.order(OrderRetry, "it has been starting for longer than a hypervisor needs")
	}
	return v.order(OrderRetry, "its deployment was interrupted by the restart of the front-end")
}

func (v judged) mayRunOn(earlier string, next Order) []Finding {
	return v.operator("it was to start here because "+earlier+" was lost, which is not proven off. Make sure that it does not run there", next)
}

// failed is for an operation on a host that runs, and that OpenNebula has ended with a failure. It is
// the business of the VM's owner, unless it follows from a lost host or from an order of keepone.
func (v judged) failed() []Finding {
	retried := v.ordered(OrderRetry)
	switch began := v.began(); {
	case v.state() == moveOffFailed:
		return v.movedWhileOff()
	case v.state() == "PROLOG_FAILURE" && v.ordered(OrderRecreate).After(retried):
		return v.order(OrderRetry, "what its first deployment had left was in the way, and is removed now")
	case v.state() == bootUndeploy+failureSuffix && v.ordered(OrderFailure).After(retried):
		return v.order(OrderRetry, "its start was interrupted by the restart of the front-end. This is the second step")
	case !began.IsZero() && retried.After(began):
		return v.operator("keepone has repeated the operation, and it failed. `onevm show` has the reason", OrderRetry)
	}
	return nil
}

// movedWhileOff is for a VM that was off when its host was lost. The host hook has it moved too. That
// fails with disks on Ceph, because OpenNebula wants to copy its other files, which it creates again
// at each start.
func (v judged) movedWhileOff() []Finding {
	n := len(v.d.Placements)
	if n < 2 || v.d.Last().Driver != "ceph" {
		return nil
	}
	h, known := v.host.f.hostWith(v.d.Placements[n-2].HostID)
	switch {
	case !known:
	case v.d.HostFiles && h.power == powerOff:
		return v.operator("its UEFI variables or its TPM are only on "+h.Name+", which is off. Power that host on first. "+
			"With --success it starts without them, and Windows may ask for its BitLocker recovery key", OrderRetry)
	case v.d.HostFiles && h.power == powerOn:
		return v.operator("its UEFI variables or its TPM are still on "+h.Name+", which runs again", OrderRetry)
	case h.power == powerOff:
		return v.order(OrderSuccess, "it was off when "+h.Name+" was lost, and its disks are on Ceph. It stays off, and can be started here")
	}
	return nil
}

// state returns the name of the VM's state.
func (v judged) state() string { return oned.StateName(v.vm.State, v.vm.LCM) }

// ordered returns when keepone last ran the order for this VM, or the zero time.
func (v judged) ordered(o Order) time.Time { return v.host.f.Ordered(o.command(v.vm.ID, v.host)) }

// began returns when the present operation began, or the zero time if OpenNebula does not record that.
func (v judged) began() time.Time {
	last := v.d.Last()
	switch name := v.state(); {
	case name == "BOOT_UNKNOWN": // it has the time of the start before
		return time.Time{}
	case strings.HasPrefix(name, "PROLOG"):
		return last.Prolog
	case strings.HasPrefix(name, "BOOT"):
		return last.Run
	case strings.HasPrefix(name, "EPILOG"):
		return last.Epilog
	case phaseOf(v.vm.LCM) == phaseMigrate:
		return last.Start
	}
	return time.Time{}
}

// hasLeft reports whether the VM can't run on its earlier host any more, and returns the name of that.
// OpenNebula saves or stops a VM before it moves it, unless it has lost it (I3).
func (v judged) hasLeft() (from string, safe bool) {
	if len(v.d.Placements) < 2 || !slices.Contains([]string{"PROLOG", "BOOT", moveUnknown}, strings.TrimSuffix(v.state(), failureSuffix)) {
		return "", true
	}
	before := v.d.Placements[len(v.d.Placements)-2]
	stopped := before.Action != oned.ActionMigrate && before.Action != oned.ActionRecreate
	if stopped || before.HostID == v.host.ID || before.Run.IsZero() {
		return "", true
	}
	for _, h := range v.host.f.Hosts {
		if h.ID == before.HostID {
			earlier := v.host.f.host(h)
			return before.Host, earlier.power == powerOff || earlier.downSince.After(before.Run)
		}
	}
	return before.Host, false
}

// afterReboot is for a VM that is off on a host that runs. If the host has rebooted, OpenNebula sets
// the VMs that ran there to POWEROFF, and starts none of them.
func (v judged) afterReboot() []Finding {
	if !v.host.endedWith(v.d.Last()) {
		return v.offSinceMove() // otherwise it was shut down before, or its guest has shut itself down
	}
	if v.host.State != oned.HostMonitored {
		return v.wait("it ran until its host rebooted. OpenNebula does not monitor the host yet")
	}
	return v.order(OrderResume, "it ran until its host rebooted")
}

func (v judged) finding(needs opennebula.Needs, reason, command string) []Finding {
	return []Finding{{HostID: v.host.ID, Finding: opennebula.Finding{
		Host: v.host.Name, Node: v.host.machine, VM: v.vm.ID, Name: v.vm.Name, State: v.state(),
		Reason: reason, Command: command, Needs: needs,
	}}}
}

func (v judged) wait(reason string) []Finding { return v.finding(opennebula.NeedsWait, reason, "") }

func (v judged) operator(reason string, o Order) []Finding {
	return v.finding(opennebula.NeedsOperator, reason, o.command(v.vm.ID, v.host))
}

func (v judged) order(o Order, reason string) []Finding {
	found := v.finding(opennebula.NeedsCommand, reason, o.command(v.vm.ID, v.host))
	found[0].Order = o
	return found
}
