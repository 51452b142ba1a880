package volume

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

const (
	// checkEvery is the interval at which the schedule is checked.
	checkEvery = 10 * time.Second
	// retryAfter is how long a failed attempt is not repeated.
	retryAfter = 5 * time.Minute
	// laterAfter is how long the schedule waits for another operation on the volume.
	laterAfter = time.Minute
)

// errLater is returned for a snapshot that can't be taken while another operation runs on the volume.
var errLater = errors.New("another operation is running on the volume")

// scheduledVolumes takes and removes snapshots on this node, and frees space.
type scheduledVolumes interface {
	Snapshots(ctx context.Context, service core.ServiceName) ([]ceph.Snapshot, error)
	TakeScheduled(ctx context.Context, service core.ServiceName, name string) error
	RemoveScheduled(ctx context.Context, service core.ServiceName, name string) error
	// ScheduleFailed is called for the first failure after a success.
	ScheduleFailed(ctx context.Context, service core.ServiceName, err error)
	// PoolUsage returns the used share of the space for the volume and its snapshots.
	PoolUsage(ctx context.Context, spec core.ServiceSpec) (float64, error)
	// PoolIsShort is called when the schedule gives up snapshots for space, at most once a day.
	PoolIsShort(ctx context.Context, spec core.ServiceSpec)
	// Trim discards the free blocks in one part of the volume. It returns the offset of the next part, or 0 after the last.
	Trim(ctx context.Context, spec core.ServiceSpec, offset uint64) (next uint64, err error)
}

// snapshotKeeper runs the snapshot schedule of the services that run on this node, and keeps space in their pools.
type snapshotKeeper struct {
	Self    core.NodeName
	State   func() core.State
	Volumes scheduledVolumes
	Log     *slog.Logger
	// Wall returns the time of day. nil: that of the context's clock.
	Wall func() time.Time

	began time.Time
	held  map[core.ServiceName]*heldVolume
}

// heldVolume is what the keeper knows of a volume under one grant. All its times are those of moment.steady.
type heldVolume struct {
	epoch    core.Epoch        // another holder may have taken snapshots under a later grant
	keep     core.SnapshotSpec // the document may have changed
	schedule schedule
	nextRun  time.Duration
	fails    bool
	pool     poolWatch
	trim     trimProgress
}

// Run keeps the schedule until ctx is done.
func (k *snapshotKeeper) Run(ctx context.Context) {
	k.began = clock.Now(ctx)
	k.held = map[core.ServiceName]*heldVolume{}
	for {
		for _, spec := range k.State().Spec.Services {
			if spec.Volume.HasSnapshots() {
				k.tend(ctx, spec)
			}
		}
		if clock.Pause(ctx, checkEvery) != nil {
			return
		}
	}
}

func (k *snapshotKeeper) now(ctx context.Context) moment {
	wall := clock.Now(ctx)
	if k.Wall != nil {
		wall = k.Wall()
	}
	return moment{wall: wall.UTC(), steady: clock.Since(ctx, k.began)}
}

// runningEpoch returns the epoch at which the service runs on this node, or 0.
func (k *snapshotKeeper) runningEpoch(service core.ServiceName) core.Epoch {
	g := k.State().Services[service].Grant
	if g == nil || g.Node != k.Self || g.Phase != core.PhaseRunning {
		return 0
	}
	return g.Epoch
}

// tend does what is due for one volume.
func (k *snapshotKeeper) tend(ctx context.Context, spec core.ServiceSpec) {
	epoch := k.runningEpoch(spec.Name)
	if epoch == 0 {
		return
	}
	v := k.held[spec.Name]
	if v == nil || v.epoch != epoch {
		now := k.now(ctx)
		v = &heldVolume{epoch: epoch, schedule: newSchedule(now), trim: trimProgress{next: now.steady + firstTrimAfter}}
		k.held[spec.Name] = v
	}
	if v.keep != spec.Volume.Snapshots {
		v.keep = spec.Volume.Snapshots
		v.nextRun = 0
	}
	if v.keep != (core.SnapshotSpec{}) {
		k.keepSpace(ctx, spec, v)
		// The schedule resumes with the first check that finds space.
		if !v.pool.isShort && k.now(ctx).steady >= v.nextRun {
			k.runSchedule(ctx, spec, v)
		}
	}
	k.continueTrim(ctx, spec, v)
}

// runSchedule takes and removes what is due, and sets the time of the next run.
func (k *snapshotKeeper) runSchedule(ctx context.Context, spec core.ServiceSpec, v *heldVolume) {
	now := k.now(ctx)
	err := k.takeAndRemove(ctx, spec, v, now)
	failed := err != nil && !errors.Is(err, errLater)
	switch {
	case failed:
		k.Log.Warn("scheduled snapshots are incomplete", "service", string(spec.Name), "retry", retryAfter, "err", err)
		if !v.fails {
			k.Volumes.ScheduleFailed(ctx, spec.Name, err)
		}
		v.nextRun = now.steady + retryAfter
	case err != nil:
		v.nextRun = now.steady + laterAfter
	default:
		nextHour := now.wall.Truncate(time.Hour).Add(time.Hour)
		v.nextRun = now.steady + nextHour.Sub(now.wall)
	}
	v.fails = failed
}

func (k *snapshotKeeper) takeAndRemove(ctx context.Context, spec core.ServiceSpec, v *heldVolume, now moment) error {
	existing, err := k.Volumes.Snapshots(ctx, spec.Name)
	if err != nil {
		return err
	}
	take, remove := v.schedule.due(v.keep, existing, now)
	if take != "" {
		if err := k.Volumes.TakeScheduled(ctx, spec.Name, take); err != nil {
			return err // the old ones are all there is
		}
		v.schedule.noteTaken(take, now)
	}
	var errs []error
	for _, name := range remove {
		errs = append(errs, k.Volumes.RemoveScheduled(ctx, spec.Name, name))
	}
	return errors.Join(errs...)
}
