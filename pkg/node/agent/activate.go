package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

const (
	leasePollInterval  = 10 * time.Millisecond  // an acknowledgement arrives 1 to 5 ms after the grant
	leaseTimeout       = 20 * time.Second       // after that, acknowledgements don't reach this node: another one can take the service
	firstProbeTimeout  = 250 * time.Millisecond // doubles with each probe
	maxProbeTimeout    = time.Minute            // the probe's own timeout ends earlier
	startProbeInterval = 50 * time.Millisecond  // between probes until the first one passes
	commitTimeout      = 5 * time.Second        // one attempt to commit a client's address
	noteRollbackEvery  = 5 * time.Second        // well within the shortest timeout of a start
)

// errVolumeHasSpace interrupts a start on a volume that was full, so that the container restarts in place.
var errVolumeHasSpace = &fault.Failure{Code: fault.CodeVolumeFull, Message: core.VolumeHasSpaceAgain}

// Booting returns the services whose container runs but has not passed a probe since it started.
func (a *Agent) Booting() (all []core.ServiceName) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for name, r := range a.runners {
		if r.isBooting() {
			all = append(all, name)
		}
	}
	slices.Sort(all)
	return all
}

// phaseTimes contains the duration of each phase of an activation.
type phaseTimes struct {
	storage, start, probe time.Duration
}

// activate starts the service and waits until it responds. If that fails, it takes down what was started and
// reports the failure.
func (r *runner) activate(ctx context.Context, state core.State, grant core.Grant, mounted bool) time.Duration {
	plan, ok := r.plan(state, grant)
	if !ok {
		return recheckInterval
	}
	plan.Restart = mounted
	spec := *state.Spec.Service(r.name)
	r.setActivity("starting")
	r.resetProbes()
	r.log.Info("starting", "epoch", grant.Epoch, "run", grant.Run, "cause", string(grant.Cause))
	bounded, limit := clock.WithLimit(ctx, plan.Limit)
	defer limit.End()
	followed := r.cancelWhenUnwanted(bounded, limit.Cancel, grant)
	began := clock.Now(ctx)
	times, contested, failure := r.startContainer(bounded, limit, plan, spec)
	if ctx.Err() == nil && failure == nil && plan.Stage == core.StageRunning {
		if contested {
			if err := r.cfg.Node.MarkContested(r.name, plan.Epoch, plan.Attempt); err != nil {
				r.log.Warn("a restarted keeponed will not know that another host responds on the service's addresses", "err", err)
			}
		}
		r.announce(ctx, plan.Epoch, Announcement{Network: spec.Network, Link: plan.Container.Link, Contested: contested})
		r.setBooting()
		// A rollback has extended the timeout. The front-end does not need more than usual.
		answers, ended := clock.WithTimeout(bounded, spec.StartLimit)
		failure = r.awaitHealthy(answers, spec, plan, &times)
		ended()
		r.setActivity("starting")
	}
	limit.End()
	followed()
	switch {
	case ctx.Err() != nil:
		return 0 // the daemon is stopping; the next one adopts or takes down what is here
	case failure == nil:
	case !r.wanted(r.cfg.Replica.State(), grant):
		return r.abandonStart(ctx, state, grant, failure)
	case r.keepsContainer(failure):
		return r.reportStartTimeout(ctx, grant, spec, failure)
	case mounted || failure == errVolumeHasSpace:
		return r.reportFailedRestart(ctx, state, grant, failure)
	default:
		return r.stopAfter(ctx, state, grant, failure)
	}
	if plan.Stage == core.StagePromoted {
		r.log.Info("promoted", "epoch", grant.Epoch, "after", clock.Since(ctx, began))
		r.report(ctx, core.Promoted{Service: r.name, Epoch: grant.Epoch, BootID: grant.BootID, Run: grant.Run, Storage: times.storage})
		return retryShort
	}
	r.log.Info("answers", "epoch", grant.Epoch, "run", grant.Run, "after", clock.Since(ctx, began))
	r.report(ctx, core.Started{
		Service: r.name, Epoch: grant.Epoch, BootID: grant.BootID, Run: grant.Run,
		Storage: times.storage, Start: times.start, Probe: times.probe,
	})
	return retryShort
}

