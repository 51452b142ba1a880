package volume

import (
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage/lun"
)

const (
	// poolLimit is the usage from which on scheduled snapshots give way. It is below lun.PoolWarning, so that they do not
	// take the space for the snapshot of a backup or an upgrade.
	poolLimit = 0.8
	// cephPoolEvery is the interval between two readings of a Ceph pool. Ceph needs that time to free the space of a removed
	// snapshot and to update its statistics.
	cephPoolEvery = time.Minute
	// shortageEventEvery keeps a pool that stays near its limit from filling the history.
	shortageEventEvery = 24 * time.Hour
)

// poolWatch is the state of a volume's pool. Its times are those of moment.steady.
type poolWatch struct {
	isShort     bool
	nextReading time.Duration
	nextEvent   time.Duration
	// atRemoval is the reading for which a snapshot was last removed.
	atRemoval float64
}

// keepSpace removes the oldest scheduled snapshots while the pool is nearly full.
func (k *snapshotKeeper) keepSpace(ctx context.Context, spec core.ServiceSpec, v *heldVolume) {
	now := k.now(ctx).steady
	if now < v.pool.nextReading {
		return
	}
	isThin := spec.Volume.Thin
	if !isThin {
		v.pool.nextReading = now + cephPoolEvery
	}
	for k.runningEpoch(spec.Name) == v.epoch {
		usage, err := k.Volumes.PoolUsage(ctx, spec)
		if err != nil { // the last reading stays, and is no reason to remove more
			k.Log.Debug("read the usage of a pool", "service", string(spec.Name), "err", err)
			return
		}
		v.pool.isShort = usage >= poolLimit
		if !v.pool.isShort {
			return
		}
		v.trim.hurry(now)
		if now >= v.pool.nextEvent {
			v.pool.nextEvent = now + shortageEventEvery
			k.Volumes.PoolIsShort(ctx, spec)
		}
		// Without a manager Ceph repeats its last statistics, which would cost one snapshot after the other.
		if !isThin && usage == v.pool.atRemoval {
			return
		}
		if !k.removeOldest(ctx, spec, usage) {
			v.pool.nextReading = now + laterAfter
			return
		}
		v.pool.atRemoval = usage
		if !isThin { // only a thin pool has freed the space already
			return
		}
	}
}

// removeOldest removes one scheduled snapshot, and returns false if there is none that can be removed. It skips those
// that a rollback or a clone needs.
func (k *snapshotKeeper) removeOldest(ctx context.Context, spec core.ServiceSpec, usage float64) bool {
	log := k.Log.With("service", string(spec.Name), "usage", usage)
	existing, err := k.Volumes.Snapshots(ctx, spec.Name)
	if err != nil {
		log.Warn("the pool is nearly full, and its snapshots can't be listed", "err", err)
		return false
	}
	for _, name := range removable(spec.Volume.Snapshots, existing) {
		err := k.Volumes.RemoveScheduled(ctx, spec.Name, name)
		if err == nil {
			log.Info("snapshot removed because the pool is nearly full", "snapshot", name)
			return true
		}
		log.Warn("the pool is nearly full, and a snapshot can't be removed", "snapshot", name, "err", err)
		if rpc.CodeOf(err) == rpc.CodeUnknown { // it may be gone, or the storage hangs
			return false
		}
	}
	return false
}

// PoolUsage implements scheduledVolumes.
func (s *Server) PoolUsage(ctx context.Context, spec core.ServiceSpec) (float64, error) {
	if !spec.Volume.Thin {
		found, err := s.snapshotJob(ctx, spec.Name, SnapshotJob{Measure: true}, func(string) {})
		return found.PoolUsage, err
	}
	record, err := release.Load(s.Jobs.RunDir, spec.Name)
	if err != nil {
		return 0, err
	}
	ctx, cancel := clock.WithTimeout(ctx, usageTimeout)
	defer cancel()
	return lun.PoolUsage(ctx, record.Storage.Device)
}

// PoolIsShort implements scheduledVolumes.
func (s *Server) PoolIsShort(ctx context.Context, spec core.ServiceSpec) {
	advice := "free space in Ceph, or raise the pool's quota"
	if spec.Volume.Thin {
		advice = "grow the LUN and run `keepone volume grow`"
	}
	reason := fmt.Sprintf("the pool of %s is nearly full, so keepone removes the oldest scheduled snapshots, "+
		"and takes none until there is space: %s", spec.Volume.Name(), advice)
	s.AddEvent(ctx, core.AddEvent{EventKind: core.EventVolume, Service: spec.Name, Node: s.Node, Reason: reason})
}
