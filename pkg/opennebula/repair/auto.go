package repair

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/reconcile"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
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
)

// repairs is this daemon's repair state for the front-ends that run here.
type repairs struct {
	mu   sync.Mutex
	left map[core.ServiceName]opennebula.RepairsLeft // to repair, for the status
	held map[core.ServiceName]core.Epoch             // see heldAt
}

// RepairsLeft returns what needs repair in the front-ends that this node runs.
func (s *Server) RepairsLeft() map[core.ServiceName]opennebula.RepairsLeft {
	s.repairs.mu.Lock()
	defer s.repairs.mu.Unlock()
	return s.repairs.left
}

// KeepReconciled inspects the OpenNebula front-ends on this node after each failure. If reconcile = "auto", it repairs what
// the failure has left. All of its inputs are in State and in OpenNebula, so the work continues after a restart or on
// another holder.
func (s *Server) KeepReconciled(ctx context.Context) {
	defer clock.Go(ctx, s.holdHosts)()
	next := map[core.ServiceName]time.Time{}
	failures := map[core.ServiceName]lookFailure{}
	for clock.Pause(ctx, reconcileEvery/4) == nil {
		state := s.Cluster.State()
		left := map[core.ServiceName]opennebula.RepairsLeft{}
		for _, spec := range state.Spec.Services {
			if s.RunningFrontEnds()[spec.Name] != s.Node {
				delete(next, spec.Name)
				delete(failures, spec.Name)
				continue
			}
			was, looked := s.RepairsLeft()[spec.Name], !next[spec.Name].IsZero()
			left[spec.Name] = was
			recent := s.Cluster.Now().Sub(lastFailure(state, spec.Name)) < reconcileFor || state.Services[spec.Name].IsTurnedBack()
			isFinished := looked && !recent && was.Count == 0 && opennebula.UnconfirmedOf(&state, spec.Name).IsEmpty()
			isDue := !isFinished && !clock.Now(ctx).Before(next[spec.Name])
			if !isDue || opennebula.IsRestarting(&state, spec.Name, s.Cluster.Now()) {
				continue
			}
			began := clock.Now(ctx)
			now, err := s.reconcileOnce(ctx, spec)
			if err == nil {
				left[spec.Name] = now
			}
			failures[spec.Name] = s.logLook(ctx, spec.Name, failures[spec.Name], err)
			wait := max(reconcileEvery, access.RestFactor*clock.Since(ctx, began))
			if !recent {
				wait = max(wait, quietPause(&state, spec.Name))
			}
			next[spec.Name] = clock.Now(ctx).Add(wait)
		}
		s.repairs.mu.Lock()
		s.repairs.left = left
		s.repairs.mu.Unlock()
	}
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

// reconcileOnce inspects OpenNebula once. With reconcile = "auto" it also runs the commands that are safe.
func (s *Server) reconcileOnce(ctx context.Context, spec core.ServiceSpec) (opennebula.RepairsLeft, error) {
	r, err := s.newRepair(spec.Name, "keepone", func(string) {})
	if err != nil {
		return opennebula.RepairsLeft{}, err
	}
	if _, err := r.executor().RestoreLocks(ctx); err != nil {
		s.Log.Warn("can't lock a VM again that keepone has unlocked", "service", string(spec.Name), "err", err)
	}
	found, err := r.inspectUntilRestart(ctx)
	if err != nil {
		return opennebula.RepairsLeft{}, err
	}
	auto := spec.Reconcile == core.ReconcileAuto && !r.facts.State.Maintenance.On
	if auto {
		r.runDue(ctx, found)
	}
	var left opennebula.RepairsLeft
	settled := r.facts.Now.Sub(lastFailure(r.facts.State, spec.Name)) >= r.facts.Settle
	settled = settled || (r.compared.TurnedBack.Pending() && !r.compared.Agrees()) // OpenNebula does not correct that
	for _, f := range found {
		isHandled := f.Needs == opennebula.NeedsWait || f.InStatus
		isRepaired := auto && f.Done
		if isHandled || isRepaired || !settled {
			continue
		}
		left.Count++
		if left.First == "" {
			left.First = f.Text()
		}
	}
	return left, nil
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
func (r *repair) runDue(ctx context.Context, found []reconcile.Finding) {
	ctx, cancel := clock.WithTimeout(ctx, passTimeout)
	defer cancel()
	var due []*reconcile.Finding
	var orders []reconcile.Finding
	for i := range found {
		if f := &found[i]; f.Order != "" && !r.isRecent(*f) && len(due) < ordersPerPass {
			due, orders = append(due, f), append(orders, *f)
		}
	}
	if err := r.record(ctx, orders); err != nil {
		r.server.Log.Warn("record commands to repair OpenNebula", "service", string(r.service), "err", err)
		return
	}
	for _, f := range due {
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

// isRecent reports whether the command was run a short time ago.
func (r *repair) isRecent(f reconcile.Finding) bool {
	if f.Order != reconcile.OrderFence {
		return r.facts.Wall.Sub(r.facts.Ordered(f.Command)) < repeatAfter
	}
	return slices.ContainsFunc(r.facts.State.Requests, func(request core.Request) bool {
		asked := request.Kind == core.RequestHostFence || request.Kind == core.RequestFence
		isCurrent := request.State == core.RequestOpen || r.facts.Now.Sub(request.At) < repeatAfter
		return asked && request.Node == f.Node && isCurrent
	})
}
