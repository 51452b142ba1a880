package restart

import (
	"context"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// This file limits how often one VM is restarted, because the VM may itself be the cause of its crashes, or of the failures of
// its hosts. Starts that fail have their own back-off, and the start after a power outage does not count.

// recentRestarts contains a row for each front-end.
var recentRestarts = table.Table[[]restartBatch]{Name: "recent-restarts"}

// restartBatch lists the VMs that were restarted at about the same time. A VM may be listed more than once.
type restartBatch struct {
	At  core.Time
	VMs []int
}

func (r *run) recentBatches(state *core.State, now core.Time) []restartBatch {
	row, _ := recentRestarts.Get(state, string(r.Service))
	return slices.DeleteFunc(row.Value, func(b restartBatch) bool { return now.Sub(b.At) >= decide.RestartWindow })
}

func (r *run) countRestarts(state *core.State, now core.Time) decide.RestartCounts {
	counts := decide.RestartCounts{}
	for _, batch := range r.recentBatches(state, now) {
		for _, vm := range batch.VMs {
			counts[vm]++
		}
	}
	return counts
}

// storeRestarts adds the VMs that run again since this pass. A failure only lets a VM restart once more.
func (r *recorder) storeRestarts(ctx context.Context, s *decide.Inventory) {
	if len(r.restarted) == 0 {
		return
	}
	ctx, cancel := clock.WithTimeout(ctx, storeTimeout)
	defer cancel()
	_, err := table.Commit(ctx, r.Cluster, func(state *core.State) (core.Command, error) {
		batches := r.recentBatches(state, s.At)
		if len(batches) == 0 || s.At.Sub(batches[len(batches)-1].At) > decide.BatchTime {
			batches = append(batches, restartBatch{At: s.At})
		}
		last := &batches[len(batches)-1]
		last.VMs = append(last.VMs, opennebula.SortedSet(r.restarted)...)
		command, err := recentRestarts.Put(state, string(r.Service), batches)
		command.Service = r.Service
		return command, err
	})
	if err != nil && ctx.Err() == nil {
		r.Log.Warn("restarts of VMs were not counted", "service", string(r.Service), "err", err)
	}
}
