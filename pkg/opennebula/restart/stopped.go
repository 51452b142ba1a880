package restart

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file starts the VMs of opennebula.StoppedVMs, which keepone has shut down because of an outage. No loss counts
// such a VM as hit. Once the VM is due, it gets the same commands as one that was hit, with the same checks (I3).

// transferLag is more than a source needs to begin the transfer of a VM, if it had received the command before the
// front-end stopped.
const transferLag = 30 * time.Second

// stoppedSet is the row of the front-end during one pass. VMs also has those of OnNodes that belong to this front-end.
type stoppedSet struct {
	opennebula.Stopped
	turn         core.Time // of the newest rollback or restore
	isTurnedBack bool      // the front-end's volume was rolled back or restored after the shutdown
	driversEnded bool      // the front-end has restarted after the shutdown
	mayMove      bool      // keepone restarts the VMs of lost hosts
}

// IsNeeded reports whether a front-end needs a Restarter.
func IsNeeded(s *core.State, service core.ServiceName) bool {
	_, restarts := opennebula.Restarts(s, service)
	return restarts || opennebula.StoppedOf(s, service).IsDue()
}

func (r *Restarter) readStopped(state *core.State, s *inventory) stoppedSet {
	set := stoppedSet{Stopped: opennebula.StoppedOf(state, r.Service)}
	set.turn = state.Services[r.Service].TurnedBack.At
	set.isTurnedBack = set.Turn != set.turn
	set.driversEnded = set.Since < StartOrdered(*state, r.Service)
	_, set.mayMove = opennebula.Restarts(state, r.Service)
	for _, h := range s.hosts {
		set.VMs = slices.Concat(set.VMs, set.OnNodes[h.machine.Name], set.OnNodes[h.sharesNameOf])
	}
	set.VMs = opennebula.SortedSet(set.VMs)
	set.OnNodes = nil
	return set
}

func (set stoppedSet) has(vm int) bool {
	_, found := slices.BinarySearch(set.VMs, vm)
	return found
}

// dueOn returns the stopped VMs of a host that are due to start now.
func (s *inventory) dueOn(h *host) []int {
	var vms []int
	for _, vm := range s.VMs {
		if s.stopped.Due != 0 && s.stopped.has(vm.ID) && vm.HostID == h.ID {
			vms = append(vms, vm.ID)
		}
	}
	return vms
}

// planStopped adds the decisions about the stopped VMs to a plan. They replace those of a loss.
func (r *Restarter) planStopped(s *inventory, p plan) {
	for _, vm := range s.stopped.VMs {
		_, exists := s.Details[vm]
		_, isOfLoss := p[vm]
		switch {
		case exists && s.stopped.Due != 0:
			record := r.trackVM(s, vm)
			if s.caseOf(vm, *record).hasNoProcess() {
				record.downAfter = s.stopped.Since
			}
			if s.caseOf(vm, *record).isConfirmedRunning() {
				record.ranAfter = s.stopped.turn
			}
			record.onSourceSince = s.caseOf(vm, *record).staysOnSourceSince()
			p[vm] = s.caseOf(vm, *record).decideStopped()
		case isOfLoss:
			p[vm] = waitFor(opennebula.ForHost, "keepone has shut it down, and starts it when the power is back")
		}
	}
}

// hasNoProcess reports whether the VM is known not to run.
func (c vmCase) hasNoProcess() bool {
	if c.state.Phase == vmstate.Migrating {
		return false // OpenNebula lists the VM on the target while the source still runs it
	}
	if !c.own.HasLibvirt() {
		return c.state.Phase == vmstate.PoweredOff
	}
	return c.own.isOff() || c.hasConfirmedAbsence(c.own)
}

// isConfirmedRunning reports whether the VM runs on the host that OpenNebula's current database lists.
func (c vmCase) isConfirmedRunning() bool {
	isListedByHost := c.hasCurrentResponse(c.own) && c.own.domains.Has(c.id)
	return c.state.Phase == vmstate.Running && isListedByHost && !c.isUnconfirmed()
}

