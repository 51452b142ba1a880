package restart

import (
	"context"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file limits how often one VM is restarted, because the VM may itself be the cause of its crashes, or of the failures of
// its hosts. Starts that fail have their own back-off, and the start after a power outage does not count.

const (
	maxRestarts   = 5
	restartWindow = time.Hour
	// batchTime is how long restarts share one time in the row.
	batchTime = 30 * time.Second
)

// recentRestarts contains a row for each front-end.
var recentRestarts = table.Table[[]restartBatch]{Name: "recent-restarts"}

// restartBatch lists the VMs that were restarted at about the same time. A VM may be listed more than once.
type restartBatch struct {
	At  core.Time
	VMs []int
}

// restartCounts contains the number of restarts within restartWindow, by VM.
type restartCounts map[int]int

func (r *Restarter) recentBatches(state *core.State, now core.Time) []restartBatch {
	row, _ := recentRestarts.Get(state, string(r.Service))
	return slices.DeleteFunc(row.Value, func(b restartBatch) bool { return now.Sub(b.At) >= restartWindow })
}

func (r *Restarter) countRestarts(state *core.State, now core.Time) restartCounts {
	counts := restartCounts{}
	for _, batch := range r.recentBatches(state, now) {
		for _, vm := range batch.VMs {
			counts[vm]++
		}
	}
	return counts
}

// withinLimit replaces a decision to start a VM that has been restarted too often. OpenNebula is still told that the VM is
// down, so that an operator can start it.
func (c vmCase) withinLimit(d decision) decision {
	wouldStart := d.moves || d.command.Starts()
	hasBegun := c.record.started || c.record.attempts.count > 0
	if !wouldStart || hasBegun || c.restarts[c.id] < maxRestarts {
		return d
	}
	byHand := "resume"
	if c.own.isOff() {
		byHand = "resched"
	}
	instead := waitFor(opennebula.ForOperator, "it has reached the limit of %d restarts in an hour. keepone starts it when that hour is over, "+
		"and `onevm %s` does so at once", maxRestarts, byHand)
	instead.hangs = d.hangs
	if !d.command.Starts() && d.command != vmstate.ReportRunning {
		instead.command = d.command
	}
	return instead
}

// storeRestarts adds the VMs that run again since this pass. A failure only lets a VM restart once more.
func (r *Restarter) storeRestarts(ctx context.Context, s *inventory) {
	if len(s.restarted) == 0 {
		return
	}
	ctx, cancel := clock.WithTimeout(ctx, storeTimeout)
	defer cancel()
	_, err := table.Commit(ctx, r.Cluster, func(state *core.State) (core.Command, error) {
		batches := r.recentBatches(state, s.at)
		if len(batches) == 0 || s.at.Sub(batches[len(batches)-1].At) > batchTime {
			batches = append(batches, restartBatch{At: s.at})
		}
		last := &batches[len(batches)-1]
		last.VMs = append(last.VMs, opennebula.SortedSet(s.restarted)...)
		command, err := recentRestarts.Put(state, string(r.Service), batches)
		command.Service = r.Service
		return command, err
	})
	if err != nil && ctx.Err() == nil {
		r.Log.Warn("restarts of VMs were not counted", "service", string(r.Service), "err", err)
	}
}
