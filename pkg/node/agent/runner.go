package agent

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

const (
	retryShort      = 200 * time.Millisecond // after a step that normally succeeds
	recheckInterval = 2 * time.Second        // not every change wakes the runner
	maxStopInterval = time.Minute            // between stops of a service that is contained and can't be vacated
	// declineInterval is the least time between two starts that this node declines. The leader orders the next one at once
	// while the report that withdraws the claim is delayed, and hundreds of them would displace the history.
	declineInterval = 500 * time.Millisecond
)

// runner manages one service on this node, in one goroutine. Only the guard and operators change the service
// besides the runner, whose next step notices such a change. It waits only through pkg/base/clock, so that the
// simulator can run it.
type runner struct {
	cfg  Config
	name core.ServiceName
	log  *slog.Logger

	announcing  announcement
	volumeCheck *volumeCheck              // the last one; nil if none yet
	writingBack atomic.Pointer[time.Time] // when the running write-back began; nil if none runs
	reboots     reboots
	failedStart failedStart
	adopted     adoptedStart
	heldStop    heldStop
	warner      warner
	repair      repairState
	pause       pauseState
	nextDecline time.Time // see declineInterval
	recheck     chan struct{}

	mu       sync.Mutex
	state    core.RunState
	activity string
	booting  bool // the container runs, and no probe has passed yet
	probed   probeState
}

// failedStart keeps the reason of a failed start until its grant has ended, because the report may
// be lost.
type failedStart struct {
	epoch  core.Epoch
	reason string
}

// heldStop describes a stop that contained the service but could not vacate it. Repeating it at
// once would not help: the storage client is cut off meanwhile.
type heldStop struct {
	epoch   core.Epoch
	attempt int
	facts   release.Facts // after the stop
	wait    time.Duration
	until   time.Time
}

// delay returns how long to wait before the next stop of the record. It is 0 if anything has
// changed since the last stop.
func (h heldStop) delay(here LocalService, now time.Time) time.Duration {
	isUnchanged := h.epoch == here.Record.Epoch && h.attempt == here.Record.Run && h.facts == here.Facts
	// The stop of a service that may still run is never delayed.
	if !here.Record.Marks.Contained || !isUnchanged {
		return 0
	}
	return h.until.Sub(now)
}

// next returns the state after another such stop. The wait doubles while nothing changes.
func (h heldStop) next(here LocalService, now time.Time) heldStop {
	wait := recheckInterval
	if h.epoch == here.Record.Epoch && h.attempt == here.Record.Run && h.facts == here.Facts {
		wait = min(2*h.wait, maxStopInterval)
	}
	return heldStop{here.Record.Epoch, here.Record.Run, here.Facts, wait, now.Add(wait)}
}

func newRunner(cfg Config, name core.ServiceName) *runner {
	return &runner{cfg: cfg, name: name, log: cfg.Log.With("service", string(name)), recheck: make(chan struct{}, 1)}
}

// requestCheck makes the runner check the service now.
func (r *runner) requestCheck() {
	select {
	case r.recheck <- struct{}{}:
	default:
	}
}

func (r *runner) currentActivity() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.activity
}

// setActivity describes a run whose state is not one of core.RunState.
func (r *runner) setActivity(does string) { r.setState("", does) }

// setState records the state of the run, and its description for people.
func (r *runner) setState(state core.RunState, does string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.state, r.activity = state, does
	r.booting = false
}

func (r *runner) currentState() core.RunState {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state
}

// setBooting sets the activity between the start of the container and the first probe that passes.
func (r *runner) setBooting() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.state, r.activity = "", "starting; its container is running"
	r.booting = true
}

func (r *runner) isBooting() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.booting
}

// run repeats step until ctx is done, after each change and at intervals.
func (r *runner) run(ctx context.Context) {
	defer r.announcing.stop()
	defer r.stopVolumeCheck()
	defer r.endWarnings()
	for ctx.Err() == nil {
		state, changed := r.cfg.Replica.Watch()
		wait := r.step(ctx, state)
		if wait == 0 {
			continue
		}
		if which, _ := clock.Wait(ctx, wait, r.recheck, changed); which == 0 {
			r.heldStop = heldStop{}
		}
	}
}

