package leader

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/observe"
	"github.com/keepone-ha/keepone/pkg/cluster/replica"
	"github.com/keepone-ha/keepone/pkg/core"
)

// term is one term in which this node leads.
type term struct {
	*Leader
	number    uint64
	timing    core.Timing // has the longest lease of the term
	problems  problems
	successor successor
	suspended bool // the log already says that automatic power-off is suspended
}

// lead runs the decision loop of one term, until the leadership ends.
func (l *Leader) lead(ctx context.Context, leadership replica.Leadership) {
	state := l.cfg.Replica.State()
	l.cfg.Log.Info("leading", "term", leadership.Term)
	defer l.begin(ctx, leadership, state)()
	if l.cfg.TermBegins != nil {
		l.cfg.TermBegins(ctx)
	}
	defer clock.Go(ctx, l.keepMembers)()
	t := &term{Leader: l, number: leadership.Term, timing: state.Spec.Timing, problems: problems{since: map[core.AddEvent]time.Time{}}}
	for ctx.Err() == nil {
		wait := t.poll(ctx)
		_, _ = clock.Wait(ctx, boottime.Together(l.cfg.BootTime(), wait), l.cfg.Wake)
	}
}

// begin starts the term's lease ledger. The ledger ends as soon as ctx does: the current poll may
// take seconds more, and this node may lead again before it returns (I5). end returns once the
// ledger has ended.
func (l *Leader) begin(ctx context.Context, leadership replica.Leadership, state core.State) (end func()) {
	l.cfg.Observer.BeginTerm(leadership.Term, leadership.BarrierPassed, state.Spec.Timing)
	l.cfg.Observer.TrustPredecessor(state, leadership.BarrierPassed)
	l.acks.markAllOverdue() // heartbeats that were taken before the barrier got no acknowledgement
	l.leading.Store(leadership.Term)
	ctx, cancel := clock.WithCancel(ctx)
	join := clock.Go(ctx, func(ctx context.Context) {
		for ctx.Err() == nil {
			_, _ = clock.Wait(ctx, clock.Ever)
		}
		l.leading.CompareAndSwap(leadership.Term, 0)
		l.cfg.Observer.EndTerm(leadership.Term)
	})
	return func() {
		cancel()
		join()
	}
}

// poll runs one iteration of the decision loop. It returns how long the leader may sleep if nothing wakes it.
func (t *term) poll(ctx context.Context) time.Duration {
	state := t.cfg.Replica.State()
	if longer := observe.LongerLease(t.timing, state.Spec.Timing); longer != t.timing {
		t.timing = longer
		t.cfg.Observer.ChangeTiming(t.number, t.cfg.BootTime(), longer)
	}
	t.querySuspects(ctx, state)
	view := t.view(state)
	if t.cfg.CorosyncQuorate != nil {
		view.CorosyncQuorate = t.cfg.CorosyncQuorate()
	}
	if t.cfg.ProofsInUse != nil && state.Spec.PowerOn {
		view.ProofsInUse = t.cfg.ProofsInUse(&state)
	}
	if t.cfg.Idle != nil {
		t.cfg.Idle(observe.Idle(state, view))
	}
	t.queryImpacts(ctx, state, view)
	t.decide(ctx, state, view)
	t.releaseUnrenewed(ctx, state, view)
	t.record(ctx, state, view)
	t.logPowerOffLimit(state)
	if to := t.successor.due(state, view, clock.Now(ctx)); to != "" {
		t.transfer(ctx, to)
	}
	return observe.NextLook(state, view)
}

// decide commits the commands of core.Decide in order. It stops at the first one that is refused or has an unknown
// outcome, and the next iteration decides again.
func (t *term) decide(ctx context.Context, state core.State, view core.View) {
	if state.Cluster == "" {
		return
	}
	for _, c := range core.Decide(state, view, t.cfg.Replica.Now()) {
		outcome, err := t.propose(ctx, c)
		if outcome != core.Done {
			t.cfg.Log.Info("decision was not committed", "command", c.Kind(), "outcome", outcome.String(), "err", err)
			return
		}
		t.cfg.Log.Debug("decided", "command", c.Kind())
		if grant, ok := c.(core.GrantService); ok {
			t.acks.again(grant.Node)
		}
	}
}

func (l *Leader) propose(ctx context.Context, c core.Command) (core.Outcome, error) {
	ctx, cancel := clock.WithTimeout(ctx, observe.DecideTimeout)
	defer cancel()
	return l.cfg.Replica.Propose(ctx, c)
}

// logPowerOffLimit writes one error into the log when the limit is reached.
func (t *term) logPowerOffLimit(state core.State) {
	nodes := state.RecentlyPoweredOff(t.cfg.Replica.Now())
	reached := len(nodes) >= state.Spec.PowerOffLimit()
	if reached && !t.suspended {
		t.cfg.Log.Error("power-off limit reached: automatic power-off is suspended; "+
			"find out why these nodes were powered off within an hour", "nodes", nodes)
	}
	t.suspended = reached
}
