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
	next, err := r.handleWork(ctx)
	if errors.Is(err, errOutdated) {
		next, err = max(next, paceWatch), nil
	}
	if locksPending {
		next = max(next, paceWatch)
	}
	return next, errors.Join(err, lockErr)
}

// work is what State and the machines give a pass to do.
type work struct {
	state    core.State
	machines []hoststate.Machine
	losses   []*loss
	crashes  decide.CrashSet
	requests map[int]opennebula.StartRequest
	next     pace // for the machines that are no losses yet

	isCordonDue bool
}

// decisions is the result of decide.Next with its list.
type decisions struct {
	vms   []decide.Wanted
	plan  decide.Plan
	order decide.StartOrder
}

// handleWork reads, decides, stores what it has decided, and only then sends the commands.
func (r *Restarter) handleWork(ctx context.Context) (pace, error) {
	w, err := r.findWork(ctx)
	if err != nil {
		return paceWatch, err
	}
	if r.isIdle(w) {
		r.hosts.cordonIfDue(ctx, w, nil)
		clear(r.vms)
		r.sender.puts.keepOnly(r.vms)
		r.reader.selection = selection{}
		return w.next, nil
	}
	s, err := r.readInventory(ctx, w)
	if err != nil {
		return paceWatch, err
	}
	r.hosts.cordonIfDue(ctx, w, s.Hosts)
	if err := errors.Join(r.hosts.disable(ctx, w.losses), r.hosts.sweep(ctx, &w.state, s, w.losses)); err != nil {
		return paceWatch, err
	}
	d, err := r.makePlan(ctx, w, s)
	if err != nil {
		return paceWatch, err
	}
	if err := r.fencer.requestStorageFences(ctx, &w.state, s, w.losses, d.plan); err != nil {
		return paceWatch, err
	}
	next, err := r.rows.storeAll(ctx, w, s, d) // a command may erase why a VM is to run again
	if err != nil {
		return paceWatch, err
	}
	err = r.sender.carryOut(ctx, &w.state, s, w.losses, d.plan)
	r.rows.storeRestarts(ctx, s, d.vms, d.plan)
	forRequests, notStored := r.rows.storeResults(ctx, w, s, d.vms, d.plan)
	r.vms.Remember(d.plan, s.Now)
	r.sender.puts.keepOnly(r.vms)
	r.busyRest = restAfter(d.plan, r.reader.selection.took)
	return r.reader.planNextReading(s, d.plan, max(w.next, next, forRequests)), errors.Join(err, notStored)
}

// findWork classifies the machines, and reads the rows. It does not call OpenNebula.
func (r *Restarter) findWork(ctx context.Context) (*work, error) {
	view, err := r.Cluster.LeaderView(ctx) // I3: only a leader knows whether a machine sends heartbeats again
	if err != nil {
		return nil, err
	}
	r.fencer.view, r.fencer.viewAt = view, r.Cluster.Now()
	w := &work{}
	w.state, _ = r.Cluster.Watch()
	w.machines = r.powerReader().Machines(ctx, &w.state, view)
	if _, restarts := opennebula.Restarts(&w.state, r.Service); restarts {
		if err := r.rows.forgetRemovedMachines(ctx, &w.state, w.machines); err != nil {
			return nil, err
		}
		r.fencer.prepareFences(ctx, &w.state, w.machines)
		w.isCordonDue = r.hosts.watchSilences(ctx, w.machines)
		w.losses, w.next = r.rows.losses(&w.state, w.machines)
		w.requests = opennebula.OpenStartRequests(&w.state, r.Service, r.Cluster.Now())
	}
	r.fencer.forgetReturnedMachines(w.machines)
	w.crashes = r.crashes.readCrashes(&w.state, w.machines)
	return w, nil
}

// isIdle reports whether a pass needs nothing from OpenNebula.
func (r *Restarter) isIdle(w *work) bool {
	hasFailures := len(w.losses) > 0 || w.crashes.HasWork()
	hasVMs := hasFailures || len(w.requests) > 0 || opennebula.StoppedOf(&w.state, r.Service).IsDue()
	return r.hosts.swept && !hasVMs && !r.fencer.anyNeedsStorageFence(&w.state, w.machines)
}

// singleVMs returns the VMs that have crashed, or are requested.
func (w *work) singleVMs() []int {
	return slices.AppendSeq(w.crashes.VMs(), maps.Keys(w.requests))
}

// readInventory reads OpenNebula, and finds the host of each loss.
func (r *Restarter) readInventory(ctx context.Context, w *work) (*decide.Inventory, error) {
	r.reader.selection.alsoListed = w.singleVMs()
	s, err := r.reader.read(ctx, &w.state, w.machines, w.losses...)
	if err != nil {
		return nil, err
	}
	s.Crashes = w.crashes
	for _, l := range w.losses {
		l.host = s.HostOf(l.machine.Name)
		l.mayBeCausedByVM = l.isProven() && !l.hasOtherExplanation(&w.state, s, w.losses)
		if l.Down != 0 && l.Times.Answered == 0 {
			l.Times.Answered = s.At
		}
		if r.hosts.isAboutToReturn(s, l) {
			s.HostIsReturning = true
		}
	}
	return s, nil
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

// makePlan returns the decisions about all wanted VMs. It queries the hosts only if a decision depends on them.
func (r *Restarter) makePlan(ctx context.Context, w *work, s *decide.Inventory) (decisions, error) {
	single := w.singleVMs()
	isConcerned := func(vm oned.VM) bool {
		isDue := s.Stopped.Due != 0 && s.Stopped.Has(vm.ID)
		return isDue || slices.Contains(single, vm.ID) || slices.ContainsFunc(w.losses, func(l *loss) bool { return l.concerns(vm) })
	}
	// The details of many VMs take as long as the responses of many hosts, and the first start needs both.
	if slices.ContainsFunc(w.losses, func(l *loss) bool { return l.isNewAndLarge() }) {
		r.hypervisors.askAhead(s)
	}
	if err := r.reader.readDetails(ctx, s, isConcerned); err != nil {
		return decisions{}, err
	}
	s.Order = r.reader.readStartOrder(ctx, &w.state, s.At)
	d := r.planFor(w, s)
	needed := map[int]bool{}
	for _, l := range w.losses {
		if l.isProven() && l.host.IsUp() {
			needed[l.host.ID] = true
		}
	}
	mustAsk, anyMoves := len(needed) > 0, false
	for vm, step := range d.plan {
		onlyReports := step.Command == vmstate.ReportLost && step.Outcome == decide.LeftOff
		if step.NeedsHosts || (step.Command != vmstate.None && !onlyReports) {
			mustAsk = true
		}
		if step.NeedsHosts {
			addHostsOf(s.Details[vm], needed)
		}
		if step.Moves || (step.NeedsHosts && s.Host(s.Details[vm].Last().HostID).IsOff()) {
			anyMoves = true
		}
	}
	if !mustAsk {
		return d, nil
	}
	r.hypervisors.ask(ctx, s, needed, anyMoves)
	d = r.planFor(w, s)
	r.sender.holdForOldWriters(ctx, &w.state, s, d.plan) // I3
	return d, r.lateStarts.storeDepartures(ctx, s, d.plan)
}

// planFor decides about the VMs that an inventory shows as wanted.
func (r *Restarter) planFor(w *work, s *decide.Inventory) decisions {
	d := decisions{vms: listWanted(s, w.losses, w.validRequests(s))}
	r.vms.Observe(s, d.vms)
	d.plan, d.order = decide.Next(s, d.vms, r.vms)
	return d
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