// step does the one thing that State and the facts require now. It returns how long to wait if
// nothing changes.
func (r *runner) step(ctx context.Context, state core.State) time.Duration {
	here, err := r.cfg.Node.Inspect(r.name)
	if err != nil {
		r.log.Error("can't read the state of the service on this node; trying again", "err", err)
		return recheckInterval // unreadable does not mean absent
	}
	r.reboots.observe(here)
	step, grant := nextStep(state, r.cfg.Self, r.cfg.BootID, r.name, here, r.claimed(state))
	if declinesStart(step, grant) {
		if wait := r.nextDecline.Sub(clock.Now(ctx)); wait > 0 {
			return wait
		}
		r.nextDecline = clock.Now(ctx).Add(declineInterval)
	}
	switch step {
	case StepActivate:
		return r.activate(ctx, state, grant, false)
	case StepReturnGrant:
		r.reportStop(ctx, grant, vacated, "")
		return retryShort
	case StepRestart:
		return r.restart(ctx, state, grant, here)
	case StepReportPromoted:
		return r.promoted(ctx, grant, here)
	case StepAdopt:
		return r.watch(ctx, state, grant, *here.Record)
	case StepReportEnded:
		if r.rebooting(ctx, here) {
			return initPoll
		}
		r.report(ctx, core.RunFailed{
			Service: r.name, Epoch: grant.Epoch, BootID: grant.BootID, Run: grant.Run, Reason: "the container exited",
		})
		return retryShort
	case StepCleanUp:
		return r.cleanUp(ctx, state, grant, here)
	case StepReportVacated:
		failure := ""
		holds := grant.Phase != core.PhaseReleasing && grant.Phase != core.PhaseContained
		switch {
		case state.Services[r.name].FailoverRequested(): // the lease had to end: the node has not failed
		case holds && here.StoppedByGuard:
			failure = r.failureOr(grant, leaseEnded)
		case holds:
			failure = r.failureOr(grant, unlessManaged(state, "it was stopped on this node"))
		}
		r.setState(core.RunStopped, "stopped")
		if !r.reportStop(ctx, grant, vacated, failure) {
			return recheckInterval
		}
		return retryShort
	case StepWait:
		if grant.AwaitsRepair() {
			return r.endWaitAfterExit(ctx, grant, here)
		}
	}
	if grant.Epoch == 0 && r.cfg.Shares != nil {
		r.cfg.Shares.Forget(r.name)
	}
	r.setActivity("")
	return recheckInterval
}

// promoted reports that the volume is mapped and the container does not run. If the container was stopped because
// its lease expired, it reports that first.
func (r *runner) promoted(ctx context.Context, grant core.Grant, here LocalService) time.Duration {
	r.setActivity("promoted")
	running := grant.Phase == core.PhaseRunning || (grant.Phase == core.PhaseStarting && grant.Stage == core.StageRunning)
	if running && here.Record.Run == grant.Run && here.StoppedByGuard {
		r.report(ctx, core.RunFailed{Service: r.name, Epoch: grant.Epoch, BootID: grant.BootID, Run: grant.Run, Reason: leaseEnded})
		return retryShort
	}
	r.report(ctx, core.Promoted{Service: r.name, Epoch: grant.Epoch, BootID: grant.BootID, Run: grant.Run})
	return retryShort
}

// claimed reports whether the service may be started here: with Pacemaker only while its agent
// waits for it.
func (r *runner) claimed(state core.State) bool {
	if state.Spec.Manager != core.ManagerPacemaker {
		return true
	}
	claimed, _ := r.cfg.Claims.Claimed(r.name)
	return claimed
}

// failureOr returns why the start under this grant failed, if this daemon knows it, and otherwise
// the given reason.
func (r *runner) failureOr(g core.Grant, otherwise string) string {
	if r.failedStart.epoch == g.Epoch && r.failedStart.reason != "" {
		return r.failedStart.reason
	}
	return otherwise
}

