package cephnotify

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
)

// After an outage of the network, the monitors process the OSDs' old reports about each other. With three OSDs they may mark
// all of them down at once, because mon_osd_min_up_ratio keeps the last one up only if there are at least four. Monitors send
// a new map only to an OSD that is up. So no OSD learns that it has to rejoin, and Ceph serves nothing until one is restarted.

const (
	// refreshEvery is the pause between two checks. It is well below the 45 s after which timeouts of a probe restart a service.
	refreshEvery = 5 * time.Second
	// refreshFor is how long the checks continue after a stall. A stall can pause, because the monitors mark the OSDs
	// about 15 s after the network's return.
	refreshFor = 2 * time.Minute
)

// refreshOSDs makes this node's OSDs fetch the newest map if Ceph has marked them all down during a stall, or shortly after
// one. It runs until ctx is done.
func (n Notifier) refreshOSDs(ctx context.Context) {
	logged := false // since the OSDs were last up
	for clock.Pause(ctx, refreshEvery) == nil {
		isSuspect := clock.Since(ctx, n.LastStall()) < refreshFor && n.Machine.HasOSDs()
		if !isSuspect || !n.ownOSDsAreDown(ctx) {
			logged = false
			continue
		}
		err := n.Machine.FetchMaps(ctx)
		if logged {
			continue
		}
		logged = true
		if err != nil {
			n.Log.Warn("Ceph has marked this node's OSDs down, and they can't be told to rejoin: restart them if `ceph status` shows no OSD up", "err", err)
		} else {
			n.Log.Info("Ceph has marked this node's running OSDs down: told them to fetch its newest map, so that they rejoin")
		}
	}
}

// ownOSDsAreDown reports whether the monitors respond, and count no OSD of this node as up. Without a response an OSD must be
// left alone, because its admin socket would block until the monitors have a quorum.
func (n Notifier) ownOSDsAreDown(ctx context.Context) bool {
	state, _ := n.Watch()
	osds := n.Connect()
	defer osds.Close()
	up, err := osds.Up(ctx, n.addressesOf(&state, n.Self))
	return err == nil && len(up) == 0
}
