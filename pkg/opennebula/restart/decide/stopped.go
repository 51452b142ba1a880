package decide

import (
	"cmp"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file contains the steps for the VMs that keepone has shut down because of an outage. No loss counts such a VM as hit. Once
// the VM is due, it gets the same commands as one that was hit, with the same checks (I3).

// transferLag is more than a source needs to begin the transfer of a VM, if it had received the command before the
// front-end stopped.
const transferLag = 30 * time.Second

// StoppedSet is the row of the front-end during one pass. VMs also has those of OnNodes that belong to this front-end.
type StoppedSet struct {
	opennebula.Stopped
	NewestTurn   core.Time // of the newest rollback or restore
	IsTurnedBack bool      // the front-end's volume was rolled back or restored after the shutdown
	DriversEnded bool      // the front-end has restarted after the shutdown
	MayMove      bool      // keepone restarts the VMs of lost hosts
}

func (set StoppedSet) Has(vm int) bool {
	_, found := slices.BinarySearch(set.VMs, vm)
	return found
}

// DueOn returns the stopped VMs of a host that are due to start now.
func (s *Inventory) DueOn(h *Host) []int {
	var vms []int
	for _, vm := range s.VMs {
		if s.Stopped.Due != 0 && s.Stopped.Has(vm.ID) && vm.HostID == h.ID {
			vms = append(vms, vm.ID)
		}
	}
	return vms
}

// noteShutdown records what a pass has seen of a stopped VM that is due.
func (v *Record) noteShutdown(c vmCase) {
	if c.hasNoProcess() {
		v.downAfter = c.Stopped.Since
	}
	if c.isConfirmedRunning() {
		v.ranAfter = c.Stopped.NewestTurn
	}
	v.onSourceSince = c.staysOnSourceSince()
}

// hasNoProcess reports whether the VM is known not to run.
func (c vmCase) hasNoProcess() bool {
	if c.state.Phase == vmstate.Migrating {
		return false // OpenNebula lists the VM on the target while the source still runs it
	}
	if !c.own.HasLibvirt() {
		return c.state.Phase == vmstate.PoweredOff
	}
	return c.own.IsOff() || c.hasConfirmedAbsence(c.own)
}

// isConfirmedRunning reports whether the VM runs on the host that OpenNebula's current database lists.
func (c vmCase) isConfirmedRunning() bool {
	isListedByHost := c.hasCurrentResponse(c.own) && c.own.Domains.Has(c.VM)
	return c.state.Phase == vmstate.Running && isListedByHost && !c.isUnconfirmed()
}

// staysOnSourceSince returns since when a VM has run only on the source of a live migration that has lost its driver with the
// front-end. It returns the zero time for any other VM.
func (c vmCase) staysOnSourceSince() time.Time {
	hasLostDriver := c.state.Name == "MIGRATE" && vmstate.IsBefore(vmstate.Began(c.details), c.Started)
	if !hasLostDriver {
		return time.Time{}
	}
	if !c.Asked {
		return c.record.onSourceSince
	}
	source := c.Host(vmstate.Previous(c.details).HostID)
	isPaused, exists := source.Domains[c.VM]
	runsOnSource := c.hasCurrentResponse(source) && exists && !isPaused
	if !runsOnSource || !c.hasConfirmedAbsence(c.own) {
		return time.Time{}
	}
	return cmp.Or(c.record.onSourceSince, c.Now)
}

// hasStayedOnSource reports whether both hosts have confirmed, for transferLag, that such a migration does not continue.
// OpenNebula would keep the state forever.
func (c vmCase) hasStayedOnSource() bool {
	if !c.Asked || c.record.onSourceSince.IsZero() {
		return false
	}
	due := c.record.onSourceSince.Add(transferLag)
	source := c.Host(vmstate.Previous(c.details).HostID)
	return source.AskedAt.After(due) && c.own.AskedAt.After(due)
}

func (c vmCase) outageLasts() bool { return c.Stopped.Due == 0 }

func (vmCase) waitForPower() Decision {
	return WaitFor(opennebula.ForHost, "keepone has shut it down, and starts it when the power is back")
}

// isDoubtful reports whether OpenNebula's record of a stopped VM may be older than a rollback or restore.
func (c vmCase) isDoubtful() bool {
	// A VM that has run since the rollback is like any other one, whose host may be lost.
	hasRunSinceTurn := c.Stopped.NewestTurn != 0 && c.record.ranAfter == c.Stopped.NewestTurn
	isOlderThanTurn := c.Stopped.IsTurnedBack || slices.Contains(c.Stopped.Doubtful, c.VM)
	return (isOlderThanTurn && !hasRunSinceTurn) || c.isUnconfirmed()
}

func (c vmCase) isGivenUpAfterShutdown() bool {
	return c.isGivenUp() || (c.isStoppedByUser() && !c.isDoubtful())
}

// unlessDoubtful replaces every command for a doubtful VM (I3).
func (c vmCase) unlessDoubtful(d Decision) Decision {
	hasStep := d.Moves || d.Command != vmstate.None
	if !hasStep || !c.isDoubtful() {
		return d
	}
	return WaitFor(opennebula.ForOperator, "OpenNebula's record of it is older than the rollback or restore. Check its disks, then run `onevm resume %d`", c.VM)
}

// onlyOnOwnHostIfExcluded gives up a VM with KEEPONE_RESTART = no that needs more than a start on its own host. That attribute
// is about crashes, so it does not prevent the start itself.
func (c vmCase) onlyOnOwnHostIfExcluded(d Decision) Decision {
	needsMore := (d.Moves || d.Outcome == Waiting) && (c.own.IsOff() || d.WaitsFor == opennebula.ForOperator)
	if c.details.Needs.NoRestart && needsMore && !c.outageLasts() {
		return Decision{Outcome: LeftOff}
	}
	return d
}

// isGivenUp reports whether a user has suspended, undeployed, deleted or recreated the VM.
func (c vmCase) isGivenUp() bool {
	switch c.state.Phase {
	case vmstate.Resting, vmstate.CleaningUp, vmstate.Deleting, vmstate.Preparing:
		return true
	case vmstate.ShuttingDown:
		return !c.isPoweringOff()
	}
	return false
}

func (c vmCase) isPoweringOff() bool { return c.state.Name == "SHUTDOWN_POWEROFF" }

// isStoppedByUser reports whether somebody else than keepone has run `onevm poweroff`.
func (c vmCase) isStoppedByUser() bool {
	action := c.details.Last().Action
	isByCommand := action == oned.ActionPoweroff || action == oned.ActionPoweroffHard
	isOff := c.state.Phase == vmstate.PoweredOff || c.isPoweringOff()
	return isOff && isByCommand && !slices.Contains(c.Stopped.ByOpenNebula, c.VM)
}

func (c vmCase) isOnUncoveredDeadHost() bool {
	return c.own.IsOff() && (!c.Stopped.MayMove || !c.own.HasLibvirt())
}

func (c vmCase) waitForUncoveredHost() Decision {
	return WaitFor(opennebula.ForHost, "%s is off, and keepone does not restart the VMs of that host elsewhere", c.own.Name)
}

func (c vmCase) hasLostHostDuringShutdown() bool {
	return c.own.IsOff() && (c.isPoweringOff() || c.state.Phase == vmstate.BusyWhileOff)
}

func (c vmCase) finishOnDeadHost() Decision { return Decision{Command: c.state.HostOff, Hangs: true} }

func (c vmCase) isBusyWhileOff() bool {
	return c.state.Phase == vmstate.BusyWhileOff || c.state.Phase == vmstate.MovingFilesWhileOff
}

func (c vmCase) hasOtherHypervisor() bool { return !c.own.HasLibvirt() }

// afterShutdown withholds a step while the VM's shutdown, or another operation, may still be in progress.
func (c vmCase) afterShutdown(d Decision) Decision {
	switch {
	case d.Outcome == RunsAgain && c.mayStillShutDown():
		return Decision{IsWatched: true}
	case d.Outcome == RunsAgain && c.isPoweringOff():
		d = Decision{Command: vmstate.Fail}
	}
	if d.Command != vmstate.None && c.own.IsUp() && c.mayHaveDriver() {
		if c.isPoweringOff() {
			return Decision{IsWatched: true}
		}
		return c.waitForOperation()
	}
	d.holdsTurn = d.Command == vmstate.ReportLost && c.own.IsUp() && !d.Moves
	return d
}

func (c vmCase) waitForOperation() Decision {
	return WaitFor(opennebula.ForOperator, "OpenNebula has not finished its operation %s", c.state.Name)
}

// mayStillShutDown reports whether the VM's process may be the one that got the shutdown request. That happens if the mains
// return in the middle of the shutdown.
func (c vmCase) mayStillShutDown() bool {
	// The boot alone proves nothing, because the first heartbeat of a host that has joined the cluster also counts as one.
	hasStartedAfterBoot := c.own.Machine.Down > c.Stopped.Since && c.details.Last().Start.After(c.Wall(c.Stopped.Since))
	wasDown := c.record.downAfter == c.Stopped.Since
	return !wasDown && !hasStartedAfterBoot && c.At < c.Stopped.Until
}

// mayHaveDriver reports whether an operation other than a start may still be in progress. Unlike after a loss, its host may
// have been up all the time.
func (c vmCase) mayHaveDriver() bool {
	if c.isStarting() || !c.state.HasDriver() || c.Now.Sub(c.record.since) > DriverTime {
		return false
	}
	began := vmstate.Began(c.details)
	if began.IsZero() {
		return !c.Stopped.DriversEnded && c.own.Machine.Down <= c.Stopped.Since
	}
	// The driver of a migration works on the source.
	source := c.Host(vmstate.Previous(c.details).HostID)
	isSourceLost := c.state.Phase == vmstate.Migrating && source.Machine.Down != 0 && c.Wall(source.Machine.Down).After(began)
	return !vmstate.IsBefore(began, c.Started) && !isSourceLost
}

// startWithoutLibvirt returns the decision for a host with another hypervisor, such as LXC. Only OpenNebula knows what
// runs there.
func (c vmCase) startWithoutLibvirt() Decision {
	switch {
	case !c.own.IsUp():
		return WaitFor(opennebula.ForHost, "%s does not respond", c.own.Name)
	case c.state.Phase == vmstate.Running:
		return Decision{Outcome: RunsAgain}
	case c.state.HasDriver() && c.Now.Sub(c.record.since) <= DriverTime:
		return Decision{IsWatched: c.state.Phase != vmstate.Booting}
	case c.state.Phase != vmstate.PoweredOff && c.state.Phase != vmstate.Unknown:
		return c.waitForOperation()
	}
	return c.startHere(vmstate.Resume)
}
