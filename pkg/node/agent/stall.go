package agent

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/stall"
)

const (
	// stallsAfter is how long a write-back or a read of the volume must take to count as a stall.
	stallsAfter = 2 * time.Second
	// stallLingers is how long a stall counts after it was last seen. It bridges the pause between two checks of the volume.
	stallLingers = 2 * volumeEvery
)

// stallWatch is the stall of the volume during a streak of failed probes.
type stallWatch struct {
	stall.Stall
	seen time.Time // when a write-back or a check was last overdue; zero if none was
}

// stallResult is what a stall of the volume means for a failed probe.
type stallResult int

const (
	noStall     stallResult = iota
	stallDelays             // the probe does not count, because a restart would not help
	stallFails              // the cause is on this node
)

// stallVerdict returns whether a stall of the volume explains a failed probe. It can only explain a timeout.
func (r *runner) stallVerdict(ctx context.Context, w *stallWatch, probe error) stallResult {
	if describeFailure(probe).Cause != core.ProbeTimeout {
		return noStall
	}
	now := clock.Now(ctx)
	if r.isVolumeOverdue(now) {
		w.seen = now
	}
	if w.seen.IsZero() || now.Sub(w.seen) > stallLingers {
		*w = stallWatch{}
		return noStall
	}
	ctx, cancel := clock.WithTimeout(ctx, queryTimeout)
	defer cancel()
	view := r.cfg.LeaderView(ctx)
	// A stall that only lingers may be over, so it is no failure.
	if w.IsFailure(r.cfg.Replica.State(), view, r.name, now) && w.seen.Equal(now) {
		return stallFails
	}
	return stallDelays
}

// isVolumeOverdue reports whether the write-back or the check of the volume has been running for stallsAfter.
func (r *runner) isVolumeOverdue(now time.Time) bool {
	if began := r.writingBack.Load(); began != nil && now.Sub(*began) >= stallsAfter {
		return true
	}
	check := r.volumeCheck
	return check != nil && !check.done() && now.Sub(check.began) >= stallsAfter
}
