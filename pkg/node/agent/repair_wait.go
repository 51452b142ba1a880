package agent

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
)

// This file reports what the leader needs for a core.RepairWait.

// workEvery is the interval between two searches for an operator's work. A search runs a command in the container.
const workEvery = 5 * time.Second

// FindWork returns a sign that an operator works in the container of a service. It returns the zero Work if there is
// none, if the container can't be read, or if ctx is done.
type FindWork func(ctx context.Context, name core.ServiceName) core.Work

// repairState is what the runner remembers about a run that does not respond.
type repairState struct {
	work     core.Work // the last one found
	workSeen time.Time // when it was last found
	nextLook time.Time
	volume   fullVolume
}

// currentWork returns the work in the container of a front-end. Work counts for one more start timeout after it was last
// seen, because there are pauses between commands, and the last one usually starts OpenNebula.
func (r *runner) currentWork(ctx context.Context, spec core.ServiceSpec) core.Work {
	if r.cfg.FindWork == nil || !spec.IsFrontEnd() {
		return core.Work{}
	}
	s := &r.repair
	if clock.Now(ctx).Before(s.nextLook) {
		return s.work
	}
	bounded, cancel := clock.WithTimeout(ctx, queryTimeout)
	found := r.cfg.FindWork(bounded, r.name)
	cancel()
	now := clock.Now(ctx)
	s.nextLook = now.Add(workEvery)
	isOver := now.Sub(s.workSeen) >= spec.StartLimit
	if isOver || found.Timeout() >= s.work.Timeout() {
		s.work, s.workSeen = found, now
	}
	return s.work
}

// reportFailure reports that the run has failed while its container runs.
func (r *runner) reportFailure(ctx context.Context, grant core.Grant, spec core.ServiceSpec, reason string, startTimedOut bool) {
	failed := core.RunFailed{Service: r.name, Epoch: grant.Epoch, BootID: grant.BootID, Run: grant.Run, Reason: reason}
	if state := r.cfg.Replica.State(); state.MayAwaitRepair(r.name) {
		failed.Wait = core.RepairWait{StartTimedOut: startTimedOut, Work: r.currentWork(ctx, spec)}
	}
	r.report(ctx, failed)
}

// keepsContainer reports whether the container keeps running after a failed start, so that the leader can wait for a repair.
func (r *runner) keepsContainer(failure *fault.Failure) bool {
	state := r.cfg.Replica.State()
	return failure.Code == codeNoResponse && state.MayAwaitRepair(r.name)
}

// reportStartTimeout reports a start that has timed out, and leaves its container running.
func (r *runner) reportStartTimeout(ctx context.Context, grant core.Grant, spec core.ServiceSpec, failure *fault.Failure) time.Duration {
	r.log.Error("the start has timed out", "epoch", grant.Epoch, "run", grant.Run, "err", failure.Message)
	r.cfg.StartFailed()
	r.reportFailure(ctx, grant, spec, failure.Message, true)
	return retryShort
}

// updateWait reports changes of the reasons for which the leader waits.
func (r *runner) updateWait(ctx context.Context, grant core.Grant, spec core.ServiceSpec) {
	if r.repair.nextLook.IsZero() { // an earlier daemon has reported the wait
		r.repair.work, r.repair.workSeen = grant.Wait.Work, clock.Now(ctx)
	}
	wait := grant.Wait
	wait.Work = r.currentWork(ctx, spec)
	if wait.Work == (core.Work{}) && r.volumeHasSpaceAgain(ctx, &r.repair.volume) {
		wait = core.RepairWait{} // a restart repairs a front-end that has found its volume full
	}
	if wait != grant.Wait {
		r.reportWait(ctx, grant, wait)
	}
}

// endWaitAfterExit tells the leader that there is no container left to repair.
func (r *runner) endWaitAfterExit(ctx context.Context, grant core.Grant, here LocalService) time.Duration {
	if here.Record != nil && r.rebooting(ctx, here) {
		return initPoll
	}
	r.reportWait(ctx, grant, core.RepairWait{})
	return retryShort
}

func (r *runner) reportWait(ctx context.Context, grant core.Grant, wait core.RepairWait) {
	r.report(ctx, core.RunFailed{Service: r.name, Epoch: grant.Epoch, BootID: grant.BootID, Run: grant.Run, Wait: wait})
}

// delayingWork returns the work for which the holder itself delays the failure of a run that has responded before. It does
// so if the leader can't wait: under Pacemaker, and during an upgrade of the cluster.
func (r *runner) delayingWork(ctx context.Context, spec core.ServiceSpec, s *streak) core.Work {
	if state := r.cfg.Replica.State(); state.MayAwaitRepair(r.name) {
		return core.Work{}
	}
	if s.overdueSince.IsZero() {
		s.overdueSince = clock.Now(ctx)
	}
	work := r.currentWork(ctx, spec)
	if clock.Since(ctx, s.overdueSince) >= work.Timeout() {
		return core.Work{}
	}
	return work
}
