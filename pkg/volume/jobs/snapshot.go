//go:build cgo

package jobs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/rbd"
	"github.com/keepone-ha/keepone/pkg/volume"
)

const (
	// snapshotRetryTimeout is how long attempts to take a snapshot within the timeout of a freeze are repeated. A
	// busy Ceph needs more than that timeout occasionally.
	snapshotRetryTimeout = time.Minute
	// snapshotPause comes after the first failed attempt. It grows with each one, so that the
	// service's waiting writes are done.
	snapshotPause = 500 * time.Millisecond
)

// snapshotVolume takes or removes a snapshot, and lists the image's snapshots.
func snapshotVolume(ctx context.Context, v storage.Volume, order volume.SnapshotJob, step func(string, ...any)) (*volume.Snapshots, error) {
	control, err := rbd.Control(v.Ceph)
	if err != nil {
		return nil, err
	}
	defer control.Close()
	img, err := control.Open(v.Spec)
	if err != nil {
		return nil, err
	}
	defer func() { _ = img.Close() }()
	did := &volume.Snapshots{}
	switch {
	case order.Measure:
		did.PoolUsage, err = img.PoolUsage()
		return did, err
	case order.Take != "":
		did.Frozen, err = takeSnapshot(ctx, img, order, step)
	case order.Remove != "":
		err = img.RemoveSnapshot(order.Remove)
	case order.RollBack != "":
		err = img.OrderRollback(order.RollBack, order.Saved)
	}
	if err == nil {
		did.All, err = img.Snapshots()
	}
	return did, err
}

// takeSnapshot returns how long the file system was frozen. A snapshot that was not ready while it
// was frozen is removed and taken again.
func takeSnapshot(ctx context.Context, img *rbd.Image, order volume.SnapshotJob, step func(string, ...any)) (time.Duration, error) {
	began := time.Now()
	for try := 1; ; try++ {
		snapshot, err := img.PrepareSnapshot(order.Take)
		if err != nil {
			return 0, err
		}
		frozen, err := addSnapshot(ctx, snapshot, order.Freeze)
		if err == nil {
			return frozen, nil
		}
		dropped := snapshot.Drop()
		for ; dropped != nil && time.Since(began) < snapshotRetryTimeout && clock.Pause(ctx, snapshotPause) == nil; dropped = snapshot.Drop() {
			step("remove the incomplete snapshot again: %v", dropped)
		}
		if dropped != nil {
			return frozen, fmt.Errorf("%w; the incomplete snapshot %q may still exist: %w", err, order.Take, dropped)
		}
		if !errors.Is(err, release.ErrThawed) {
			return frozen, err
		}
		if time.Since(began) >= snapshotRetryTimeout {
			return frozen, fmt.Errorf("all %d attempts failed because Ceph was too slow: %w", try, err)
		}
		step("attempt %d: the service's writes would have been paused for too long: %v", try, err)
		if clock.Pause(ctx, time.Duration(try)*snapshotPause) != nil {
			return frozen, errors.Join(err, ctx.Err())
		}
	}
}

func addSnapshot(ctx context.Context, snapshot *rbd.NewSnapshot, freeze *volume.Freeze) (time.Duration, error) {
	if freeze == nil {
		return 0, snapshot.Add()
	}
	record, err := release.Load(freeze.Run, freeze.Service)
	if err != nil {
		return 0, err
	}
	frozen, err := release.Freeze(ctx, freeze.Run, record, snapshot.Add)
	if errors.Is(err, release.ErrNotMounted) { // no process can write to the file system
		return 0, snapshot.Add()
	}
	return frozen, err
}
