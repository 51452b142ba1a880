package restart

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// This file reads and stores the VMs that others wait for.

// awaitedVMs contains a row for each front-end. It is stored, because a VM leaves the row of its loss when it runs, and the
// next holder has to continue the wait.
var awaitedVMs = table.Table[decide.StartOrder]{Name: "awaited-vms"}

// readStartOrder returns the stored VMs, without those whose wait after their start is over.
func (r *cloudReader) readStartOrder(ctx context.Context, state *core.State, now core.Time) decide.StartOrder {
	row, _ := awaitedVMs.Get(state, string(r.Service))
	order := decide.StartOrder{}
	for _, vm := range slices.Sorted(maps.Keys(row.Value)) {
		awaited := row.Value[vm]
		if awaited.Ran != 0 && !awaited.IsAwaited(now) {
			continue
		}
		if awaited.Ran != 0 {
			if d, err := r.Cloud.Details(ctx, vm); err == nil { // after an error, the timeout still applies
				current, isAwaited := awaited.WithCurrent(d)
				if !isAwaited {
					continue
				}
				awaited = current
			}
		}
		order[vm] = awaited
	}
	return order
}

// storeStartOrder commits the order if it has changed.
func (r *recorder) storeStartOrder(ctx context.Context, state *core.State, order decide.StartOrder) error {
	key := string(r.Service)
	row, _ := awaitedVMs.Get(state, key)
	if maps.Equal(order, row.Value) {
		return nil
	}
	command, err := awaitedVMs.Put(state, key, order)
	if err != nil {
		return err
	}
	command.Service = r.Service
	ctx, cancel := clock.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if _, err := r.Cluster.Propose(ctx, command); err != nil {
		return fmt.Errorf("store the order of starts: %w", err)
	}
	return nil
}

// resetReady removes the report of a VM's earlier boot before its start. A failure only makes other VMs wait for the timeout.
func (snd *sender) resetReady(ctx context.Context, vm int, d oned.Details) {
	if !d.Ready || !d.Needs.Wait.ForReady {
		return
	}
	if err := snd.Cloud.ResetReady(ctx, vm); err != nil {
		snd.Log.Warn("can't reset READY of a VM, so other VMs wait for its timeout", "service", string(snd.Service), "vm", vm, "err", err)
	}
}
