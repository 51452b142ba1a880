package leader

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
)

const (
	problemsEvery = time.Second
	// minProblemAge is how long a problem, or its end, must last before it is added to the history. Nodes
	// check the same Ceph at different times, which are less than this far apart.
	minProblemAge = 5 * time.Second
)

// problems tracks the problems that are not in the history yet.
type problems struct {
	lastCheck time.Time
	since     map[core.AddEvent]time.Time // the keys have no reason and no facts, because those may change meanwhile
}

// record adds problems that last, and outages that are over, to the history.
func (t *term) record(ctx context.Context, state core.State, view core.View) {
	now := clock.Now(ctx)
	if now.Sub(t.problems.lastCheck) < problemsEvery {
		return
	}
	t.problems.lastCheck = now
	if t.cfg.LeaseEnds != nil {
		for _, c := range core.Outages(state, t.cfg.LeaseEnds()) {
			t.addToHistory(ctx, c, "service", string(c.Service), "reason", c.Reason)
		}
	}
	for _, c := range t.problems.lasting(core.NewProblems(state, view, t.cfg.Replica.Now()), now) {
		t.addToHistory(ctx, c, "what", string(c.EventKind), "service", string(c.Service), "node", string(c.Node), "reason", c.Reason)
	}
}

// lasting returns those of the present problems that have lasted long enough.
func (p *problems) lasting(present []core.AddEvent, now time.Time) []core.AddEvent {
	was := p.since
	p.since = map[core.AddEvent]time.Time{}
	var lasting []core.AddEvent
	for _, c := range present {
		key := c
		key.Reason, key.Facts = "", nil
		began, known := was[key]
		if !known {
			began = now
		}
		p.since[key] = began
		if now.Sub(began) >= minProblemAge {
			lasting = append(lasting, c)
		}
	}
	return lasting
}

func (l *Leader) addToHistory(ctx context.Context, c core.Command, attrs ...any) {
	if _, err := l.propose(ctx, c); err != nil {
		l.cfg.Log.Info("event was not added to the history", append([]any{"command", c.Kind(), "err", err}, attrs...)...)
	}
}