// staysOnSourceSince returns since when a VM has run only on the source of a live migration that has lost its driver with the
// front-end. It returns the zero time for any other VM.
func (c vmCase) staysOnSourceSince() time.Time {
	hasLostDriver := c.state.Name == "MIGRATE" && vmstate.IsBefore(vmstate.Began(c.details), c.started)
	if !hasLostDriver {
		return time.Time{}
	}
	if !c.asked {
		return c.record.onSourceSince
	}
	source := c.host(vmstate.Previous(c.details).HostID)
	isPaused, exists := source.domains[c.id]
	runsOnSource := c.hasCurrentResponse(source) && exists && !isPaused
	if !runsOnSource || !c.hasConfirmedAbsence(c.own) {
		return time.Time{}
	}
	return cmp.Or(c.record.onSourceSince, c.now)
}

// hasStayedOnSource reports whether both hosts have confirmed, for transferLag, that such a migration does not continue.
func (c vmCase) hasStayedOnSource() bool {
	if !c.asked || c.record.onSourceSince.IsZero() {
		return false
	}
	due := c.record.onSourceSince.Add(transferLag)
	source := c.host(vmstate.Previous(c.details).HostID)
	return source.askedAt.After(due) && c.own.askedAt.After(due)
}

// decideStopped returns what to do with a stopped VM that is due.
func (c vmCase) decideStopped() decision {
	// A VM that has run since the rollback is like any other one, whose host may be lost.
	hasRunSinceTurn := c.stopped.turn != 0 && c.record.ranAfter == c.stopped.turn
	isOlderThanTurn := c.stopped.isTurnedBack || slices.Contains(c.stopped.Doubtful, c.id)
	isDoubtful := (isOlderThanTurn && !hasRunSinceTurn) || c.isUnconfirmed()
	if c.isGivenUp() || (c.isStoppedByUser() && !isDoubtful) {
		return decision{outcome: leftOff}
	}
	d := c.startStopped()
	if isDoubtful && (d.moves || d.command != vmstate.None) { // I3
		d = waitFor(opennebula.ForOperator, "OpenNebula's record of it is older than the rollback or restore. Check its disks, then run `onevm resume %d`", c.id)
	}
	d = c.withoutRefusedCommand(d)
	// KEEPONE_RESTART = no is about crashes, so such a VM starts on its own host. keepone does nothing else for it.
	needsMore := (d.moves || d.outcome == waiting) && (c.own.isOff() || d.waitsFor == opennebula.ForOperator)
	if c.details.Needs.NoRestart && needsMore {
		return decision{outcome: leftOff}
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
	return isOff && isByCommand && !slices.Contains(c.stopped.ByOpenNebula, c.id)
}

func (c vmCase) startStopped() decision {
	var d decision
	switch {
	case c.own.isOff() && (!c.stopped.mayMove || !c.own.HasLibvirt()):
		return waitFor(opennebula.ForHost, "%s is off, and keepone does not restart the VMs of that host elsewhere", c.own.Name)
	case c.own.isOff() && (c.isPoweringOff() || c.state.Phase == vmstate.BusyWhileOff):
		return decision{command: c.state.HostOff, hangs: true}
	case c.state.Phase == vmstate.BusyWhileOff, c.state.Phase == vmstate.MovingFilesWhileOff:
		return c.waitForOperation()
	case !c.own.HasLibvirt():
		d = c.startWithoutLibvirt()
	case c.hasStayedOnSource(): // the shutdown has stopped its driver, and OpenNebula would keep the state forever
		d = decision{command: vmstate.Fail}
	default:
		d = c.restart()
	}
	switch {
	case d.outcome == runsAgain && c.mayStillShutDown():
		return decision{isWatched: true}
	case d.outcome == runsAgain && c.isPoweringOff():
		d = decision{command: vmstate.Fail}
	}
	if d.command != vmstate.None && c.own.isUp() && c.mayHaveDriver() {
		if c.isPoweringOff() {
			return decision{isWatched: true}
		}
		return c.waitForOperation()
	}
	d.holdsTurn = d.command == vmstate.ReportLost && c.own.isUp() && !d.moves
	return d
}

func (c vmCase) waitForOperation() decision {
	return waitFor(opennebula.ForOperator, "OpenNebula has not finished its operation %s", c.state.Name)
}

// mayStillShutDown reports whether the VM's process may be the one that got the shutdown request. That happens if the mains
// return in the middle of the shutdown.
func (c vmCase) mayStillShutDown() bool {
	// The boot alone proves nothing, because the first heartbeat of a host that has joined the cluster also counts as one.
	hasStartedAfterBoot := c.own.machine.Down > c.stopped.Since && c.details.Last().Start.After(c.wall(c.stopped.Since))
	wasDown := c.record.downAfter == c.stopped.Since
	return !wasDown && !hasStartedAfterBoot && c.at < c.stopped.Until
}

// mayHaveDriver reports whether an operation other than a start may still be in progress. Unlike after a loss, its host may
// have been up all the time.
func (c vmCase) mayHaveDriver() bool {
	isStarting := c.state.Phase == vmstate.Booting || c.state.Phase == vmstate.Restoring
	if isStarting || !c.state.HasDriver() || c.now.Sub(c.record.since) > driverTime {
		return false
	}
	began := vmstate.Began(c.details)
	if began.IsZero() {
		return !c.stopped.driversEnded && c.own.machine.Down <= c.stopped.Since
	}
	// The driver of a migration works on the source.
	source := c.host(vmstate.Previous(c.details).HostID)
	isSourceLost := c.state.Phase == vmstate.Migrating && source.machine.Down != 0 && c.wall(source.machine.Down).After(began)
	return !vmstate.IsBefore(began, c.started) && !isSourceLost
}

// startWithoutLibvirt returns the decision for a host with another hypervisor, such as LXC. Only OpenNebula knows what
// runs there.
func (c vmCase) startWithoutLibvirt() decision {
	switch {
	case !c.own.isUp():
		return waitFor(opennebula.ForHost, "%s does not respond", c.own.Name)
	case c.state.Phase == vmstate.Running:
		return decision{outcome: runsAgain}
	case c.state.HasDriver() && c.now.Sub(c.record.since) <= driverTime:
		return decision{isWatched: c.state.Phase != vmstate.Booting}
	case c.state.Phase != vmstate.PoweredOff && c.state.Phase != vmstate.Unknown:
		return c.waitForOperation()
	}
	return c.startHere(vmstate.Resume)
}

// storeStopped removes the VMs that need nothing more from the row, and enters why the others wait. It returns how soon the
// next pass is needed.
func (r *Restarter) storeStopped(ctx context.Context, state *core.State, s *inventory, p plan) (pace, error) {
	if !opennebula.StoppedOf(state, r.Service).IsDue() {
		return paceNone, nil
	}
	isFinished := func(vm int) bool {
		decided, exists := p[vm]
		return !exists || decided.outcome == runsAgain || decided.outcome == leftOff
	}
	row := s.stopped.Stopped
	for _, list := range []*[]int{&row.VMs, &row.ByOpenNebula, &row.Doubtful} {
		*list = slices.DeleteFunc(slices.Clone(*list), isFinished)
	}
	row.Seen = maps.Clone(row.Seen)
	maps.DeleteFunc(row.Seen, func(vm int, _ opennebula.SeenVM) bool { return !slices.Contains(row.VMs, vm) })
	row.Waits = s.waitsOf(p, row.VMs)
	next := paceWatch
	switch {
	case row.IsEmpty():
		row, next = opennebula.Stopped{}, paceNone
	case slices.ContainsFunc(row.VMs, func(vm int) bool { return p[vm].isBusy() && !p[vm].isWatched }):
		next = paceBusy
	}
	key := string(r.Service)
	command, err := opennebula.PutStopped(state, r.Service, row)
	if err != nil || command.Value == state.Rows(opennebula.StoppedVMs.Name)[key].Value {
		return next, err
	}
	ctx, cancel := clock.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if _, err := r.Cluster.Propose(ctx, command); err != nil {
		return next, fmt.Errorf("store the VMs that keepone has shut down: %w", err)
	}
	return next, nil
}
