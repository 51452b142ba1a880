package agent

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// volumeCheck is a check of a service's volume. It takes up to 21 s while storage hangs, so it runs concurrently
// with the runner.
type volumeCheck struct {
	epoch   core.Epoch // of the volume's activation
	began   time.Time
	ended   chan struct{} // closed when the check has finished
	problem string        // result: what is certainly wrong with the volume
	cancel  context.CancelFunc
	join    func()
}

// done reports whether the check has finished.
func (l *volumeCheck) done() bool {
	select {
	case <-l.ended:
		return true
	default:
		return false
	}
}

// checkVolume returns the running check, or starts one. A check that finds a problem wakes the
// runner.
func (r *runner) checkVolume(ctx context.Context, here release.Record) *volumeCheck {
	if r.volumeCheck != nil && !r.volumeCheck.done() {
		return r.volumeCheck
	}
	l := &volumeCheck{epoch: here.Epoch, began: clock.Now(ctx), ended: make(chan struct{})}
	ctx, l.cancel = clock.WithCancel(ctx)
	l.join = goBounded(ctx, func(ctx context.Context) {
		l.problem = r.volumeProblem(ctx, here)
		close(l.ended)
		if l.problem != "" {
			r.requestCheck()
		}
	})
	r.volumeCheck = l
	return l
}

// writeBack writes back the volume, unless that is still in progress: it may take as long as the storage
// hangs. Nothing waits for it (I7).
func (r *runner) writeBack(ctx context.Context, here release.Record) {
	began := clock.Now(ctx)
	if !r.writingBack.CompareAndSwap(nil, &began) {
		return
	}
	goBounded(ctx, func(ctx context.Context) {
		defer r.writingBack.Store(nil)
		if err := r.cfg.Node.WriteBack(ctx, here); err != nil && ctx.Err() == nil && !errors.Is(err, release.ErrNotMounted) {
			r.log.Warn("can't write back the volume", "epoch", here.Epoch, "err", err)
		}
	})
}

// stopVolumeCheck cancels the running check. It must come before each stop, because a check keeps the device open.
func (r *runner) stopVolumeCheck() {
	if r.volumeCheck != nil {
		r.volumeCheck.cancel()
		r.volumeCheck.join()
	}
}

// checkedProblem returns what the last check found wrong with the record's volume. It returns "" if the check
// found nothing or is still running.
func (r *runner) checkedProblem(here release.Record) string {
	if l := r.volumeCheck; l != nil && l.epoch == here.Epoch && l.done() {
		return l.problem
	}
	return ""
}

// checkVolumeBeforeRun checks the volume before a run. It returns wanted = false as soon as State
// no longer wants the run.
func (r *runner) checkVolumeBeforeRun(ctx context.Context, grant core.Grant, here release.Record) (why string, wanted bool) {
	l := r.checkVolume(ctx, here)
	for {
		state, changed := r.cfg.Replica.Watch()
		if !r.wanted(state, grant) {
			return "", false
		}
		switch which, err := clock.Wait(ctx, clock.Ever, l.ended, changed); {
		case err != nil:
			return "", false
		case which == 0:
			return l.problem, true
		}
	}
}

// volumeProblem returns what two checks in a row found wrong with the volume. Probes are not enough: a front-end
// can respond from memory long after its volume has stopped accepting writes.
func (r *runner) volumeProblem(ctx context.Context, here release.Record) string {
	if r.cfg.Node.VolumeFailure(ctx, here) == "" || clock.Pause(ctx, lookTwice) != nil {
		return ""
	}
	return r.cfg.Node.VolumeFailure(ctx, here)
}

// fullVolumeInterval is between checks of the free space while the service does not respond.
const fullVolumeInterval = time.Second

// fullVolume watches the free space during a start. A front-end that finds its volume full gives up
// and does not try again.
type fullVolume struct {
	full bool // at the last check
	next time.Time
}

// volumeHasSpaceAgain reports whether the volume was full during this start and has space now. It
// returns false with Pacemaker, which would count the repeated start as a failure.
func (r *runner) volumeHasSpaceAgain(ctx context.Context, m *fullVolume) bool {
	if r.cfg.VolumeFull == nil || clock.Now(ctx).Before(m.next) || r.cfg.Replica.State().Spec.Manager == core.ManagerPacemaker {
		return false
	}
	m.next = clock.Now(ctx).Add(fullVolumeInterval)
	was := m.full
	m.full = r.cfg.VolumeFull(ctx, r.name)
	return was && !m.full
}
