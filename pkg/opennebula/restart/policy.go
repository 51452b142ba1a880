package restart

import (
	"cmp"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file is the policy of the automatic restart. The table in package vmstate gives the next command for each state. The
// policy decides whether that command is safe now, and otherwise what the VM waits for. It does no I/O.

// outcome is what becomes of a VM of a lost host.
type outcome int

const (
	inProgress outcome = iota // keepone or OpenNebula is about to start it
	runsAgain
	waiting
	leftOff // it is not meant to run
)

// decision is the result of the policy for one VM.
type decision struct {
	outcome outcome
	command vmstate.Command // to send in this pass
	// waitsFor and reason are set with the outcome waiting, and with keepsFailing.
	waitsFor opennebula.WaitsFor
	reason   string
	// keepsFailing means that the VM's starts have failed so often that the status names it, also during an attempt.
	keepsFailing bool

	moves  bool  // it needs another host, now or after its command
	target *host // chosen by place
	// otherwise replaces this decision if place finds no host. It is nil if the VM can't stay on its host.
	otherwise *decision
	// hangs means that a driver may be waiting for a host that is off.
	hangs bool
	// isHalfArrived means that its host has a paused copy from a live migration whose source is off.
	isHalfArrived bool
	// needsHosts means that the decision depends on what the hosts run, and they have not been queried in this pass.
	needsHosts bool
	// isWatched means that a stopped VM may still be shutting down, so nothing can be done about it yet.
	isWatched bool
	// holdsTurn means that the VM starts in the next pass, and keeps its turn from VMs with a lower priority.
	holdsTurn bool
	// isDeferred means that OpenNebula is told later that the VM is down, because many VMs start before it.
	isDeferred bool
}

func waitFor(what opennebula.WaitsFor, format string, args ...any) decision {
	return decision{outcome: waiting, waitsFor: what, reason: fmt.Sprintf(format, args...)}
}

const (
	// driverTime is more than a driver of OpenNebula needs to fail once its connections are closed, even if all its
	// threads were busy.
	driverTime = 4 * time.Minute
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

// isHit reports whether a VM has stopped with the loss of its host, or was being migrated from there. heard is the
// host's last heartbeat.
func (s *inventory) isHit(vm int, d oned.Details, lost *host, heard core.Time) bool {
	phase := vmstate.Of(d).Phase
	placement := d.Last()
	down := s.wall(lost.machine.Down)
	switch {
	case phase == vmstate.Migrating && vmstate.Previous(d).HostID == lost.ID:
		placement = vmstate.Previous(d)
	case placement.HostID != lost.ID, phase == vmstate.Resting:
		return false
	case phase == vmstate.PoweredOff && hadStorageFence(lost.machine, heard) && hasFailedToResume(d):
		wasInFlight := placement.Run.After(s.earliestWall(heard).Add(-resumeTime)) && placement.Run.Before(down)
		return wasInFlight && placement.Run.After(s.turned)
	case phase == vmstate.PoweredOff:
		// An earlier state of the database says nothing about a later loss.
		return vmstate.StoppedWithHost(vmstate.WithRealStart(d, placement), s.earliestWall(heard), down) && placement.RunEnd.After(s.turned)
	}
	if lost.isOff() {
		return true
	}
	// The host has booted. A VM that runs there, or that was started since, was not hit.
	return lost.lacks(vm) && vmstate.RunsSince(d, placement).Before(down)
}

// hadStorageFence reports whether a machine was cut off from Ceph during a loss. heard is its last heartbeat before it.
func hadStorageFence(m hoststate.Machine, heard core.Time) bool {
	return m.Proof == core.ProofStorage || m.WasCutOffAfter(heard)
}

// vmCase is a VM that was hit, with everything that is known about it.
type vmCase struct {
	*inventory
	id      int
	details oned.Details
	state   vmstate.State
	record  vmRecord
	own     *host // on which OpenNebula lists it
}

func (s *inventory) caseOf(vm int, record vmRecord) vmCase {
	d := s.Details[vm]
	return vmCase{inventory: s, id: vm, details: d, state: vmstate.Of(d), record: record, own: s.hostFor(vm, d.Last().HostID)}
}

// decide returns what to do with a VM that was hit by the loss of a host.
func (c vmCase) decide() decision {
	var d decision
	switch {
	case c.state.Phase == vmstate.Resting, vmstate.WasPoweredOffByUser(c.details):
		return decision{outcome: leftOff}
	case c.isUnconfirmed() && c.details.Needs.NoRestart:
		return decision{outcome: leftOff}
	case c.isUnconfirmed():
		return waitFor(opennebula.ForOperator, "OpenNebula's record of it is older than the rollback or restore, and no host has confirmed that record since")
	case c.isLeftOff():
		d = c.finishOperation()
	default:
		d = c.withinLimit(c.restart())
	}
	return c.withoutRefusedCommand(d)
}

// isUnconfirmed reports whether an earlier state of the database is the only evidence for the VM (I3). The disks of a
// VM in PROLOG count as empty, which such a state can't show even if the VM was found running.
func (c vmCase) isUnconfirmed() bool {
	if c.state.Phase == vmstate.Preparing && !c.turned.IsZero() && vmstate.IsOlderThan(c.details, c.turned) {
		return true
	}
	return vmstate.IsUnconfirmed(c.unconfirmed, c.id, c.details, c.turned)
}

// isLeftOff reports whether the VM's user does not want it to run. An operation that fails returns a VM to RUNNING, so
// the state alone does not show that.
func (c vmCase) isLeftOff() bool {
	if c.record.leftOff || c.details.Needs.NoRestart {
		return true
	}
	return !c.state.IsMeantToRun() && c.state.Phase != vmstate.PoweredOff
}

// withoutRefusedCommand replaces a command that OpenNebula has just refused by the reason.
func (c vmCase) withoutRefusedCommand(d decision) decision {
	refused := c.record.refusedCommand
	if !d.command.NeedsUnlock() || !refused.isRecent(c.now) {
		return d
	}
	if d.outcome == leftOff {
		return decision{outcome: leftOff}
	}
	return waitFor(opennebula.ForOperator, "%s", refused.text)
}

// finishOperation handles a VM that is not meant to run. It finishes the operation that the loss has interrupted, so that
// the VM does not keep its state, its disks and its capacity forever. It never starts the VM.
func (c vmCase) finishOperation() decision {
	if !c.own.isOff() {
		return c.finishShutdown()
	}
	switch c.state.Phase {
	case vmstate.Running, vmstate.ShuttingDown:
		return decision{outcome: leftOff, command: c.state.HostOff}
	case vmstate.Busy, vmstate.BusyWhileOff, vmstate.Migrating:
		return decision{outcome: leftOff, command: c.state.HostOff, hangs: true}
	case vmstate.Booting, vmstate.Restoring:
		return c.afterDriver(decision{outcome: leftOff})
	case vmstate.Preparing:
		if !vmstate.HasEverRun(c.details) { // its disks have no data, so they may be deleted
			return c.afterDriver(decision{outcome: leftOff})
		}
	}
	return decision{outcome: leftOff}
}

// finishShutdown completes the shutdown of a VM whose host is back and does not run it.
func (c vmCase) finishShutdown() decision {
	switch {
	case c.state.Phase != vmstate.ShuttingDown, !c.own.isUp():
		return decision{outcome: leftOff}
	case !c.asked:
		return decision{outcome: leftOff, needsHosts: true}
	case c.hasConfirmedAbsence(c.own):
		return decision{outcome: leftOff, command: c.state.HostUp}
	}
	return decision{outcome: leftOff}
}

// afterDriver adds the command for a dead host to a decision, once no driver works on the VM's start any more.
// I3: a deployment that hangs in ssh would continue when the host is back.
func (c vmCase) afterDriver(d decision) decision {
	d.hangs = !c.state.Failed
	if c.driverHasStopped() {
		d.command = c.state.HostOff
	} else if d.outcome == leftOff {
		d.outcome = inProgress
	}
	return d
}

// restart returns the decision for a VM that is meant to run.
func (c vmCase) restart() decision {
	if other := c.unexpectedHost(); other != nil { // I3
		return waitFor(opennebula.ForOperator, "it runs on %s, but OpenNebula lists it on %s. Never start it in OpenNebula: shut it down there first", other.Name, c.own.Name)
	}
	switch {
	case c.own.isOff():
		return c.onDeadHost()
	case !c.own.isUp(): // I3: it may run there
		return c.waitForOwnHost()
	case !c.asked:
		return decision{needsHosts: true}
	case c.own.domains == nil:
		return waitFor(opennebula.ForOperator, "libvirt on %s does not respond: %s", c.own.Name, c.own.failure)
	case !c.hasCurrentResponse(c.own):
		return decision{} // a slow host is still being queried
	}
	return c.onLiveHost()
}

// unexpectedHost returns a host that runs the VM although OpenNebula lists it on another one, or nil.
func (c vmCase) unexpectedHost() *host {
	for _, h := range c.hosts {
		isSource := c.state.Phase == vmstate.Migrating && vmstate.Previous(c.details).HostID == h.ID
		if h.ID != c.own.ID && !isSource && h.domains.Has(c.id) {
			return h
		}
	}
	return nil
}

// hasCurrentResponse reports whether a host was queried after the VM got its current state and its last command.
func (c vmCase) hasCurrentResponse(h *host) bool {
	return h.domains != nil && !h.askedAt.Before(c.record.since) && !h.askedAt.Before(c.record.commandAt)
}

// hasConfirmedAbsence reports whether a host has just said that it does not run the VM.
func (c vmCase) hasConfirmedAbsence(h *host) bool {
	return c.hasCurrentResponse(h) && h.lacks(c.id)
}

// waitForOtherHosts returns a decision to wait if the VM's history names another host that may run it (I3). A host that
// does not respond has not said that it doesn't.
func (c vmCase) waitForOtherHosts() (decision, bool) {
	for _, possible := range vmstate.PossibleCopies(c.details) {
		h := c.host(possible.HostID)
		down := h.machine.Physical().Down // the release from a storage fence leaves some VMs running
		wasDownSince := down != 0 && possible.IsGoneAfter(c.earliestWall(down))
		switch {
		case h.removed, h.isOff(), wasDownSince, c.hasConfirmedAbsence(h):
			continue
		case !h.isUp():
			return waitFor(opennebula.ForOperator, "since a migration it may run on %s, which sends no heartbeats and is not proven off", h.Name), true
		case !c.asked:
			return decision{needsHosts: true}, true
		case h.domains == nil:
			return waitFor(opennebula.ForOperator, "since a migration it may run on %s, whose libvirt does not respond: %s", h.Name, h.failure), true
		}
		return decision{}, true // a slow host is still being queried
	}
	return decision{}, false
}

// onDeadHost returns the decision for a VM whose host is proven off (I3).
func (c vmCase) onDeadHost() decision {
	if c.state.HostOff == vmstate.None {
		d := c.waitForFiles()
		d.hangs = true
		return d
	}
	if c.state.Phase == vmstate.Migrating { // the VM returns to its source, which decides about it in the next pass
		return decision{command: c.state.HostOff, hangs: true}
	}
	d := c.canMove()
	switch c.state.Phase {
	case vmstate.Running:
		d.command = c.state.HostOff
	case vmstate.Busy:
		d.command = c.state.HostOff
		d.hangs = true
	case vmstate.Booting, vmstate.Restoring:
		d = c.afterDriver(d)
	case vmstate.Unknown, vmstate.PoweredOff:
		if d.moves {
			d.command = c.state.HostOff
		}
	}
	return d
}

// canMove returns a decision with moves set, or the reason why the VM must not start on another host.
func (c vmCase) canMove() decision {
	if obstacle := vmstate.Obstacle(c.details, c.own.Offer, c.Storage.For(c.id)); obstacle != "" {
		return waitFor(opennebula.ForHost, "%s", obstacle)
	}
	if d, waits := c.waitForOtherHosts(); waits {
		return d
	}
	return decision{moves: true}
}

func (c vmCase) waitForFiles() decision {
	return waitFor(opennebula.ForOperator, "it is in the state %s, in which only an operator can tell where its files are", c.state.Name)
}

// driverHasStopped reports whether no driver of OpenNebula works on the VM's start any more.
func (c vmCase) driverHasStopped() bool {
	inState := c.now.Sub(c.record.since)
	switch {
	case c.state.Failed, inState > vmstate.LongestBoot:
		return true
	case c.own.isOff() && (inState > driverTime || c.isHostQuiet()):
		return true
	case c.own.isUp() && (c.hasOutlastedBoot() || c.hasLostItsConnection()):
		return true
	case c.record.started && c.record.unanswered && c.own.isUp():
		// The command may never have arrived, and a retry leaves no trace. The hypervisor refuses a second copy.
		return c.now.Sub(c.record.commandAt) > untimedBoot
	case c.record.started:
		return false
	}
	began := vmstate.Began(c.details)
	isInSecondOfStart := vmstate.MayBeBefore(began, c.started)
	if c.state.Name == "BOOT_UNKNOWN" || isInSecondOfStart { // either run of the front-end may have begun it
		return inState > untimedBoot && !c.own.isOff()
	}
	return !began.IsZero() && vmstate.IsBefore(began, c.started) // drivers stop with the front-end
}

// hasOutlastedBoot reports whether the VM's start began before the boot of its host, and has had the time to continue
// since. A connection that keepone has closed does not continue at all.
func (c vmCase) hasOutlastedBoot() bool {
	booted := c.wall(c.own.machine.Down)
	began := cmp.Or(vmstate.Began(c.details), c.record.since)
	if c.own.machine.Down == 0 || !began.Before(booted) || c.record.commandAt.After(booted) {
		return false
	}
	if !c.own.loginsEndedAt.Before(c.record.since) {
		return c.now.Sub(booted) > untimedBoot
	}
	return c.now.Sub(booted) > connectTime
}

// hasLostItsConnection reports whether keepone has closed the connection of the VM's driver some time ago. That happens
// without a boot of the host if its proof was wrong.
func (c vmCase) hasLostItsConnection() bool {
	closed := c.own.loginsEndedAt
	isOfThisStart := !closed.Before(c.record.since) && closed.After(c.record.commandAt)
	return isOfThisStart && c.now.Sub(closed) > untimedBoot
}

// isHostQuiet reports whether the front-end has had no process for the VM's host for quietTime, while the VM was in its
// present state. That shows nothing if the VM's operation may still wait for a free thread of its driver.
func (c vmCase) isHostQuiet() bool {
	quiet := c.own.quiet
	if quiet.since.IsZero() || c.driversAreBusy {
		return false
	}
	return quiet.until.Sub(quiet.since) >= quietTime && quiet.until.Sub(c.record.since) >= quietTime
}

// onLiveHost returns the decision for a VM whose host has just said what it runs.
func (c vmCase) onLiveHost() decision {
	runs := c.own.domains.Has(c.id)
	isStarting := c.state.Phase == vmstate.Booting || c.state.Phase == vmstate.Restoring
	switch {
	case c.state.Phase == vmstate.Migrating:
		return c.finishMigration()
	case isStarting && !c.driverHasStopped():
		return decision{}
	case isStarting && runs:
		return decision{command: vmstate.Succeed}
	case runs && c.state.Phase == vmstate.PoweredOff: // a second start has failed. Another loss would leave it off
		return decision{command: vmstate.ReportRunning}
	case runs:
		return decision{outcome: runsAgain}
	case c.state.HostUp == vmstate.None:
		return c.waitForFiles()
	case c.isAboutToMoveHere():
		return decision{}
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
	acceptedByThisRun := c.record.started || !vmstate.IsBefore(last.Start, c.started)
	isRecent := c.now.Sub(c.record.since) < moveLag
	hasNotStarted := c.state.Phase == vmstate.Unknown && last.Run.IsZero()
	return hasNotStarted && acceptedByThisRun && isRecent
}

// finishMigration returns the decision for a VM that was being migrated to a host that is up.
func (c vmCase) finishMigration() decision {
	source := c.host(vmstate.Previous(c.details).HostID)
	hasLeftSource := source.isOff() || c.hasConfirmedAbsence(source)
	isPaused, hasArrived := c.own.domains[c.id]
	runsHere := hasArrived && !isPaused
	targetHasRebooted := c.details.Last().Start.Before(c.wall(c.own.machine.Down))
	switch {
	case runsHere && hasLeftSource && c.state.Name == "MIGRATE":
		return decision{command: vmstate.Succeed}
	case hasArrived:
		return decision{isHalfArrived: isPaused && source.isOff() && c.state.Name == "MIGRATE"}
	case hasLeftSource || targetHasRebooted:
		return decision{command: c.state.HostUp, hangs: source.isOff()}
	}
	return waitFor(opennebula.ForHost, "it was being migrated from %s, which may still run it", source.Name)
}
