package power

import (
	"context"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
)

// rejectionTimeout is long enough for a connection over the last link. Nodes that are off delay each round by that time.
const rejectionTimeout = 2 * time.Second

// isRemoved reports whether a running node rejects this one. A node that was removed while it was off never gets a leader
// again, and its boot record lists nodes that an operator may have powered off since. A node that accepts this one is no
// obstacle, because both together may still lack a quorum (I9).
func (n *node) isRemoved(ctx context.Context, record bootRecord) bool {
	ctx, cancel := clock.WithTimeout(ctx, rejectionTimeout)
	defer cancel()
	others := record.others(n.Node)
	rejects := make([]bool, len(others))
	var queries clock.Group
	for i, name := range others {
		queries.Go(ctx, func(ctx context.Context) { rejects[i] = n.IsRejectedBy(ctx, name) })
	}
	queries.Wait()
	at := slices.Index(rejects, true)
	if at >= 0 && !n.wake.wasRejected {
		n.Log.Warn("this node powers no other node on, because a member rejects it. If it was removed from the cluster, run `keepone reset` here",
			"member", others[at])
	}
	n.wake.wasRejected = at >= 0
	return n.wake.wasRejected
}
