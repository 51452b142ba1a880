package restart

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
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

// handleLosses reads, decides, stores what it has decided, and only then sends the commands.
func (r *Restarter) handleLosses(ctx context.Context) (pace, error) {
	view, err := r.Cluster.LeaderView(ctx) // I3: only a leader knows whether a machine sends heartbeats again
	if err != nil {
		return paceWatch, err
	}
	r.fencer.view, r.fencer.viewAt = view, r.Cluster.Now()
	state, _ := r.Cluster.Watch()
	machines := r.powerReader().Machines(ctx, &state, view)
	var losses []*loss
	var next pace
	if _, restarts := opennebula.Restarts(&state, r.Service); restarts {
		if err := r.rows.forgetRemovedMachines(ctx, &state, machines); err != nil {
			return paceWatch, err
		}
		r.fencer.prepareFences(ctx, &state, machines)
		if err := r.hosts.cordon(ctx, &state, machines); err != nil { // the restart of VMs matters more
			r.Log.Debug("OpenNebula may still send VMs to a silent host", "service", string(r.Service), "err", err)
		}
		losses, next = r.rows.losses(&state, machines)
	}
	needsFence := r.fencer.anyNeedsStorageFence(&state, machines)
	crashes := r.crashes.readCrashes(&state, machines)
	hasWork := len(losses) > 0 || needsFence || crashes.HasWork() || opennebula.StoppedOf(&state, r.Service).IsDue()
	if r.hosts.swept && !hasWork {
		clear(r.vms)
		r.sender.puts.keepOnly(r.vms)
		r.reader.selection = selection{}
		return next, nil
	}
	r.reader.selection.crashed = crashes.VMs()
	s, err := r.reader.read(ctx, &state, machines, losses...)
	if err != nil {
		return paceWatch, err
	}
	s.Crashes = crashes
	r.rows.restarted = nil
	for _, l := range losses {
		l.host = s.HostOf(l.machine.Name)
		if l.Down != 0 && l.Times.Answered == 0 {
			l.Times.Answered = s.At
		}
		if r.hosts.isAboutToReturn(s, l) {
			s.HostIsReturning = true
		}
	}
	if err := errors.Join(r.hosts.disable(ctx, losses), r.hosts.sweep(ctx, &state, s, losses)); err != nil {
		return paceWatch, err
	}
	p, order, err := r.makePlan(ctx, &state, s, losses)
	if err != nil {
		return paceWatch, err
	}
	if err := r.fencer.requestStorageFences(ctx, &state, s, losses, p); err != nil {
		return paceWatch, err
	}
	if err := r.rows.storeStartOrder(ctx, &state, order); err != nil { // before an awaited VM leaves its loss
		return paceWatch, err
	}
	for _, l := range losses {
		next = max(next, r.rows.update(ctx, &state, s, l, p))
		if err := r.rows.store(ctx, &state, l); err != nil { // a command may erase why a VM is to run again
			return paceWatch, err
		}
	}
	forStopped, err := r.rows.storeStopped(ctx, &state, s, p)
	if err != nil {
		return paceWatch, err
	}
	forCrashed, err := r.rows.storeCrashed(ctx, &state, s, p)
	if err != nil {
		return paceWatch, err
	}
	err = r.sender.carryOut(ctx, &state, s, losses, p)
	r.rows.storeRestarts(ctx, s)
	r.vms.Remember(p)
	r.sender.puts.keepOnly(r.vms)
	r.busyRest = restAfter(p, r.reader.selection.took)
	return r.reader.planNextReading(s, p, max(next, forStopped, forCrashed)), err
}

// restAfter returns the pause between this pass and the next one, if VMs are about to change.
func restAfter(p decide.Plan, readingTook time.Duration) time.Duration {
	for _, decided := range p {
		if decided.Command == vmstate.ReportLost && decided.Target != nil {
			return quickPause // the VM can start as soon as OpenNebula has handled the report
		}
	}
	return min(max(busyPause, readingTook), watchPause) // the daemon has one processor, which also serves Raft
}

// makePlan returns the decisions about all wanted VMs, and the start order. It queries the hosts only if a decision depends on them.
func (r *Restarter) makePlan(ctx context.Context, state *core.State, s *decide.Inventory, losses []*loss) (decide.Plan, decide.StartOrder, error) {
	crashed := s.Crashes.VMs()
	isConcerned := func(vm oned.VM) bool {
		isDue := s.Stopped.Due != 0 && s.Stopped.Has(vm.ID)
		return isDue || slices.Contains(crashed, vm.ID) || slices.ContainsFunc(losses, func(l *loss) bool { return l.concerns(vm) })
	}
	// The details of many VMs take as long as the responses of many hosts, and the first start needs both.
	if slices.ContainsFunc(losses, func(l *loss) bool { return l.isNewAndLarge() }) {
		r.hypervisors.askAhead(s)
	}
	if err := r.reader.readDetails(ctx, s, isConcerned); err != nil {
		return nil, nil, err
	}
	s.Order = r.reader.readStartOrder(ctx, state, s.At)
	p, order := r.planFor(s, losses)
	needed := map[int]bool{}
	for _, l := range losses {
		if l.isProven() && l.host.IsUp() {
			needed[l.host.ID] = true
		}
	}
	mustAsk, anyMoves := len(needed) > 0, false
	for vm, decided := range p {
		onlyReports := decided.Command == vmstate.ReportLost && decided.Outcome == decide.LeftOff
		if decided.NeedsHosts || (decided.Command != vmstate.None && !onlyReports) {
			mustAsk = true
		}
		if decided.NeedsHosts {
			addHostsOf(s.Details[vm], needed)
		}
		if decided.Moves || (decided.NeedsHosts && s.Host(s.Details[vm].Last().HostID).IsOff()) {
			anyMoves = true
		}
	}
	if !mustAsk {
		return p, order, nil
	}
	r.hypervisors.ask(ctx, s, needed, anyMoves)
	p, order = r.planFor(s, losses)
	r.sender.holdForOldWriters(ctx, state, s, p) // I3
	return p, order, r.lateStarts.storeDepartures(ctx, s, p)
}

// planFor decides about the VMs that an inventory shows as wanted.
func (r *Restarter) planFor(s *decide.Inventory, losses []*loss) (decide.Plan, decide.StartOrder) {
	vms := listWanted(s, losses)
	r.vms.Observe(s, vms)
	return decide.Next(s, vms, r.vms)
}

// isNewAndLarge reports whether the host is off with more VMs than one report covers, none of which has been handled yet.
func (l *loss) isNewAndLarge() bool {
	isNew := l.isProven() && len(l.Pending)+len(l.Running)+len(l.Left) == 0
	return isNew && l.host.IsOff() && len(l.host.VMs) > decide.ReportedAhead
}

// addHostsOf adds the hosts that may run a VM according to its history.
func addHostsOf(d oned.Details, hosts map[int]bool) {
	hosts[d.Last().HostID] = true
	hosts[vmstate.Previous(d).HostID] = true
	for _, possible := range vmstate.PossibleCopies(d) {
		hosts[possible.HostID] = true
	}
}
