package container

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf/node"
)

// isolation is what the monitors remember of a pause during which other nodes have a leader.
type isolation struct {
	PausedAt time.Duration // identifies the pause
	Since    time.Time     // of the first of the consecutive monitors that have found an eligible node
}

// mustGiveUp reports whether the monitor of a paused container has to fail, so that Pacemaker moves the service. Usually
// keeponed tells Pacemaker that only other nodes have a leader. If no node has one, a stop would only kill the service.
func (a *agent) mustGiveUp(ctx context.Context, c ocf.Call, n node.Node, seen node.Seen) bool {
	isIsolated, err := a.trackIsolation(ctx, n, seen.Record.Marks.PausedAt)
	if err != nil {
		c.Note("%s stays paused, because it is unknown whether another node could run it: %v", a.name(), err)
	}
	if !isIsolated {
		return false
	}
	if _, err := n.Health(ctx); err == nil {
		return false
	}
	seen, err = n.Look(a.name())
	return err == nil && seen.Record.Marks.Paused
}

// trackIsolation reports whether other nodes have been eligible for pacemaker.IsolatedAfter during this pause.
func (a *agent) trackIsolation(ctx context.Context, n node.Node, pausedAt time.Duration) (bool, error) {
	memory := "isolation-" + string(a.name())
	values, err := n.Attributes.OfOthers(ctx, core.ElectionAttribute(a.name()))
	if err != nil || !slices.ContainsFunc(values, pacemaker.ShowsEligible) {
		return false, errors.Join(err, n.Forget(memory))
	}
	var earlier isolation
	isKnown, err := n.Recall(memory, &earlier)
	if err != nil || !isKnown || earlier.PausedAt != pausedAt {
		return false, n.Remember(memory, isolation{PausedAt: pausedAt, Since: clock.Now(ctx)})
	}
	return clock.Since(ctx, earlier.Since) >= pacemaker.IsolatedAfter, nil
}