// wanted reports whether State still assigns this run to this node, and its claim still waits.
func (r *runner) wanted(state core.State, grant core.Grant) bool {
	d, now := dutyOf(state, r.cfg.Self, r.cfg.BootID, r.name)
	// I4: a start belongs to one run of one grant, and must not continue under a later one.
	isSameRun := now.Epoch == grant.Epoch && now.Run == grant.Run
	return d == dutyRun && isSameRun && r.claimed(state)
}

// abandonStart takes down an activation that is no longer wanted. It does not count as a failure.
func (r *runner) abandonStart(ctx context.Context, state core.State, grant core.Grant, why *fault.Failure) time.Duration {
	if d, now := dutyOf(r.cfg.Replica.State(), r.cfg.Self, r.cfg.BootID, r.name); d != dutyRun || now.Epoch != grant.Epoch || now.Run != grant.Run {
		r.log.Info("start canceled: the service is no longer assigned to this node", "epoch", grant.Epoch, "err", why.Message)
		return 0 // the next step takes down what was started
	}
	r.log.Info("start canceled: Pacemaker stopped waiting for it", "epoch", grant.Epoch, "run", grant.Run, "err", why.Message)
	here, err := r.cfg.Node.Inspect(r.name)
	switch {
	case err != nil:
		return recheckInterval
	case here.Record == nil || here.Record.Marks.Vacated || here.Record.Epoch != grant.Epoch:
		return 0 // the next step returns the grant
	case grant.Staged && here.Record.Storage.ExternalMount:
		if r.stopRun(ctx, state, *here.Record).Contained {
			return 0 // the next step reports Promoted
		}
	}
	r.reportStop(ctx, grant, r.stop(ctx, state, *here.Record), "")
	return retryShort
}

// cancelWhenUnwanted cancels an activation when State assigns the run elsewhere. Otherwise the node would continue
// until its start timeout, and would be fenced for it.
func (r *runner) cancelWhenUnwanted(ctx context.Context, cancel context.CancelFunc, grant core.Grant) (join func()) {
	return clock.Go(ctx, func(ctx context.Context) {
		for {
			var claims <-chan struct{} // nil without a cluster manager: never ready
			if r.cfg.Claims != nil {
				_, claims = r.cfg.Claims.Claimed(r.name)
			}
			state, changed := r.cfg.Replica.Watch()
			if !r.wanted(state, grant) {
				cancel()
				return
			}
			if _, err := clock.Wait(ctx, clock.Ever, changed, claims); err != nil {
				return
			}
		}
	})
}

// reportFailedRestart reports that a restart in place failed. The volume stays mapped for the next
// run.
func (r *runner) reportFailedRestart(ctx context.Context, state core.State, grant core.Grant, failure *fault.Failure) time.Duration {
	r.log.Error("restart failed", "epoch", grant.Epoch, "run", grant.Run, "err", failure.Message)
	here, err := r.cfg.Node.Inspect(r.name)
	if err != nil {
		return recheckInterval
	}
	if here.Record != nil {
		if result := r.stopRun(ctx, state, *here.Record); !result.Contained {
			return r.stopAfter(ctx, state, grant, failure)
		}
	}
	r.report(ctx, core.RunFailed{
		Service: r.name, Epoch: grant.Epoch, BootID: grant.BootID, Run: grant.Run, Reason: failure.Message,
	})
	return retryShort
}

