package restart

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// pass does what can be done now about every lost machine. It returns how soon the next pass is needed.
func (r *Restarter) pass(ctx context.Context) (pace, error) {
	state, _ := r.Cluster.Watch()
	if !r.mayAct(&state) {
		return paceNone, nil
	}
	locksPending, lockErr := r.executor().RestoreLocks(ctx)
	next, err := r.handleLosses(ctx)
	if errors.Is(err, errOutdated) {
		next, err = max(next, paceWatch), nil
	}
	if locksPending {
		next = max(next, paceWatch)
	}
	return next, errors.Join(err, lockErr)
}

// mayAct reports whether OpenNebula's state may be trusted, and keepone may change it.
func (r *Restarter) mayAct(s *core.State) bool {
	// I3: after a rollback or restore, the database may list a VM on another host than the one that runs it.
	return r.holds(s) && !s.Maintenance.On && !s.Services[r.Service].TurnedBack.Pending()
}

// handleLosses reads, decides, stores what it has decided, and only then sends the commands.
func (r *Restarter) handleLosses(ctx context.Context) (pace, error) {
	view, err := r.Cluster.LeaderView(ctx) // I3: only a leader knows whether a machine sends heartbeats again
	if err != nil {
		return paceWatch, err
	}
	r.view, r.viewAt = view, r.Cluster.Now()
	state, _ := r.Cluster.Watch()
	machines := r.powerReader().Machines(ctx, &state, view)
	var losses []*loss
	var next pace
	if _, restarts := opennebula.Restarts(&state, r.Service); restarts {
		if err := r.forgetRemovedMachines(ctx, &state, machines); err != nil {
			return paceWatch, err
		}
		r.prepareFences(ctx, &state, machines)
		if err := r.cordon(ctx, &state, machines); err != nil { // the restart of VMs matters more
			r.Log.Debug("OpenNebula may still send VMs to a silent host", "service", string(r.Service), "err", err)
		}
		losses, next = r.losses(&state, machines)
	}
	needsFence := r.anyNeedsStorageFence(&state, machines)
	crashes := r.readCrashes(&state, machines)
	hasWork := len(losses) > 0 || needsFence || crashes.hasWork() || opennebula.StoppedOf(&state, r.Service).IsDue()
	if r.swept && !hasWork {
		clear(r.vms)
		r.selection = selection{}
		return next, nil
	}
	r.selection.crashed = crashes.vms()
	s, err := r.read(ctx, &state, machines, losses...)
	if err != nil {
		return paceWatch, err
	}
	s.crashes = crashes
	for _, l := range losses {
		l.host = s.hostOf(l.machine.Name)
		if l.Down != 0 && l.Times.Answered == 0 {
			l.Times.Answered = s.at
		}
		if r.isAboutToReturn(s, l) {
			s.hostIsReturning = true
		}
	}
	if err := errors.Join(r.disable(ctx, losses), r.sweep(ctx, &state, s, losses)); err != nil {
		return paceWatch, err
	}
	p, err := r.decide(ctx, &state, s, losses)
	if err != nil {
		return paceWatch, err
	}
	if err := r.requestStorageFences(ctx, &state, s, losses, p); err != nil {
		return paceWatch, err
	}
	if err := r.storeStartOrder(ctx, &state, s.nextOrder); err != nil { // before an awaited VM leaves its loss
		return paceWatch, err
	}
	for _, l := range losses {
		next = max(next, r.update(ctx, &state, s, l, p))
		if err := r.store(ctx, &state, l); err != nil { // a command may erase why a VM is to run again
			return paceWatch, err
		}
	}
	forStopped, err := r.storeStopped(ctx, &state, s, p)
	if err != nil {
		return paceWatch, err
	}
	forCrashed, err := r.storeCrashed(ctx, &state, s, p)
	if err != nil {
		return paceWatch, err
	}
	err = r.carryOut(ctx, &state, s, losses, p)
	r.storeRestarts(ctx, s)
	r.forgetVMs(p)
	r.busyRest = s.restAfter(p)
	return r.planNextReading(s, p, max(next, forStopped, forCrashed)), err
}

// restAfter returns the pause between this pass and the next one, if VMs are about to change.
func (s *inventory) restAfter(p plan) time.Duration {
	for _, decided := range p {
		if decided.command == vmstate.ReportLost && decided.target != nil {
			return quickPause // the VM can start as soon as OpenNebula has handled the report
		}
	}
	return min(max(busyPause, s.readingTook), watchPause) // the daemon has one processor, which also serves Raft
}

// forgetVMs drops the records of the VMs that run again, or that no loss concerns any more.
func (r *Restarter) forgetVMs(p plan) {
	maps.DeleteFunc(r.vms, func(vm int, _ *vmRecord) bool {
		decided, planned := p[vm]
		return !planned || decided.outcome == runsAgain
	})
}

