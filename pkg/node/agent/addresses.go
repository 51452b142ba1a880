package agent

import (
	"context"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
)

// detectDuplicate checks for another host with the service's addresses while the storage is taken over. The
// channel delivers one result.
func (r *runner) detectDuplicate(ctx context.Context, n core.NetworkSpec) (_ <-chan AddressOwner, join func()) {
	answer := make(chan AddressOwner, 1)
	return answer, goBounded(ctx, func(ctx context.Context) {
		defer close(answer)
		bearer, err := r.cfg.Net.Duplicate(ctx, n)
		if err != nil && ctx.Err() == nil {
			r.log.Warn("can't check for duplicate addresses; the start continues", "err", err)
		}
		answer <- bearer
	})
}

// joinTimeout is thousands of times as long as sending a frame takes. The kernel has one lock for
// all links, and a network driver may hold it.
const joinTimeout = 2 * time.Second

// goBounded is like clock.Go, for calls that may hang in the kernel. join waits at most joinTimeout, so that a
// service can always be stopped (I7).
func goBounded(ctx context.Context, f func(context.Context)) (join func()) {
	ended := make(chan struct{})
	clock.Go(ctx, func(ctx context.Context) {
		defer close(ended)
		f(ctx)
	})
	return func() { _, _ = clock.Wait(context.WithoutCancel(ctx), joinTimeout, ended) }
}

// announcement is a running announcement of addresses. It must stop before the service is taken down: its lease
// may still be live when the next holder announces the same addresses.
type announcement struct {
	cancel context.CancelFunc
	join   func()
}

func (a *announcement) stop() {
	if a.cancel != nil {
		a.cancel()
		a.join()
		*a = announcement{}
	}
}

// announce announces the service's addresses while its lease is live, until the run ends.
func (r *runner) announce(ctx context.Context, epoch core.Epoch, a Announcement) {
	r.announcing.stop()
	ctx, cancel := clock.WithCancel(ctx)
	r.announcing = announcement{cancel, goBounded(ctx, func(ctx context.Context) {
		isLeased := func() bool { return ctx.Err() == nil && r.cfg.Leased(r.name, epoch) }
		r.cfg.Net.Announce(ctx, a, isLeased, r.oldHolderIsSilent)
	})}
}

// oldHolderIsSilent reports whether a node that has lost the service is neither heard again nor proven off. Its kernel may
// respond for the service's addresses at any time, even if it did not during the takeover.
func (r *runner) oldHolderIsSilent() bool {
	state := r.cfg.Replica.State()
	return slices.ContainsFunc(state.Fences, func(f core.Fence) bool {
		hadService := slices.ContainsFunc(f.Targets, func(t core.Target) bool { return t.Service == r.name })
		node := state.Nodes[f.Node]
		isSilent := node.State == core.NodeSuspect || node.State == core.NodeDown
		wasHeardSince := node.BootID != f.BootID || node.LastHeartbeat > max(f.Ordered, f.Closed)
		return hadService && isSilent && !wasHeardSince
	})
}