// startContainer runs the helper until the container's init runs. contested is true if an old holder's kernel
// responds for the service's addresses too.
func (r *runner) startContainer(ctx context.Context, limit *clock.Limit, plan helper.Plan, spec core.ServiceSpec) (times phaseTimes, contested bool, failure *fault.Failure) {
	failed := func(code fault.Code, format string, args ...any) (phaseTimes, bool, *fault.Failure) {
		return times, false, &fault.Failure{Code: code, Message: fmt.Sprintf(format, args...)}
	}
	last := clock.Now(ctx) // the storage phase includes the wait for the lease
	ctx, cancel := clock.WithCancel(ctx)
	duplicate, answered := r.detectDuplicate(ctx, spec.Network)
	defer func() {
		cancel()
		answered()
	}()
	if !r.awaitLease(ctx, plan) {
		return failed(fault.CodeLease, "no lease from the leader within 20 s: heartbeats or their acknowledgements (UDP) are lost; run `keepone doctor`")
	}
	child, err := r.cfg.Starter.Start(ctx, plan)
	if err != nil {
		return failed(fault.CodeUnknown, "%v", err)
	}
	defer child.Kill() // does nothing if it has exited
	var step helper.Step
	var noted time.Time // when the progress of a rollback was last committed
	for {
		p, open, err := clock.Receive(ctx, child.Progress())
		switch {
		case err != nil:
			return failed(fault.CodeUnknown, "did not start within its start limit of %s: %s", spec.StartLimit, unfinishedStep(plan, step))
		case !open:
			if here, err := r.cfg.Node.Inspect(r.name); err == nil {
				if failure := stopFailure(here, plan); failure != nil { // a stop on this node kills the helper
					return times, false, failure
				}
			}
			return failed(fault.CodeUnknown, "the activation process exited without a result; see the journal of keeponed")
		}
		r.log.Debug("step", "step", string(p.Step), "took", p.Took)
		step = p.Step
		switch step {
		case helper.StepFailed:
			return times, false, p.Failure
		case helper.StepMapped:
			bearer, failure := r.approveMount(ctx, plan, p.Address, duplicate)
			if failure != nil {
				return times, false, failure
			}
			contested = bearer.OldHolder
			if err := child.Go(); err != nil {
				return failed(fault.CodeUnknown, "%v", err)
			}
		case helper.StepRollback:
			r.setActivity("rolling back the volume")
			err := r.commitClient(ctx, plan, p.Address) // I6: before the first write
			if err == nil {
				err = child.Go()
			}
			if err != nil {
				return failed(fault.CodeUnknown, "%v", err)
			}
			limit.Extend(ctx, helper.RollbackStall+plan.Limit)
		case helper.StepRollingBack:
			limit.Extend(ctx, helper.RollbackStall+plan.Limit) // the helper itself notices when it stalls
			if clock.Since(ctx, noted) >= noteRollbackEvery {
				noted = clock.Now(ctx)
				r.noteRollback(ctx, plan)
			}
		case helper.StepPromoted:
			times.storage = clock.Since(ctx, last)
			return times, contested, nil
		case helper.StepMounted:
			times.storage, last = clock.Since(ctx, last), clock.Now(ctx)
		case helper.StepStarted:
			times.start = clock.Since(ctx, last)
			return times, contested, nil
		case helper.StepLease:
		}
	}
}

// noteRollback lets the leader know that the start makes progress.
func (r *runner) noteRollback(ctx context.Context, plan helper.Plan) {
	percent := release.LoadRollback(plan.Run, plan.Service)
	r.report(ctx, core.NoteRollback{Service: plan.Service, Epoch: plan.Epoch, BootID: plan.BootID, Percent: percent})
}

// stopFailure returns the failure for a start that was stopped on this node, nil if it was not.
func stopFailure(here LocalService, plan helper.Plan) *fault.Failure {
	rec := here.Record
	isThisStart := rec != nil && rec.Epoch == plan.Epoch && rec.Run == plan.Attempt
	switch {
	case !isThisStart || !here.Stopped:
		return nil
	case here.StoppedByGuard:
		return &fault.Failure{Code: fault.CodeLease, Message: "its lease expired during the start, and the guard stopped it"}
	}
	why := cmp.Or(rec.Marks.Reason, "another program on this node stopped it") // the mark is written after the kill
	return &fault.Failure{Code: fault.CodeTombstone, Message: "the start was interrupted: " + why}
}

// unfinishedStep names the step that did not finish, and what to do. The helper's own report may come too late:
// its timeout starts after the agent's.
func unfinishedStep(plan helper.Plan, last helper.Step) string {
	switch {
	case plan.Restart || last == helper.StepMounted:
		return "its container did not start: see " + filepath.Join(plan.Volume.RunDir, "lxc.log")
	case last == helper.StepRollback || last == helper.StepRollingBack:
		return "its volume is only partly rolled back, and the next start continues the rollback: " + plan.Volume.LookAt()
	case last == helper.StepMapped:
		return "the check of its file system, or the mount, did not finish: raise start_limit, or check it by hand (/usr/share/doc/keepone/how-to/volumes.md, Repair the file system)"
	}
	return "its volume could not be mapped: " + plan.Volume.Hangs()
}

// awaitLease waits until the guard has a live lease for the grant (I4).
func (r *runner) awaitLease(ctx context.Context, plan helper.Plan) bool {
	ctx, cancel := clock.WithTimeout(ctx, leaseTimeout)
	defer cancel()
	for !r.cfg.Leased(plan.Service, plan.Epoch) {
		if clock.Pause(ctx, leasePollInterval) != nil {
			return false
		}
	}
	return true
}

