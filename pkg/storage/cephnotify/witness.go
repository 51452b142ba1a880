package cephnotify

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

const (
	// checkPause is between two checks of a witness. A check of daemons that hang takes ceph.BannerTimeout.
	checkPause = 100 * time.Millisecond
	// resultLasts is how long the result of a check counts: until the next one should have finished.
	resultLasts = ceph.BannerTimeout + 2*checkPause
)

// witness checks the Ceph daemons of a holder from the moment that it is suspect. The steps for a silent node then need not wait
// for their own checks.
type witness struct {
	mu        sync.Mutex
	silent    []netip.AddrPort // none of them has responded in the last check
	checkedAt time.Time
}

// watch checks the daemons until the node is heard again or proven off, and at most for the window.
func (w *witness) watch(ctx context.Context, n Notifier, name core.NodeName) {
	ctx, cancel := clock.WithTimeout(ctx, window)
	defer cancel()
	for {
		state, _ := n.Watch()
		if !isSilent(state.Nodes[name]) {
			return
		}
		addresses := n.addressesOf(&state, name)
		daemons := slices.Concat(ceph.MonitorEndpoints(addresses), n.Placement.osdsAt(addresses))
		if n.Machine.AnyResponds(ctx, daemons) || ctx.Err() != nil {
			daemons = nil
		}
		w.mu.Lock()
		w.silent = daemons
		w.checkedAt = clock.Now(ctx)
		w.mu.Unlock()
		if clock.Pause(ctx, checkPause) != nil {
			return
		}
	}
}

func isSilent(node core.Node) bool {
	return node.State == core.NodeSuspect || node.State == core.NodeDown
}

// silentDaemons returns the endpoints that have just failed to respond. w may be nil.
func (w *witness) silentDaemons(ctx context.Context) []netip.AddrPort {
	if w == nil {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if clock.Since(ctx, w.checkedAt) > resultLasts {
		return nil
	}
	return w.silent
}

// witnesses contains the witness of each silent holder.
type witnesses map[core.NodeName]*witness

// update starts a witness for each holder that has fallen silent, and forgets those of other nodes.
func (all witnesses) update(ctx context.Context, n Notifier, group *clock.Group, state *core.State) {
	for _, name := range state.NodeNames() {
		switch {
		case !isSilent(state.Nodes[name]):
			delete(all, name)
		case all[name] == nil && state.HoldsOrHasLostImage(name):
			w := &witness{}
			all[name] = w
			group.Go(ctx, func(ctx context.Context) { w.watch(ctx, n, name) })
		}
	}
}
