package repair

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/reconcile"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

const (
	// reconcileEvery is the interval between two inspections of OpenNebula after a failure.
	reconcileEvery = 10 * time.Second
	// reconcileFor is how long the inspections continue after a failure. A host that is fenced later counts as the next
	// failure.
	reconcileFor = time.Hour
	// leftEvery is the interval after that, as long as something is left to repair.
	leftEvery = 5 * time.Minute
	// unconfirmedEvery replaces leftEvery while VMs are unconfirmed. Such a VM is not protected until an inspection finds it
	// running.
	unconfirmedEvery = time.Minute
	// repeatAfter is how long keepone does not repeat a command that had no effect.
	repeatAfter = 10 * time.Minute
	// nameAfter is how long an interrupted operation must need a command until the status names it, and nameWaitAfter how long
	// it may wait for something.
	nameAfter     = 5 * time.Second
	nameWaitAfter = time.Minute
)

// repairs is this daemon's repair state for the front-ends that run here.
type repairs struct {
	mu   sync.Mutex
	left map[core.ServiceName]opennebula.RepairsLeft // to repair, for the status
	held map[core.ServiceName]core.Epoch             // see heldAt

	inherited map[core.ServiceName]inheritance
}

// RepairsLeft returns what needs repair in the front-ends that this node runs.
func (s *Server) RepairsLeft() map[core.ServiceName]opennebula.RepairsLeft {
	s.repairs.mu.Lock()
	defer s.repairs.mu.Unlock()
	return s.repairs.left
}

// watch is what the automatic repair remembers about one run of oned.
type watch struct {
	run     onedRun
	next    time.Time // of the inspection; zero: there was none yet
	yields  time.Time // until then an inspection waits for a restart of VMs; zero: it waits as long as that takes
	silence time.Time // when a machine was last silent
	failure lookFailure
	// seen contains when each interrupted operation was first found, and sent when it has got a command, by keyOf.
	seen, sent map[string]time.Time
}

func newWatch(run onedRun, now time.Time) *watch {
	return &watch{run: run, yields: now.Add(reconcileEvery), sent: map[string]time.Time{}}
}

// keyOf identifies a finding across inspections.
func keyOf(f reconcile.Finding) string { return fmt.Sprint(f.VM, " ", f.Object, " ", f.State) }

// KeepReconciled inspects the OpenNebula front-ends on this node after each failure, and repairs what the failure has left. All
// that makes a repair safe is in State, in OpenNebula and on the hosts, so the work continues after a restart or on another holder.
func (s *Server) KeepReconciled(ctx context.Context) {
	defer clock.Go(ctx, s.holdHosts)()
	watches := map[core.ServiceName]*watch{}
	for clock.Pause(ctx, reconcileEvery/4) == nil {
		state := s.Cluster.State()
		left := map[core.ServiceName]opennebula.RepairsLeft{}
		for _, spec := range state.Spec.Services {
			if s.RunningFrontEnds()[spec.Name] != s.Node {
				delete(watches, spec.Name)
				continue
			}
			run, _ := s.onedRunOf(state, spec.Name, s.Cluster.Now(), clock.Now(ctx))
			if w := watches[spec.Name]; w == nil || w.run != run {
				watches[spec.Name] = newWatch(run, clock.Now(ctx))
			}
			left[spec.Name] = s.reconcileIfDue(ctx, state, spec, watches[spec.Name])
		}
		s.repairs.mu.Lock()
		s.repairs.left = left
		s.repairs.mu.Unlock()
	}
}

// reconcileIfDue returns what is left to repair in a front-end, after an inspection if one is due.
func (s *Server) reconcileIfDue(ctx context.Context, state core.State, spec core.ServiceSpec, w *watch) opennebula.RepairsLeft {
	left, began := s.RepairsLeft()[spec.Name], clock.Now(ctx)
	if hasSilentMachine(&state, s.OwnView(state)) {
		w.silence = began
	}
	recent := s.Cluster.Now().Sub(lastFailure(state, spec.Name)) < reconcileFor || state.Services[spec.Name].IsTurnedBack() ||
		began.Sub(w.silence) < reconcileFor || began.Sub(w.run.restarted) < reconcileFor
	isFinished := !w.next.IsZero() && !recent && left.Count == 0 && opennebula.UnconfirmedOf(&state, spec.Name).IsEmpty()
	isRestarting := opennebula.IsRestarting(&state, spec.Name, s.Cluster.Now())
	if isFinished || began.Before(w.next) || (isRestarting && !w.isUrgent(began)) {
		return left
	}
	now, err := s.reconcileOnce(ctx, spec, w)
	if err == nil {
		left = now
	}
	w.failure = s.logLook(ctx, spec.Name, w.failure, err)
	wait := max(reconcileEvery, access.RestFactor*clock.Since(ctx, began))
	switch {
	case !w.yields.IsZero(): // an operation may be waiting, and most of the time has passed on the hosts
		wait = reconcileEvery / 2
	case !recent:
		wait = max(wait, quietPause(&state, spec.Name))
	}
	w.next = clock.Now(ctx).Add(wait)
	return left
}

