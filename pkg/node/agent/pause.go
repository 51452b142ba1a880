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

// Pauses is the agent's access to the marks about pauses. The guard pauses and resumes services by itself. If Config.Node
// does not implement Pauses, services are never paused.
type Pauses interface {
	// AllowPause lets the guard pause the run when its lease expires, instead of killing it.
	AllowPause(r release.Record) error
	// Marks returns the current marks of the run.
	Marks(r release.Record) (release.Marks, error)
}

// pauseState is what the runner has seen of pauses.
type pauseState struct {
	since     time.Time     // when it noticed the current pause; zero if there is none
	resumedAt time.Duration // the mark of the last pause after which it has announced the addresses
}

// allowPause marks a run whose start has finished, once every leader understands a paused service.
func (r *runner) allowPause(state core.State, here *release.Record) {
	pauses, canPause := r.cfg.Node.(Pauses)
	if !canPause || here.Marks.Pausable || state.Level < core.LevelPatience {
		return
	}
	if _, g := dutyOf(state, r.cfg.Self, r.cfg.BootID, r.name); g.Phase == core.PhaseStarting {
		return
	}
	if err := pauses.AllowPause(*here); err != nil {
		r.log.Warn("the service would be stopped instead of paused if its lease expired; trying again", "err", err)
		return
	}
	here.Marks.Pausable = true
}

// followPause reports whether the run is paused, or was since the last call. Its probes then say nothing. It announces
// the addresses of a run that has continued.
func (r *runner) followPause(ctx context.Context, spec core.ServiceSpec, here release.Record) bool {
	pauses, canPause := r.cfg.Node.(Pauses)
	if !canPause {
		return false
	}
	marks, err := pauses.Marks(here)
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
