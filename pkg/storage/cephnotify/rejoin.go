package cephnotify

import (
	"context"
	"net/netip"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
)

// A node may have been silent for only some seconds. The VMs' pools then wait for the read leases of its OSDs, until those have
// learnt that they were marked down. Their connections are in TCP's back-off, and the monitors send no map to an OSD that is down.

const (
	// The OSDs fetch the map repeatedly, because a mark is recorded before Ceph commits it.
	fetchEvery = 300 * time.Millisecond
	fetchFor   = 3 * time.Second
)

// rejoinAfterMarks brings this node's daemons back each time that it learns of a new mark of its OSDs. It runs until ctx is done.
func (n Notifier) rejoinAfterMarks(ctx context.Context) {
	state, changed := n.Watch()
	handled := state.LastOSDMark(n.Self)
	for {
		if _, err := clock.Wait(ctx, clock.Ever, changed); err != nil {
			return
		}
		state, changed = n.Watch()
		mark := state.LastOSDMark(n.Self)
		if mark > handled && n.Now().Sub(mark) < window {
			n.rejoin(ctx, &state)
		}
		handled = mark
	}
}

func (n Notifier) rejoin(ctx context.Context, state *core.State) {
	var others []netip.Addr
	for _, name := range state.NodeNames() {
		if name != n.Self {
			others = append(others, n.addressesOf(state, name)...)
		}
	}
	ctx, cancel := clock.WithTimeout(ctx, fetchFor)
	defer cancel()
	n.Log.Info("this node's OSDs were marked down while it was silent: telling them to rejoin")
	// After a failure, Ceph only takes some seconds longer.
	_ = n.Machine.LeaveMonitors(others)
	_ = n.Machine.LeaveOSDs(others)
	_ = n.Machine.RejoinQuorum(ctx)
	for ctx.Err() == nil {
		_ = n.Machine.FetchMaps(ctx)
		_ = clock.Pause(ctx, fetchEvery)
	}
}
