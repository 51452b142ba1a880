package app

import (
	"context"
	"log/slog"

	"github.com/keepone-ha/keepone/pkg/cluster/observe"
	"github.com/keepone-ha/keepone/pkg/core"
)

// tell adds an event to the history, and logs it if that fails.
func (a *App) tell(ctx context.Context, c core.AddEvent) {
	ctx, cancel := context.WithTimeout(ctx, observe.DecideTimeout)
	defer cancel()
	if _, err := a.replica.Propose(ctx, c); err != nil {
		a.log.Info("event was not added to the history", "what", string(c.EventKind), "service", string(c.Service), "node", string(c.Node), "reason", c.Reason, "err", err)
	}
}

// logHistory logs each event of the history when it is applied here. Every node does that, because
// the leader may be the node that is lost. Events from before the daemon had caught up are only in
// `keepone history`.
func (a *App) logHistory(ctx context.Context) {
	state, changed := a.replica.Watch()
	last := state.NextID
	for {
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
		state, changed = a.replica.Watch()
		for _, e := range state.History {
			if e.ID > last {
				a.log.LogAttrs(ctx, slog.LevelInfo, "event", eventAttrs(e)...)
			}
		}
		last = max(last, state.NextID)
	}
}

// eventAttrs returns the fields of the event that are set.
func eventAttrs(e core.Event) []slog.Attr {
	attrs := []slog.Attr{slog.Uint64("id", e.ID), slog.String("kind", string(e.Kind))}
	for _, a := range []struct{ key, value string }{
		{"service", string(e.Service)}, {"node", string(e.Node)}, {"from", string(e.From)}, {"to", string(e.To)}, {"proof", string(e.Proof)},
	} {
		if a.value != "" {
			attrs = append(attrs, slog.String(a.key, a.value))
		}
	}
	if e.Epoch != 0 {
		attrs = append(attrs, slog.Uint64("epoch", uint64(e.Epoch)))
	}
	return append(attrs, slog.String("reason", e.Reason))
}