// leaseEnded is reported even under Pacemaker, because Pacemaker did not request that stop.
const leaseEnded = core.StoppedAtLeaseEnd

// unlessManaged returns the reason, or nothing with Pacemaker: there a stop on this node is not a failure.
func unlessManaged(state core.State, words string) string {
	if state.Spec.Manager == core.ManagerPacemaker {
		return ""
	}
	return words
}

// stop takes down the service. It continues when the daemon is stopping, because an interrupted stop would lead to
// a fence. It has a timeout (I7).
func (r *runner) stop(ctx context.Context, state core.State, here release.Record) release.Result {
	r.announcing.stop()
	r.stopVolumeCheck()
	return r.cfg.Node.Stop(context.WithoutCancel(ctx), here, r.graceful(state, here))
}

// stopRun stops the container and keeps the volume.
func (r *runner) stopRun(ctx context.Context, state core.State, here release.Record) release.Result {
	r.announcing.stop()
	r.stopVolumeCheck()
	return r.cfg.Node.StopContainer(context.WithoutCancel(ctx), here, r.graceful(state, here))
}

// cleanUp takes down what is here, and reports the result if this node still has the grant.
func (r *runner) cleanUp(ctx context.Context, state core.State, grant core.Grant, here LocalService) time.Duration {
	told := grant.Epoch != here.Record.Epoch || grant.Phase == core.PhaseContained
	if wait := r.heldStop.delay(here, clock.Now(ctx)); told && wait > 0 {
		r.setActivity("stopped; its volume could not be unmounted and is cleaned up later")
		r.reportSharesWritten(ctx, state, grant)
		return min(wait, recheckInterval)
	}
	r.setState(core.RunStopping, "stopping")
	rec := *here.Record
	r.log.Info("stopping", "epoch", rec.Epoch, "attempt", rec.Run)
	result := r.stop(ctx, state, rec)
	r.log.Info("stopped", "epoch", rec.Epoch, "contained", result.Contained, "vacated", result.Vacated, "reasons", result.Reasons)
	if rec.Epoch == grant.Epoch && grant.Epoch != 0 {
		r.reportStop(ctx, grant, result, r.cleanUpReason(state, grant, here))
	}
	if result.Vacated {
		return 0
	}
	if result.Contained {
		r.heldStop = r.heldStop.next(here, clock.Now(ctx))
	}
	return recheckInterval // a failed unmount may work later
}

// cleanUpReason returns why the service had to be taken down although its grant continues, or "" if the grant is over.
func (r *runner) cleanUpReason(state core.State, g core.Grant, here LocalService) string {
	marks := here.Record.Marks
	switch {
	case g.Phase == core.PhaseReleasing || g.Phase == core.PhaseContained:
		return ""
	case state.Services[r.name].FailoverRequested():
		return "" // the lease had to end: the node has not failed
	case here.StoppedByGuard:
		return r.failureOr(g, leaseEnded)
	case marks.Contained || marks.ShutdownRequested:
		return r.failureOr(g, unlessManaged(state, "stopped: "+marks.Reason))
	case here.Stopped:
		return r.failureOr(g, unlessManaged(state, "it was stopped on this node"))
	}
	return r.failureOr(g, "its start was interrupted, or its storage became unavailable")
}

// vacated is the result of a stop that has left nothing behind.
var vacated = release.Result{Contained: true, Vacated: true}

