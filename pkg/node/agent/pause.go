package agent

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

const (
	// pausePoll is the time between two checks whether a paused service continues.
	pausePoll = 200 * time.Millisecond
	// pauseTimeout is when the probes count again. The guard ends each pause before that, unless it is not running.
	pauseTimeout = core.MaxPause + 10*time.Second
)

// pauseState is what the runner has seen of r.cfg.Node.
type pauseState struct {
	since     time.Time     // when it noticed the current pause; zero if there is none
	resumedAt time.Duration // the mark of the last pause after which it has announced the addresses
}

// allowPause marks a run whose start has finished. The leader of a cluster that is too old may not understand a
// paused service.
func (r *runner) allowPause(state core.State, here *release.Record) {
	if here.Marks.Pausable || state.IsTooOld() {
		return
	}
	if _, g := dutyOf(state, r.cfg.Self, r.cfg.BootID, r.name); g.Phase == core.PhaseStarting {
		return
	}
	if err := r.cfg.Node.AllowPause(*here); err != nil {
		r.log.Warn("the service would be stopped instead of paused if its lease expired; trying again", "err", err)
		return
	}
	here.Marks.Pausable = true
}

// followPause reports whether the run is paused, or was since the last call. Its probes then say nothing. It announces
// the addresses of a run that has continued.
func (r *runner) followPause(ctx context.Context, spec core.ServiceSpec, here release.Record) bool {
	marks, err := r.cfg.Node.Marks(here)
	if err != nil {
		r.log.Warn("can't read whether the service is paused; its probes decide", "err", err)
		return false
	}
	hasContinued := marks.ResumedAt > r.pause.resumedAt
	if hasContinued || !marks.IsPaused() {
		r.pause = pauseState{resumedAt: marks.ResumedAt}
	}
	switch {
	case marks.IsPaused():
		if r.pause.since.IsZero() {
			r.pause.since = clock.Now(ctx)
		}
		if clock.Since(ctx, r.pause.since) > pauseTimeout {
			return false
		}
		r.setActivity("paused until a leader renews its lease")
	case hasContinued:
		r.setState(core.RunRunning, "running")
		r.announce(ctx, here.Epoch, Announcement{Network: spec.Network, Link: linkName(r.name), Contested: marks.AddressConflict})
	default:
		return false
	}
	r.forgetFailedProbes()
	return true
}

// forgetFailedProbes also keeps Pacemaker's monitor from probing the service itself.
func (r *runner) forgetFailedProbes() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.probed.done = true
	r.probed.failure = ""
	r.probed.restarting = nil
}