// isUrgent reports whether an inspection has waited long enough for a restart of VMs.
func (w *watch) isUrgent(now time.Time) bool { return !w.yields.IsZero() && !now.Before(w.yields) }

// hasSilentMachine reports whether a machine has recently fallen silent, and is not proven off. Migrations to it fail meanwhile.
func hasSilentMachine(state *core.State, view core.View) bool {
	return slices.ContainsFunc(state.Spec.Machines(), func(spec core.NodeSpec) bool {
		m, _ := hoststate.Of(state, view, spec.Name, state.Now)
		return m.State == hoststate.Silent && m.Silent < reconcileFor
	})
}

// quietPause returns the interval between two inspections long after a failure.
func quietPause(state *core.State, service core.ServiceName) time.Duration {
	if opennebula.UnconfirmedOf(state, service).IsEmpty() {
		return leftEvery
	}
	return unconfirmedEvery
}

// lookFailure is a series of failed inspections.
type lookFailure struct {
	since  time.Time
	logged bool
}

// logLook logs once that keepone can't inspect OpenNebula. A starting front-end does not respond for some minutes.
func (s *Server) logLook(ctx context.Context, service core.ServiceName, f lookFailure, err error) lookFailure {
	now := clock.Now(ctx)
	switch {
	case err == nil:
		return lookFailure{}
	case f.since.IsZero():
		f.since = now
	case !f.logged && now.Sub(f.since) >= reconcile.Settle:
		f.logged = true
		s.Log.Warn("can't check whether OpenNebula needs a repair", "service", string(service), "err", err)
	}
	return f
}

// lastFailure returns the time of the newest of these events: the front-end was started, a machine was proven off or booted,
// or a front-end requested a machine's fence.
func lastFailure(state core.State, service core.ServiceName) core.Time {
	last := restart.StartOrdered(state, service)
	for _, e := range slices.Backward(state.History) {
		if hoststate.IsDownEvent(e) {
			return max(last, e.At)
		}
	}
	return last
}

// reconcileOnce inspects OpenNebula once. Unless the cluster document forbids it, it also runs the commands that are safe.
func (s *Server) reconcileOnce(ctx context.Context, spec core.ServiceSpec, w *watch) (opennebula.RepairsLeft, error) {
	r, err := s.newRepair(spec.Name, "keepone", func(string) {})
	if err != nil {
		return opennebula.RepairsLeft{}, err
	}
	if _, err := r.executor().RestoreLocks(ctx); err != nil {
		s.Log.Warn("can't lock a VM again that keepone has unlocked", "service", string(spec.Name), "err", err)
	}
	inspect := r.inspectUntilRestart
	if w.isUrgent(clock.Now(ctx)) {
		inspect = r.inspect
	}
	found, err := inspect(ctx)
	if err != nil {
		return opennebula.RepairsLeft{}, err
	}
	if r.facts.State.RepairsItself(spec) && !r.facts.State.Maintenance.On {
		r.stopStalledMoves(ctx, found)
		r.runDue(ctx, found, w)
	}
	return r.leftOf(found, w), nil
}

// leftOf returns the findings that the status names. It waits with all that OpenNebula may still correct.
func (r *repair) leftOf(found []reconcile.Finding, w *watch) opennebula.RepairsLeft {
	now := r.facts.Wall
	settled := r.facts.Now.Sub(lastFailure(r.facts.State, r.service)) >= r.facts.Settle
	settled = settled || (r.compared.TurnedBack.Pending() && !r.compared.Agrees()) // OpenNebula does not correct that
	var left opennebula.RepairsLeft
	seen := map[string]time.Time{}
	w.yields = time.Time{}
	for _, f := range found {
		if f.InStatus {
			continue
		}
		isDue := settled && f.Needs != opennebula.NeedsWait
		if key := keyOf(f); f.IsInterrupted {
			seen[key] = cmp.Or(w.seen[key], now)
			lasts := now.Sub(seen[key])
			isDue = lasts >= nameWaitAfter || (lasts >= nameAfter && f.Needs != opennebula.NeedsWait)
			if !isDue {
				w.yields = now
			}
		}
		if isDue && !f.Done {
			left.Add(f.Finding)
		}
	}
	w.seen = seen
	// The next operation of a VM is another one, even in the same state.
	maps.DeleteFunc(w.sent, func(key string, _ time.Time) bool { return seen[key].IsZero() })
	return left
}