// reportStop reports that the grant is vacated, or at least contained. It reports only what was verified (I3). It returns
// false if something may still run, or may still be written to a share.
func (r *runner) reportStop(ctx context.Context, g core.Grant, result release.Result, failure string) bool {
	if !result.Contained {
		return false
	}
	unwritten := r.writeBackShares(ctx, g)
	if result.Vacated && unwritten == nil {
		r.report(ctx, core.Vacated{Service: r.name, Epoch: g.Epoch, BootID: g.BootID, Failure: failure})
		return true
	}
	var reasons []string
	if failure != "" {
		reasons = append(reasons, failure)
	}
	reasons = append(reasons, result.Reasons...)
	if unwritten != nil {
		reasons = append(reasons, unwritten.Error())
		if g.Phase == core.PhaseContained {
			return false
		}
	}
	state := r.cfg.Replica.State()
	c := core.Contained{
		Service: r.name, Epoch: g.Epoch, BootID: g.BootID, Reason: strings.Join(reasons, "; "), Failure: failure,
		SharesWritten: unwritten == nil && len(state.OutsideWrites(r.name).Shares) > 0,
	}
	r.report(ctx, c)
	return unwritten == nil
}

func (r *runner) graceful(state core.State, here release.Record) time.Duration {
	if spec := state.Spec.Service(r.name); spec != nil {
		return spec.StopLimit
	}
	return here.ShutdownTimeout
}

// restart stops the old run and starts the next one on the volume, which stays mounted.
func (r *runner) restart(ctx context.Context, state core.State, grant core.Grant, here LocalService) time.Duration {
	r.setActivity("restarting")
	result := r.stopRun(ctx, state, *here.Record)
	if !result.Contained {
		r.log.Error("the old container did not stop; stopping the whole service", "reasons", result.Reasons)
		return r.cleanUp(ctx, state, grant, here)
	}
	if state.Spec.Manager != core.ManagerPacemaker {
		why, wanted := r.checkVolumeBeforeRun(ctx, grant, *here.Record)
		if !wanted {
			return 0 // State may want something else now
		}
		if why != "" {
			return r.abandon(ctx, state, grant, *here.Record, why)
		}
	}
	return r.activate(ctx, state, grant, true)
}

// report commits c. It tries once, within a timeout. If that fails, the next step reports the same again.
func (r *runner) report(ctx context.Context, c core.Command) {
	const bound = 2 * time.Second
	ctx, cancel := clock.WithTimeout(ctx, bound)
	defer cancel()
	outcome, err := r.cfg.Replica.Propose(ctx, c)
	if outcome != core.Done {
		r.log.Info("report not committed; it is repeated if it still applies", "command", c.Kind(), "outcome", outcome.String(), "err", err)
	}
}

// epochReported is the time in which this node reads an image's epoch and reports it, so that the next
// grant is above it. Pacemaker repeats a start without a pause, and would use up the attempts of all nodes
// before that.
const epochReported = 2 * time.Second

// wasStoppedByGuard reports whether the guard has stopped the newest run of the grant.
func (r *runner) wasStoppedByGuard(grant core.Grant) bool {
	here, err := r.cfg.Node.Inspect(r.name)
	return err == nil && here.StoppedByGuard && here.Record.Epoch == grant.Epoch
}

// stopAfter takes down what a failed start left, and reports the failure.
func (r *runner) stopAfter(ctx context.Context, state core.State, grant core.Grant, failure *fault.Failure) time.Duration {
	r.log.Error("activation failed", "epoch", grant.Epoch, "code", string(failure.Code), "err", failure.Message)
	if failure.Code == fault.CodeLease && r.wasStoppedByGuard(grant) {
		failure = &fault.Failure{Code: failure.Code, Message: leaseEnded} // which causes no back-off
	}
	r.failedStart = failedStart{grant.Epoch, failure.Message}
	r.cfg.StartFailed()
	if failure.Code == fault.CodeEpochAhead && state.Spec.Manager == core.ManagerPacemaker {
		_ = clock.Pause(ctx, epochReported)
	}
	here, err := r.cfg.Node.Inspect(r.name)
	if err != nil {
		return recheckInterval
	}
	if here.Record == nil || here.Record.Marks.Vacated || here.Record.Epoch != grant.Epoch { // I3: a start writes its record before its first effect
		r.reportStop(ctx, grant, vacated, failure.Message)
		return retryShort
	}
	result := r.stop(ctx, state, *here.Record)
	r.reportStop(ctx, grant, result, failure.Message)
	return retryShort
}
