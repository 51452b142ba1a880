package leader

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/observe"
	"github.com/keepone-ha/keepone/pkg/core"
)

// successor is the voter that should lead instead of this node.
type successor struct {
	name  core.NodeName // empty: none
	since time.Time
}

// due returns the successor once it was preferred for long enough, and again after the same time if
// it does not lead then.
func (s *successor) due(state core.State, view core.View, now time.Time) core.NodeName {
	to := core.PreferredLeader(state, view)
	if to != s.name {
		*s = successor{to, now}
		return ""
	}
	wait := observe.TransferAfter
	if state.BetterConnectedLeader(view) != "" {
		wait = observe.TransferSoonAfter
	}
	if to == "" || now.Sub(s.since) <= wait {
		return ""
	}
	s.since = now
	return to
}

func (l *Leader) transfer(ctx context.Context, to core.NodeName) {
	ctx, cancel := clock.WithTimeout(ctx, observe.DecideTimeout)
	defer cancel()
	l.cfg.Log.Info("transferring leadership", "to", string(to))
	// A successful transfer cancels ctx, so an error counts only if this node still leads.
	if err := l.cfg.Raft.TransferLeadership(ctx, to); err != nil && l.cfg.Raft.Leads() {
		l.cfg.Log.Info("leadership was not transferred", "err", err)
	}
}

// Resign transfers leadership to another voter, so that a restart of this daemon costs no election.
// A voter that hears all nodes is preferred.
func (l *Leader) Resign(ctx context.Context) {
	const limit = 2 * time.Second
	ctx, cancel := clock.WithTimeout(ctx, limit)
	defer cancel()
	state := l.cfg.Replica.State()
	view := l.view(state)
	for _, hearsAll := range []bool{true, false} {
		for _, name := range view.Voters {
			if name == l.cfg.Self || !l.hears(state, name) || state.HearsAll(view, name) != hearsAll {
				continue
			}
			if err := l.cfg.Raft.TransferLeadership(ctx, name); err == nil {
				return
			}
		}
	}
}

// hears reports whether the node's heartbeats arrive.
func (l *Leader) hears(state core.State, name core.NodeName) bool {
	_, heard, ok := l.cfg.Observer.Beat(name)
	return ok && l.cfg.BootTime().Sub(heard) < state.Spec.Timing.Suspect
}
