package storagefence

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// One frame of an old copy makes the switches send a VM's traffic to the old host. A quiet new copy would not correct that
// for minutes. So the holder announces the new copies at each step of the release. It also does so at intervals, because a
// host may destroy its old copies, or die again, without reaching a node.

var announceTask = taskKind{"announce the VMs that have left the host", 30 * time.Second, 2 * time.Second, 30 * time.Second}

// announceFor is how long the announcements continue after a release. It races a failover of the front-end, and is the usual
// ageing time of a switch.
const announceFor = 5 * time.Minute

// announcements returns a task for each fence whose VMs may have had two copies on the network.
func (k *Keeper) announcements(state *core.State, service core.ServiceName) (all []task) {
	now := k.Cluster.Now()
	rows := opennebula.StorageFences.All(state)
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		fence := rows[key].Value
		isRestarting := fence.IsProven() && now.Sub(fence.Proven) < announceTask.every
		isOver := !fence.IsActive() && now.Sub(fence.Released) > announceFor
		if fence.Service != service || len(fence.VMs) == 0 || isRestarting || isOver {
			continue
		}
		run := func(ctx context.Context) error { return k.Announce(ctx, service, fence.VMs) }
		all = append(all, task{taskKey{announceTask, core.NodeName(key)}, string(fence.Step) + fence.Failure, run})
	}
	return all
}