// inspectUntilRestart cancels the inspection when a restart of VMs begins, because the two would compete for oned and for
// the daemon's one processor.
func (r *repair) inspectUntilRestart(ctx context.Context) ([]reconcile.Finding, error) {
	ctx, cancel := clock.WithCancel(ctx)
	join := clock.Go(ctx, func(ctx context.Context) {
		for ctx.Err() == nil {
			state, changed := r.server.Cluster.Watch()
			if opennebula.IsRestarting(&state, r.service, r.server.Cluster.Now()) {
				cancel()
			}
			_, _ = clock.Wait(ctx, clock.Ever, changed)
		}
	})
	defer join()
	defer cancel()
	return r.inspect(ctx)
}

// runDue runs the safe commands that were not run a short time ago.
func (r *repair) runDue(ctx context.Context, found []reconcile.Finding, w *watch) {
	ctx, cancel := clock.WithTimeout(ctx, passTimeout)
	defer cancel()
	var due []*reconcile.Finding
	var orders []reconcile.Finding
	for i := range found {
		if f := &found[i]; f.Order != "" && r.isAutomatic(*f) && !r.isRecent(*f, w) && len(due) < ordersPerPass {
			due, orders = append(due, f), append(orders, *f)
		}
	}
	if err := r.record(ctx, orders); err != nil {
		r.server.Log.Warn("record commands to repair OpenNebula", "service", string(r.service), "err", err)
		return
	}
	defer r.applyGroups(ctx)
	for _, f := range due {
		w.sent[keyOf(*f)] = r.facts.Wall
		if ctx.Err() != nil || !r.isHere() || r.server.Cluster.State().Maintenance.On {
			return
		}
		if f.Order == reconcile.OrderFence { // it can take minutes, and the next inspection sees its result
			r.server.Go(func(daemon context.Context) { r.runLogged(daemon, *f) })
			continue
		}
		f.Done = r.runLogged(ctx, *f)
	}
}

// runLogged runs a command, and reports whether that worked.
func (r *repair) runLogged(ctx context.Context, f reconcile.Finding) bool {
	err := r.run(ctx, f)
	if err != nil {
		r.server.Log.Warn("a command to repair OpenNebula failed", "service", string(r.service), "command", f.Command, "retry", repeatAfter, "err", err)
	}
	return err == nil
}

// isAutomatic reports whether keepone runs a safe command without a request. The default leaves out what an operator may not
// expect: a power-off in a cloud without the setup, and the start of a VM that has been off for long.
func (r *repair) isAutomatic(f reconcile.Finding) bool {
	if r.facts.State.Spec.Service(r.service).Reconcile == core.ReconcileAuto {
		return true
	}
	if f.Order == reconcile.OrderFence {
		_, isSetUp := opennebula.Setups.Get(&r.facts.State, string(r.service))
		return isSetUp
	}
	d := r.facts.Details[f.VM]
	stopped := cmp.Or(d.Last().RunEnd, vmstate.Previous(d).RunEnd)
	return d.State != oned.StatePoweroff || r.facts.Wall.Sub(stopped) < reconcileFor
}

// isRecent reports whether the command was run a short time ago. An interrupted operation may need the same command in its next
// state, or again after the next failover.
func (r *repair) isRecent(f reconcile.Finding, w *watch) bool {
	if f.IsInterrupted {
		return r.facts.Wall.Sub(w.sent[keyOf(f)]) < repeatAfter
	}
	if f.Order != reconcile.OrderFence {
		return r.facts.Wall.Sub(r.facts.Ordered(f.Command)) < repeatAfter
	}
	return slices.ContainsFunc(r.facts.State.Requests, func(request core.Request) bool {
		asked := request.Kind == core.RequestHostFence || request.Kind == core.RequestFence
		isCurrent := request.State == core.RequestOpen || r.facts.Now.Sub(request.At) < repeatAfter
		return asked && request.Node == f.Node && isCurrent
	})
}
