package volume

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage/blockfs"
)

// A pool gets the blocks of deleted files back only if the file system is trimmed.

const (
	trimEvery = 24 * time.Hour
	// firstTrimAfter leaves the storage to a service that has just started.
	firstTrimAfter = time.Hour
	// shortTrimEvery replaces trimEvery while the pool is nearly full.
	shortTrimEvery = 10 * time.Minute
	// trimTurn is how long a trim may delay the schedule and the next reading of the pool.
	trimTurn = 5 * time.Second
	// trimPause lets a stop unmount the volume between two parts (I7).
	trimPause = 200 * time.Millisecond
	// trimTimeout is the timeout for one part.
	trimTimeout = time.Minute
)

// trimProgress is the state of a volume's trims. Its times are those of moment.steady.
type trimProgress struct {
	next     time.Duration
	earliest time.Duration // for a pool that is nearly full
	offset   uint64        // of the next part
}

// hurry makes the next trim due as soon as possible.
func (t *trimProgress) hurry(now time.Duration) { t.next = min(t.next, max(now, t.earliest)) }

// continueTrim trims some parts of the volume, if that is due.
func (k *snapshotKeeper) continueTrim(ctx context.Context, spec core.ServiceSpec, v *heldVolume) {
	began := k.now(ctx).steady
	if began < v.trim.next {
		return
	}
	for k.runningEpoch(spec.Name) == v.epoch && k.now(ctx).steady-began < trimTurn {
		next, err := k.Volumes.Trim(ctx, spec, v.trim.offset)
		if err != nil || next == 0 {
			now := k.now(ctx).steady
			v.trim = trimProgress{next: now + trimEvery, earliest: now + shortTrimEvery}
			if err != nil {
				k.Log.Warn("the volume was not trimmed, so deleted files still take space in its pool", "service", string(spec.Name), "err", err)
			} else {
				k.Log.Info("volume trimmed", "service", string(spec.Name))
			}
			return
		}
		v.trim.offset = next
		if clock.Pause(ctx, trimPause) != nil {
			return
		}
	}
}

// Trim implements scheduledVolumes.
func (s *Server) Trim(ctx context.Context, spec core.ServiceSpec, offset uint64) (uint64, error) {
	record, err := release.Load(s.Jobs.RunDir, spec.Name)
	if err != nil {
		return 0, err
	}
	facts, err := release.ReadFacts(s.Jobs.RunDir, record)
	if err != nil {
		return 0, err
	}
	if !facts.Mounted {
		return 0, release.ErrNotMounted
	}
	ctx, cancel := clock.WithTimeout(ctx, trimTimeout)
	defer cancel()
	return blockfs.TrimPart(ctx, record.Storage.Mount, spec.Volume.FS, offset)
}
