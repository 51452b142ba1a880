package reconcile

import (
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file is about VMs on a host that is up.

// onLiveHost returns the findings for an active VM whose operation, if it has one, has not failed.
func (c vmCase) onLiveHost() []Finding {
	switch {
	case c.state.Phase == vmstate.Running:
		return nil
	case c.state.Phase == vmstate.Unknown:
		return c.lostTrack()
	case c.isSuspect():
		return interrupted(c.finishOperation())
	case c.state.Phase == vmstate.ShuttingDown:
		return c.unfinishedShutdown()
	}
	return nil
}

// ranBeforeReboot reports whether the VM's host has booted since OpenNebula recorded the VM's start.
func (c vmCase) ranBeforeReboot() bool {
	return vmstate.RunsSince(c.details, c.details.Last()).Before(c.host.downSince)
}

// lostTrack returns the findings for a VM in UNKNOWN. OpenNebula corrects that state only if it monitors the host.
func (c vmCase) lostTrack() []Finding {
	switch {
	case c.ranBeforeReboot():
		return ifAbsent(c.startAfterReboot())
	case c.host.lost(), !c.host.f.settled(c.host.f.Started): // the host has a finding of its own
		return nil
	}
	return ifAbsent(c.operator(reasonLostTrack, OrderResume))
}

const reasonLostTrack = "OpenNebula has lost track of it, and its host does not run it. Start it if it is meant to run"

// unfinishedShutdown returns the findings for a VM that is being shut down. OpenNebula does not record when that began.
func (c vmCase) unfinishedShutdown() []Finding {
	if !c.host.f.settled(c.host.f.Started) && !c.ranBeforeReboot() {
		return nil
	}
	return ifAbsent(c.order(orders[c.state.HostUp], "it was being shut down, and its host does not run it any more"))
}

// howToFinishMove explains the choice for a move of files. OpenNebula's transfer drivers copy the VM's directory, delete
// it at its origin, and only then report success. A retry begins by deleting the copy.
func (c vmCase) howToFinishMove() string {
	origin := "its earlier host"
	if strings.HasPrefix(c.state.Name, "PROLOG_RESUME") || strings.HasPrefix(c.state.Name, "PROLOG_UNDEPLOY") {
		origin = "the front-end"
	}
	return "If the VM's directory below /var/lib/one/datastores is complete on " + origin + ", use `onevm recover --retry`. " +
		"Otherwise use --success: --retry would delete the only copy"
}

// failed handles an operation that OpenNebula has given up. The failure is left to the VM's owner, unless it was caused by a
// lost host or by a command from keepone.
func (c vmCase) failed() []Finding {
	began, retried := vmstate.Began(c.details), c.ordered(OrderRetry)
	switch {
	case c.state.Name == "PROLOG_MIGRATE_POWEROFF_FAILURE":
		return c.movedWhileOff()
	case c.state.Name == "PROLOG_FAILURE" && c.ordered(OrderRecreate).After(retried):
		return c.order(OrderRetry, "leftovers of its first deployment were in the way, and have been removed")
	case c.state.Name == "BOOT_UNDEPLOY_FAILURE" && c.ordered(OrderFailure).After(retried):
		return c.order(OrderRetry, "its start was interrupted by the restart of the front-end. This is the second step")
	case began.IsZero():
		return nil
	case c.state.Name == "EPILOG_FAILURE" && !c.details.NeedsCopyBack && retried.After(began):
		// OpenNebula's script for Ceph fails at an image that is gone, so another retry would fail too.
		return interrupted(c.operator("keepone has repeated the removal of its files, and that has failed, perhaps because some were gone. "+
			"The command deletes the VM. Remove what `onevm show` lists of its disks and its directory afterwards", OrderSuccess))
	case c.wasContinuedAfter(began):
		return interrupted(c.operator("keepone has continued its interrupted operation, and that has failed. `onevm show` shows the reason", c.orderToRepeat()))
	case retried.After(began):
		return interrupted(c.operator("keepone has repeated the operation, and it failed. `onevm show` shows the reason", OrderRetry))
	case c.host.wasLostDuring(began) && !c.details.Needs.NoRestart:
		return c.operator("the operation failed when its host was lost, and the host is back. `onevm show` shows the error", c.orderToRepeat())
	}
	return nil
}

// wasContinuedAfter reports whether an operation that began at that time is the next step after an order of keepone.
func (c vmCase) wasContinuedAfter(began time.Time) bool {
	const nextStep = 10 * time.Minute // covers the copy of a VM's disks
	for _, o := range []Order{OrderRetry, OrderSuccess, OrderFailure} {
		at := c.ordered(o)
		if !vmstate.IsBefore(began, at) && began.Sub(at) < nextStep && !c.ordered(OrderRetry).After(began) {
			return true
		}
	}
	return false
}

// orderToRepeat returns a retry where that can't destroy anything.
func (c vmCase) orderToRepeat() Order {
	if c.state.HostUp == vmstate.Retry || c.state.Name == "EPILOG_FAILURE" {
		return OrderRetry
	}
	return OrderShow
}

// operationTime is how long before the loss of a host an operation may have begun that the loss has interrupted.
const operationTime = 15 * time.Minute

// wasLostDuring reports whether the host was lost soon after an operation began, or was already away.
func (h host) wasLostDuring(began time.Time) bool {
	return began.Before(h.downSince) && began.After(h.lastHeard().Add(-operationTime))
}

// movedWhileOff handles a VM that was off when its host was lost. The host hook moves such a VM too. The move fails with
// disks on Ceph, because OpenNebula tries to copy the VM's other files, although it recreates them at each start.
func (c vmCase) movedWhileOff() []Finding {
	earlier, known := c.host.f.hostWith(vmstate.Previous(c.details).HostID)
	if !known || c.details.Last().Driver != "ceph" {
		return nil
	}
	hasHostFiles := vmstate.HasFilesOnHost(c.details, earlier.offer())
	switch {
	case hasHostFiles && earlier.power == hoststate.Off:
		return c.operator("its UEFI variables or its TPM are only on "+earlier.Name+", which is off. Power that host on first. "+
			"With --success it starts without them, and Windows may ask for its BitLocker recovery key", OrderRetry)
	case hasHostFiles && earlier.power == hoststate.Up:
		return c.operator("its UEFI variables or its TPM are still on "+earlier.Name+", which runs again", OrderRetry)
	case earlier.power == hoststate.Off:
		return c.order(OrderSuccess, "it was off when "+earlier.Name+" was lost, and its disks are on Ceph. It stays off, and can be started here")
	}
	return nil
}

// afterReboot returns the findings for a VM in POWEROFF. If its host has rebooted, OpenNebula sets the VMs that ran there
// to that state, and starts none of them.
func (c vmCase) afterReboot() []Finding {
	switch {
	case !c.host.endedWith(c.details, c.details.Last()): // it was shut down before, or its guest has shut itself down
		return c.offSinceMove()
	case c.mayHaveRunSinceReboot():
		return nil
	case c.host.State != oned.HostMonitored:
		return c.wait("it ran until its host rebooted. OpenNebula does not monitor the host yet")
	}
	return c.startAfterReboot()
}

// startAfterReboot returns the order for a VM that has stopped with its host, according to OpenNebula's history.
func (c vmCase) startAfterReboot() []Finding {
	found := c.orderUnlessElsewhere(orders[c.state.HostUp], "it ran until its host rebooted")
	for i := range found {
		found[i].isForReboot = true
	}
	return found
}

// mayHaveRunSinceReboot reports whether OpenNebula has noticed the VM's end too late for its host's reboot to be the cause.
// Somebody has then started it from UNKNOWN, which leaves no trace in its history, and its guest has shut down since.
func (c vmCase) mayHaveRunSinceReboot() bool {
	noticed, couldNotice := c.details.Last().RunEnd, c.host.downSince
	if started := c.host.f.Started; started.After(couldNotice) && started.Before(noticed) {
		couldNotice = started
	}
	return noticed.Sub(couldNotice) > hookTime
}
