package reconcile

import (
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file finishes an operation that has lost its driver. It tells OpenNebula what has really happened on the host, and repeats
// only what is safe to repeat.
//
// A retry can't start a VM twice, because the hypervisor refuses a second one with the same name, and the earlier hosts are
// checked. The disks of a new VM are created from its images again.

// finishOperation returns the findings for a suspect VM on a host that is up.
func (c vmCase) finishOperation() []Finding {
	if !c.host.offer().HasLibvirt() {
		return c.finishWithoutLibvirt()
	}
	if instead, hasStopped := c.hasStopped(); !hasStopped {
		return instead
	}
	if c.state.Phase == vmstate.Migrating {
		return c.finishMigration()
	}
	here := c.remainsOn(c.host)
	if here.IsPaused {
		return c.operator("its operation was interrupted, and has left it paused. `virsh domstate --reason` on its host shows why. "+
			"Continue it there with `virsh resume`, or destroy it. keepone then finishes the operation", OrderShow)
	}
	switch c.state.Phase {
	case vmstate.Preparing, vmstate.Booting:
		return c.finishStart()
	case vmstate.Restoring:
		return c.finishRestore()
	case vmstate.Busy, vmstate.BusyWhileOff:
		return c.finishChange()
	case vmstate.MovingFiles, vmstate.MovingFilesWhileOff:
		return c.finishMove()
	case vmstate.ShuttingDown:
		if here.Exists {
			return c.verified(OrderFailure, "its shutdown was interrupted, and it still runs")
		}
		return c.verified(OrderSuccess, "it was being shut down, and its host does not run it any more")
	case vmstate.CleaningUp:
		return c.finishCleanup()
	case vmstate.Deleting:
		return c.operator("its removal from the host was interrupted. Some of its files may be left there", OrderSuccess)
	}
	return c.operator("its operation was interrupted, and keepone does not know this state", OrderShow)
}

// finishWithoutLibvirt handles a hypervisor that keepone can't query. OpenNebula corrects a start that has succeeded by itself.
func (c vmCase) finishWithoutLibvirt() []Finding {
	switch f := c.host.f; {
	case !f.settled(f.Started):
		return c.wait("its operation may have been interrupted. OpenNebula may still correct its state")
	case c.state.Phase == vmstate.Preparing, c.state.Phase == vmstate.Booting:
		return c.repeatStart()
	}
	return c.operator("its operation may have been interrupted. If its log shows no progress, finish it with `onevm recover`", OrderShow)
}

// verified is order for a command that follows from what the hosts have shown.
func (c vmCase) verified(o Order, reason string) []Finding {
	found := c.order(o, reason)
	found[0].isVerified = true
	return found
}

// succeeded returns the finding for a VM that runs as its operation intended.
func (c vmCase) succeeded(reason string) []Finding {
	found := c.verified(OrderSuccess, reason)
	found[0].SecurityGroups = c.details.SecurityGroups
	return found
}

func (c vmCase) finishStart() []Finding {
	if c.remainsOn(c.host).Exists && strings.HasPrefix(c.state.Name, "BOOT") {
		return c.succeeded("its start was interrupted by the restart of the front-end, and it runs")
	}
	return c.repeatStart()
}

func (c vmCase) repeatStart() []Finding {
	next := orders[c.state.HostUp]
	if next == OrderFailure {
		return c.order(next, "its start was interrupted by the restart of the front-end. This is the first step")
	}
	if vmstate.IsBefore(vmstate.Began(c.details), c.host.f.Started) {
		return c.orderUnlessElsewhere(next, "its deployment was interrupted by the restart of the front-end")
	}
	return c.orderUnlessElsewhere(next, "it has been starting for longer than a hypervisor needs")
}

// finishRestore loads the saved memory only if that has certainly not happened yet. It does not fit disks that have changed since.
func (c vmCase) finishRestore() []Finding {
	here := c.remainsOn(c.host)
	switch {
	case here.Exists:
		return c.succeeded("its start from its saved memory was interrupted, and it runs")
	case here.HasDirectory && !here.MayBeRestored && !c.hasRebootedSinceItBegan(c.host):
		return c.orderUnlessElsewhere(OrderRetry, "its start from its saved memory was interrupted before that was loaded")
	}
	return c.operator("it was being started from its saved memory. If it has certainly not run since, use `onevm recover --retry`. "+
		"If it may have run, that would damage its disks: use --success, and `onevm resume` when OpenNebula shows POWEROFF", OrderShow)
}

// hasRebootedSinceItBegan reports whether a host may have stopped in the middle of the VM's present placement.
func (c vmCase) hasRebootedSinceItBegan(h host) bool {
	return h.downSince.After(c.details.Last().Start)
}

// finishChange handles an operation on a VM that stays on its host.
func (c vmCase) finishChange() []Finding {
	here := c.remainsOn(c.host)
	switch name := c.state.Name; {
	case name == "HOTPLUG", name == "HOTPLUG_NIC":
		return c.finishHotplug()
	case name == "HOTPLUG_EPILOG_POWEROFF" && c.details.Hotplug.NeedsCopyBack:
		return c.checkCopyBack()
	case name == "HOTPLUG_EPILOG_POWEROFF": // with a failure it would keep a disk that may be gone
		return c.verified(OrderSuccess, "the removal of a disk was interrupted")
	case strings.HasPrefix(name, "DISK_RESIZE"): // with the wrong size, the next resize could shrink the disk
		return c.operator("the resize of a disk was interrupted. If `rbd info` or `qemu-img info` shows the new size, use --success, otherwise --failure", OrderFailure)
	case name == "DISK_SNAPSHOT_REVERT_POWEROFF":
		return c.operator("the return of a disk to a snapshot was interrupted, so its content is undefined. Repeat `onevm disk-snapshot-revert` after this command", OrderFailure)
	case strings.HasPrefix(name, "SAVE_") && !here.Exists && !c.ranBeforeReboot():
		return c.verified(OrderSuccess, "its memory was being saved, and its host has finished that")
	}
	return c.verified(OrderFailure, "its operation was interrupted. Its owner can repeat it afterwards")
}

// finishHotplug makes the database agree with the domain. Whether the device was being attached or detached, a success keeps
// it in the database, and a failure removes it there. OpenNebula may then give a disk to another VM (I3).
func (c vmCase) finishHotplug() []Finding {
	hotplug := c.details.Hotplug
	switch {
	case hotplug.Device == "":
		return c.operator("a hotplug was interrupted. If `virsh dumpxml` on its host shows the device, use --success, otherwise --failure", OrderSuccess)
	case slices.Contains(c.remainsOn(c.host).Devices, hotplug.Device):
		return c.succeeded("a hotplug was interrupted, and it has the device " + hotplug.Device)
	case hotplug.NeedsCopyBack:
		return c.checkCopyBack()
	}
	return c.verified(OrderFailure, "a hotplug was interrupted, and it does not have the device "+hotplug.Device)
}

func (c vmCase) checkCopyBack() []Finding {
	return c.operator("its operation was interrupted, and the newest data of a persistent disk may be only in its directory below "+
		"/var/lib/one/datastores. Save that first, then finish the operation with `onevm recover`", OrderShow)
}

// finishMigration handles a migration that has not left its first state. OpenNebula lists the VM on the target.
func (c vmCase) finishMigration() []Finding {
	source := c.source()
	there, here := c.remainsOn(source), c.remainsOn(c.host)
	isGoneThere := source.power == hoststate.Off || (source.power == hoststate.Up && !there.Exists)
	switch isLive := c.state.Name == "MIGRATE"; {
	case there.Runs() && !here.Exists:
		return c.verified(OrderFailure, "its migration was interrupted, and it still runs on "+source.Name)
	case isLive && here.Runs() && isGoneThere:
		return c.succeeded("its migration was interrupted, and it has arrived")
	case !isLive && !there.Exists && there.HasDirectory && !c.hasRebootedSinceItBegan(source):
		return c.verified(OrderSuccess, "its migration was interrupted after "+source.Name+" had stopped it")
	case !isLive:
		return c.operator("its migration to "+c.host.Name+" was interrupted. Check with `virsh list` on its earlier host. "+
			"If it still runs there, use --failure, otherwise --success", OrderFailure)
	}
	return c.operator("its migration was interrupted. Check with `virsh list` on both hosts where it runs. "+
		"If it runs on "+c.host.Name+", use --success, otherwise --failure", OrderSuccess)
}

// directoryDrivers move a VM as one directory: they copy it, and delete it at its origin only after that.
var directoryDrivers = []string{"ceph", "shared", "qcow2", "ssh", "local"}

// movesOneDirectory reports whether the existence of the VM's directory shows where its files are.
func (c vmCase) movesOneDirectory() bool {
	keepsDatastore := !isColdMigration(c.state) || vmstate.Previous(c.details).Datastore == c.details.Last().Datastore
	return keepsDatastore && slices.Contains(directoryDrivers, c.details.Last().Driver)
}

// finishMove handles the move of a VM's files to its host. A retry begins by deleting the copy.
func (c vmCase) finishMove() []Finding {
	source := c.source()
	if source.power == hoststate.Up && c.movesOneDirectory() && !c.hasRebootedSinceItBegan(source) && !c.hasRebootedSinceItBegan(c.host) {
		if c.remainsOn(source).HasDirectory {
			return c.order(OrderRetry, "the move of its files was interrupted, and they are still on "+source.Name)
		}
		if c.remainsOn(c.host).HasDirectory {
			return c.order(OrderSuccess, "the move of its files was interrupted after they had arrived")
		}
	}
	if c.state.Name == "RESTORE" {
		return c.operator("the restore of its disks was interrupted, so their content is undefined. Repeat `onevm restore` after this command", OrderFailure)
	}
	return c.operator("the move of its files to "+c.host.Name+" was interrupted. "+c.howToFinishMove(), OrderShow)
}

// finishCleanup handles the removal of a VM's files from its host, or their move to the front-end.
func (c vmCase) finishCleanup() []Finding {
	here := c.remainsOn(c.host)
	switch {
	case c.state.Name == "EPILOG" && c.details.NeedsCopyBack:
		return c.checkCopyBack()
	case c.state.Name == "EPILOG" && !here.HasDirectory && !c.hasRebootedSinceItBegan(c.host): // the directory is removed last
		return c.order(OrderSuccess, "the removal of its files was interrupted after they were gone")
	case c.state.Name == "EPILOG":
		return c.order(OrderRetry, "the removal of its files was interrupted")
	case !c.movesOneDirectory() || c.host.downSince.After(vmstate.Began(c.details)):
		return c.operator("the move of its files to the front-end was interrupted. If its directory below /var/lib/one/datastores is complete on its host, "+
			"use `onevm recover --retry`. Otherwise use --success: --retry would delete the only copy", OrderShow)
	case here.HasDirectory:
		return c.order(OrderRetry, "the move of its files to the front-end was interrupted, and they are still on its host")
	}
	return c.order(OrderSuccess, "the move of its files to the front-end was interrupted after they had arrived")
}