// decide returns the decisions about the VMs of all losses. It queries the hosts only if a decision depends on them.
func (r *Restarter) decide(ctx context.Context, state *core.State, s *inventory, losses []*loss) (plan, error) {
	crashed := s.crashes.vms()
	isConcerned := func(vm oned.VM) bool {
		isDue := s.stopped.Due != 0 && s.stopped.has(vm.ID)
		return isDue || slices.Contains(crashed, vm.ID) || slices.ContainsFunc(losses, func(l *loss) bool { return l.concerns(vm) })
	}
	// The details of many VMs take as long as the responses of many hosts, and the first start needs both.
	if slices.ContainsFunc(losses, func(l *loss) bool { return l.isNewAndLarge() }) {
		r.askAhead(s)
	}
	if err := r.readDetails(ctx, s, isConcerned); err != nil {
		return nil, err
	}
	s.order = r.readStartOrder(ctx, state, s.at)
	p := r.planFor(state, s, losses)
	needed := map[int]bool{}
	for _, l := range losses {
		if l.isProven() && l.host.isUp() {
			needed[l.host.ID] = true
		}
	}
	mustAsk, anyMoves := len(needed) > 0, false
	for vm, decided := range p {
		onlyReports := decided.command == vmstate.ReportLost && decided.outcome == leftOff
		if decided.needsHosts || (decided.command != vmstate.None && !onlyReports) {
			mustAsk = true
		}
		if decided.needsHosts {
			addHostsOf(s.Details[vm], needed)
		}
		if decided.moves || (decided.needsHosts && s.host(s.Details[vm].Last().HostID).isOff()) {
			anyMoves = true
		}
	}
	if !mustAsk {
		return p, nil
	}
	r.ask(ctx, s, needed, anyMoves)
	p = r.planFor(state, s, losses)
	r.holdForOldWriters(ctx, state, s, p) // I3
	return p, r.storeDepartures(ctx, s, p)
}

// isNewAndLarge reports whether the host is off with more VMs than one report covers, none of which has been handled yet.
func (l *loss) isNewAndLarge() bool {
	isNew := l.isProven() && len(l.Pending)+len(l.Running)+len(l.Left) == 0
	return isNew && l.host.isOff() && len(l.host.VMs) > reportedAhead
}

// addHostsOf adds the hosts that may run a VM according to its history.
func addHostsOf(d oned.Details, hosts map[int]bool) {
	hosts[d.Last().HostID] = true
	hosts[vmstate.Previous(d).HostID] = true
	for _, possible := range vmstate.PossibleCopies(d) {
		hosts[possible.HostID] = true
	}
}

// concerns reports whether the details of a VM are needed for the loss.
func (l *loss) concerns(vm oned.VM) bool {
	// The short form does not name the source of a migration.
	isMigrating := vmstate.OfListed(vm).Phase == vmstate.Migrating
	switch {
	case slices.Contains(l.trackedVMs(), vm.ID):
		return true
	case isMigrating && l.machine.State == hoststate.Silent:
		return true
	case !l.isProven(), l.isOutdated:
		return false
	case vm.State == oned.StateActive:
		return vm.HostID == l.host.ID || isMigrating
	}
	mayBeHit := vm.Action == oned.ActionMonitor || (vm.Action == noAction && hadStorageFence(l.machine, l.Times.Heard))
	return vm.HostID == l.host.ID && vm.State == oned.StatePoweroff && mayBeHit
}

// planFor adds the VMs that were hit to their losses, and returns what to do with each.
func (r *Restarter) planFor(state *core.State, s *inventory, losses []*loss) plan {
	p := plan{}
	for _, l := range losses {
		var left []int
		if l.isProven() && !l.isOutdated {
			left = l.addHitVMs(s)
		}
		for _, vm := range slices.Concat(left, l.trackedVMs()) {
			if _, exists := s.Details[vm]; !exists {
				continue // it was deleted
			}
			record := r.trackVM(s, vm)
			record.leftOff = slices.Contains(left, vm)
			p[vm] = s.caseOf(vm, *record).decide()
		}
	}
	r.planStopped(s, p)
	r.planCrashed(s, p)
	if s.order != nil {
		s.nextOrder = s.holdBack(p, r.vms)
	}
	s.place(p, r.vms, state.Spec.Service(r.Service).Guests.StartsPerHost)
	keepStartFailures(p, r.vms)
	s.deferReports(p)
	return p
}

// addHitVMs adds the VMs that the loss has hit to Pending. It returns those of them that are known to stay off instead.
func (l *loss) addHitVMs(s *inventory) (left []int) {
	l.Left = slices.DeleteFunc(slices.Clone(l.Left), func(vm int) bool {
		d, isRead := s.Details[vm]
		return isRead && l.wasStartedSince(s, d)
	})
	for vm, d := range s.Details {
		switch {
		case slices.Contains(l.Pending, vm), s.stopped.has(vm), !s.isHit(vm, d, l.host, l.Times.Heard):
		case slices.Contains(l.Left, vm):
			left = append(left, vm)
		default:
			l.Pending = append(l.Pending, vm)
			if vmstate.Of(d).Phase == vmstate.Migrating || l.machine.IsCutOff() {
				l.Migrating = append(l.Migrating, vm)
			}
		}
	}
	slices.Sort(l.Pending)
	slices.Sort(l.Migrating)
	slices.Sort(left)
	return left
}

// wasStartedSince reports whether somebody has started a VM since the loss, so that it is meant to run again.
// OpenNebula also accepts a start on a host that is off.
func (l *loss) wasStartedSince(s *inventory, d oned.Details) bool {
	since := l.Down
	if !l.host.isOff() {
		since = l.Times.Proven // in maintenance mode a boot can go unnoticed, and so can the starts after it
	}
	return !d.Last().Run.Before(s.wall(since).Truncate(time.Second)) // OpenNebula records whole seconds
}