// approveMount lets the helper mount the volume. Before that the storage client must be committed with the grant
// (I6), and no other host may respond for the service's addresses.
func (r *runner) approveMount(ctx context.Context, plan helper.Plan, address string, duplicate <-chan AddressOwner) (AddressOwner, *fault.Failure) {
	if err := r.commitClient(ctx, plan, address); err != nil {
		return AddressOwner{}, &fault.Failure{Code: fault.CodeUnknown, Message: err.Error()}
	}
	bearer, _, err := clock.Receive(ctx, duplicate)
	switch {
	case bearer.Other != "":
		return bearer, &fault.Failure{Code: fault.CodeAddressInUse, Message: bearer.Other}
	case err != nil || ctx.Err() != nil:
		return bearer, &fault.Failure{Code: fault.CodeUnknown, Message: "the check for duplicate addresses timed out"}
	}
	return bearer, nil
}

// commitClient commits the client's address and waits until this node has applied it. After an
// unknown outcome it tries again until State has the address.
func (r *runner) commitClient(ctx context.Context, plan helper.Plan, address string) error {
	if address == "" {
		return errors.New("the mapper reported no client address")
	}
	c := core.CommitClient{Service: plan.Service, Epoch: plan.Epoch, BootID: plan.BootID, Address: address}
	for {
		bounded, cancel := clock.WithTimeout(ctx, commitTimeout)
		outcome, err := r.cfg.Replica.Propose(bounded, c)
		cancel()
		if outcome == core.Refused {
			return fmt.Errorf("commit storage client %s: %w", address, err)
		}
		now, changed := r.cfg.Replica.Watch() // read after the response, so that no change is missed
		if g := now.Services[plan.Service].Grant; g != nil && g.Epoch == plan.Epoch && slices.Contains(g.Clients, address) {
			return nil
		}
		// This node applies an entry a moment after the leader.
		if _, err := clock.Wait(ctx, retryShort, changed); err != nil {
			return fmt.Errorf("commit storage client %s: no quorum responded in time: %w", address, err)
		}
	}
}

// withCurrentProbes returns the service with the probes of the current cluster document. A password
// may change during a start.
func (r *runner) withCurrentProbes(spec core.ServiceSpec) core.ServiceSpec {
	state := r.cfg.Replica.State()
	if now := state.Spec.Service(r.name); now != nil {
		spec.Probes = now.Probes
	}
	return spec
}

// awaitHealthy probes the service until it is healthy.
func (r *runner) awaitHealthy(ctx context.Context, spec core.ServiceSpec, plan helper.Plan, times *phaseTimes) *fault.Failure {
	began := clock.Now(ctx)
	var last error
	var volume fullVolume
	// The first timeouts are short: switches learn the address now and may lose a frame.
	for patience := firstProbeTimeout; ; patience = min(2*patience, maxProbeTimeout) {
		impatient, cancel := clock.WithTimeout(ctx, patience)
		err := r.cfg.Prober.Probe(impatient, r.withCurrentProbes(spec).WithProbes(false))
		cancel()
		if Healthy(err) {
			r.recordProbe(ctx, err, "", "")
			times.probe = clock.Since(ctx, began)
			return nil
		}
		if ctx.Err() == nil || last == nil { // a canceled probe says nothing about the service
			last = err
		}
		if clock.Pause(ctx, startProbeInterval) != nil {
			return startLimitFailure(spec, last)
		}
		here, err := r.cfg.Node.Inspect(r.name)
		if err != nil || here.Record == nil {
			continue
		}
		r.reboots.observe(here)
		r.trackShares(*here.Record)
		if !here.Facts.InitAlive {
			if failure := stopFailure(here, plan); failure != nil {
				return failure
			}
			if r.rebooting(ctx, here) {
				continue
			}
			return &fault.Failure{Code: fault.CodeContainerStart, Message: "the container exited before it responded"}
		}
		if r.volumeHasSpaceAgain(ctx, &volume) {
			return errVolumeHasSpace
		}
		// With Pacemaker the volume stays mapped between runs. A container can't start on a volume
		// whose storage client was cut off.
		if here.VolumeError != "" {
			return &fault.Failure{Code: fault.CodeContainerStart, Message: "its volume fails: " + here.VolumeError}
		}
	}
}
