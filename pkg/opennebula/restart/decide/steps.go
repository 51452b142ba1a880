package decide

import (
	"cmp"
	"time"

	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file contains the steps for a VM whose host is off, or is up. The table in package vmstate gives the next command for each
// of OpenNebula's states. A step decides whether that command is safe now, and otherwise what the VM waits for.

const (
	// DriverTime is more than a driver of OpenNebula needs to fail once its connections are closed, even if all its
	// threads were busy.
	DriverTime = 4 * time.Minute
	// quietTime is how long the front-end must have no process for a dead host until its drivers count as stopped.
	// A driver whose connection was closed often never reports the failure.
	quietTime = 4 * time.Second
	// untimedBoot is how long a start whose beginning OpenNebula does not record, such as BOOT_UNKNOWN, may take until
	// its driver counts as lost.
	untimedBoot = 30 * time.Second
	// connectTime is more than ssh tries to reach a host, which is 127 s by Linux's defaults.
	connectTime = 150 * time.Second
	// moveLag is more than OpenNebula needs between accepting a migration and its first state.
	moveLag = 10 * time.Second
)

// isUnconfirmed reports whether an earlier state of the database is the only evidence for the VM (I3). The disks of a
// VM in PROLOG count as empty, which such a state can't show even if the VM was found running.
func (c vmCase) isUnconfirmed() bool {
	if c.state.Phase == vmstate.Preparing && !c.Turned.IsZero() && vmstate.IsOlderThan(c.details, c.Turned) {
		return true
	}
	return vmstate.IsUnconfirmed(c.Unconfirmed, c.VM, c.details, c.Turned)
}

// isLeftOff reports whether the VM's user does not want it to run. An operation that fails returns a VM to RUNNING, so
// the state alone does not show that.
func (c vmCase) isLeftOff() bool {
	if c.IsKnownOff || c.details.Needs.NoRestart {
		return true
	}
	return !c.state.IsMeantToRun() && c.state.Phase != vmstate.PoweredOff
}

// withoutRefusedCommand replaces a command that OpenNebula has just refused by the reason.
func (c vmCase) withoutRefusedCommand(d Decision) Decision {
	refused := c.record.RefusedCommand
	if !d.Command.NeedsUnlock() || !refused.isRecent(c.Now) {
		return d
	}
	if d.Outcome == LeftOff {
		return Decision{Outcome: LeftOff}
	}
	return WaitFor(opennebula.ForOperator, "%s", refused.Text)
}

// finishOperation handles a VM that is not meant to run. It finishes the operation that the loss has interrupted, so that
// the VM does not keep its state, its disks and its capacity forever. It never starts the VM.
func (c vmCase) finishOperation() Decision {
	if !c.own.IsOff() {
		return c.finishShutdown()
	}
	switch c.state.Phase {
	case vmstate.Running, vmstate.ShuttingDown:
		return Decision{Outcome: LeftOff, Command: c.state.HostOff}
	case vmstate.Busy, vmstate.BusyWhileOff, vmstate.Migrating:
		return Decision{Outcome: LeftOff, Command: c.state.HostOff, Hangs: true}
	case vmstate.Booting, vmstate.Restoring:
		return c.afterDriver(Decision{Outcome: LeftOff})
	case vmstate.Preparing:
		if !vmstate.HasEverRun(c.details) { // its disks have no data, so they may be deleted
			return c.afterDriver(Decision{Outcome: LeftOff})
		}
	}
	return Decision{Outcome: LeftOff}
}

// finishShutdown completes the shutdown of a VM whose host is back and does not run it.
func (c vmCase) finishShutdown() Decision {
	switch {
	case c.state.Phase != vmstate.ShuttingDown, !c.own.IsUp():
		return Decision{Outcome: LeftOff}
	case !c.Asked:
		return Decision{Outcome: LeftOff, NeedsHosts: true}
	case c.hasConfirmedAbsence(c.own):
		return Decision{Outcome: LeftOff, Command: c.state.HostUp}
	}
	return Decision{Outcome: LeftOff}
}

// afterDriver adds the command for a dead host to a decision, once no driver works on the VM's start any more.
// I3: a deployment that hangs in ssh would continue when the host is back.
func (c vmCase) afterDriver(d Decision) Decision {
	d.Hangs = !c.state.Failed
	if c.driverHasStopped() {
		d.Command = c.state.HostOff
	} else if d.Outcome == LeftOff {
		d.Outcome = InProgress
	}
	return d
}

// unexpectedHost returns a host that runs the VM although OpenNebula lists it on another one, or nil.
func (c vmCase) unexpectedHost() *Host {
	for _, h := range c.Hosts {
		isSource := c.state.Phase == vmstate.Migrating && vmstate.Previous(c.details).HostID == h.ID
		if h.ID != c.own.ID && !isSource && h.Domains.Has(c.VM) {
			return h
		}
	}
	return nil
}

// hasCurrentResponse reports whether a host was queried after the VM got its current state and its last command.
func (c vmCase) hasCurrentResponse(h *Host) bool {
	return h.Domains != nil && !h.AskedAt.Before(c.record.since) && !h.AskedAt.Before(c.record.CommandAt)
}

// hasConfirmedAbsence reports whether a host has just said that it does not run the VM.
func (c vmCase) hasConfirmedAbsence(h *Host) bool {
	return c.hasCurrentResponse(h) && h.lacks(c.VM)
}

// waitForOtherHosts returns a decision to wait if the VM's history names another host that may run it (I3). A host that
// does not respond has not said that it doesn't.
func (c vmCase) waitForOtherHosts() (Decision, bool) {
	for _, possible := range vmstate.PossibleCopies(c.details) {
		h := c.Host(possible.HostID)
		down := h.Machine.Physical().Down // the release from a storage fence leaves some VMs running
		wasDownSince := down != 0 && possible.IsGoneAfter(c.EarliestWall(down))
		switch {
		case h.removed, h.IsOff(), wasDownSince, c.hasConfirmedAbsence(h):
			continue
		case !h.IsUp():
			d := WaitFor(opennebula.ForOperator, "since a migration it may run on %s, which sends no heartbeats and is not proven off", h.Name)
			d.SilentHost, d.isHeldUp = h.Name, true
			return d, true
		case !c.Asked:
			return Decision{NeedsHosts: true}, true
		case h.Domains == nil:
			return WaitFor(opennebula.ForOperator, "since a migration it may run on %s, whose libvirt does not respond: %s", h.Name, h.Failure), true
		}
		return Decision{}, true // a slow host is still being queried
	}
	return Decision{}, false
}

// onDeadHost returns the decision for a VM whose host is proven off (I3).
func (c vmCase) onDeadHost() Decision {
	if c.state.HostOff == vmstate.None {
		d := c.waitForFiles()
		d.Hangs = true
		return d
	}
	if c.state.Phase == vmstate.Migrating { // the VM returns to its source, which decides about it in the next pass
		return Decision{Command: c.state.HostOff, Hangs: true}
	}
	d := c.canMove()
	switch c.state.Phase {
	case vmstate.Running:
		d.Command = c.state.HostOff
	case vmstate.Busy:
		d.Command = c.state.HostOff
		d.Hangs = true
	case vmstate.Booting, vmstate.Restoring:
		d = c.afterDriver(d)
	case vmstate.Unknown, vmstate.PoweredOff:
		if d.Moves {
			d.Command = c.state.HostOff
		}
	}
	return d
}

// canMove returns a decision with moves set, or the reason why the VM must not start on another host.
func (c vmCase) canMove() Decision {
	if d, isTied := c.waitForObstacle(); isTied {
		return d
	}
	if d, waits := c.waitForOtherHosts(); waits {
		return d
	}
	return Decision{Moves: true}
}

// waitForObstacle returns a decision to wait if the VM can run only on its own host.
func (c vmCase) waitForObstacle() (Decision, bool) {
	kind, obstacle := vmstate.ClassifyObstacle(c.details, c.own.Offer, c.Storage.For(c.VM))
	if kind == opennebula.ReasonDoubtfulCopy {
		return WaitFor(opennebula.ForOperator, "%s. `keepone vm start` with --use-copy or --drop-copy decides which state it gets", obstacle).because(kind), true
	}
	return WaitFor(opennebula.ForHost, "%s", obstacle).because(kind), obstacle != ""
}

func (c vmCase) isTiedToHost() bool {
	_, isTied := c.waitForObstacle()
	return isTied
}

func (c vmCase) waitForFiles() Decision {
	return WaitFor(opennebula.ForOperator, "it is in the state %s, in which only an operator can tell where its files are", c.state.Name)
}

// driverHasStopped reports whether no driver of OpenNebula works on the VM's start any more.
func (c vmCase) driverHasStopped() bool {
	inState := c.Now.Sub(c.record.since)
	switch {
	case c.state.Failed, inState > vmstate.LongestBoot:
		return true
	case c.own.IsOff() && (inState > DriverTime || c.isHostQuiet()):
		return true
	case c.own.IsUp() && (c.hasOutlastedBoot() || c.hasLostItsConnection()):
		return true
	case c.record.Started && c.record.Unanswered && c.own.IsUp():
		// The command may never have arrived, and a retry leaves no trace. The hypervisor refuses a second copy.
		return c.Now.Sub(c.record.CommandAt) > untimedBoot
	case c.record.Started:
		return false
	}
	began := vmstate.Began(c.details)
	isInSecondOfStart := vmstate.MayBeBefore(began, c.Started)
	if c.state.Name == "BOOT_UNKNOWN" || isInSecondOfStart { // either run of the front-end may have begun it
		return inState > untimedBoot && !c.own.IsOff()
	}
	return !began.IsZero() && vmstate.IsBefore(began, c.Started) // drivers stop with the front-end
}

// hasOutlastedBoot reports whether the VM's start began before the boot of its host, and has had the time to continue
// since. A connection that keepone has closed does not continue at all.
func (c vmCase) hasOutlastedBoot() bool {
	booted := c.Wall(c.own.Machine.Down)
	began := cmp.Or(vmstate.Began(c.details), c.record.since)
	if c.own.Machine.Down == 0 || !began.Before(booted) || c.record.CommandAt.After(booted) {
		return false
	}
	if !c.own.LoginsEndedAt.Before(c.record.since) {
		return c.Now.Sub(booted) > untimedBoot
	}
	return c.Now.Sub(booted) > connectTime
}

// hasLostItsConnection reports whether keepone has closed the connection of the VM's driver some time ago. That happens
// without a boot of the host if its proof was wrong.
func (c vmCase) hasLostItsConnection() bool {
	closed := c.own.LoginsEndedAt
	isOfThisStart := !closed.Before(c.record.since) && closed.After(c.record.CommandAt)
	return isOfThisStart && c.Now.Sub(closed) > untimedBoot
}

// isHostQuiet reports whether the front-end has had no process for the VM's host for quietTime, while the VM was in its
// present state. That shows nothing if the VM's operation may still wait for a free thread of its driver.
func (c vmCase) isHostQuiet() bool {
	quiet := c.own.Quiet
	if quiet.Since.IsZero() || c.DriversAreBusy {
		return false
	}
	return quiet.Until.Sub(quiet.Since) >= quietTime && quiet.Until.Sub(c.record.since) >= quietTime
}

// onLiveHost returns the decision for a VM whose host has just said what it runs.
func (c vmCase) onLiveHost() Decision {
	runs := c.own.Domains.Has(c.VM)
	switch {
	case c.state.Phase == vmstate.Migrating:
		return c.finishMigration()
	case c.isStarting() && !c.driverHasStopped():
		return Decision{}
	case c.isStarting() && runs:
		return Decision{Command: vmstate.Succeed}
	case runs && c.state.Phase == vmstate.PoweredOff: // a second start has failed. Another loss would leave it off
		return Decision{Command: vmstate.ReportRunning}
	case runs:
		return Decision{Outcome: RunsAgain}
	case c.state.HostUp == vmstate.None:
		return c.waitForFiles()
	case c.isAboutToMoveHere():
		return Decision{}
	}
	if d, waits := c.waitForOtherHosts(); waits {
		return d
	}
	return c.startHereOrElsewhere()
}

// isAboutToMoveHere reports whether OpenNebula has accepted a migration and has not begun it yet. The VM is then still
// in UNKNOWN, but on its new host.
func (c vmCase) isAboutToMoveHere() bool {
	last := c.details.Last()
	acceptedByThisRun := c.record.Started || !vmstate.IsBefore(last.Start, c.Started)
	isRecent := c.Now.Sub(c.record.since) < moveLag
	hasNotStarted := c.state.Phase == vmstate.Unknown && last.Run.IsZero()
	return hasNotStarted && acceptedByThisRun && isRecent
}

// finishMigration returns the decision for a VM that was being migrated to a host that is up.
func (c vmCase) finishMigration() Decision {
	source := c.Host(vmstate.Previous(c.details).HostID)
	hasLeftSource := source.IsOff() || c.hasConfirmedAbsence(source)
	isPaused, hasArrived := c.own.Domains[c.VM]
	runsHere := hasArrived && !isPaused
	targetHasRebooted := c.details.Last().Start.Before(c.Wall(c.own.Machine.Down))
	switch {
	case runsHere && hasLeftSource && c.state.Name == "MIGRATE":
		return Decision{Command: vmstate.Succeed}
	case hasArrived:
		return Decision{IsHalfArrived: isPaused && source.IsOff() && c.state.Name == "MIGRATE"}
	case hasLeftSource || targetHasRebooted:
		return Decision{Command: c.state.HostUp, Hangs: source.IsOff()}
	}
	return WaitFor(opennebula.ForHost, "it was being migrated from %s, which may still run it", source.Name)
}

// isStarting reports whether OpenNebula is starting the VM, or has failed to.
func (c vmCase) isStarting() bool {
	return c.state.Phase == vmstate.Booting || c.state.Phase == vmstate.Restoring
}
