package agent

import (
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

const (
	// volumeEvery is the interval at which the volume of a running container is checked and written back. A power
	// cut may lose unsynced data that was written since the last write-back.
	volumeEvery = 5 * time.Second
	lookTwice   = time.Second
	stopSlack   = 3 * time.Second // for another program to kill a container that did not shut down in time
)

// watch watches a running container until something else is to be done: State changed, or the init,
// the lease, a probe or the volume failed.
func (r *runner) watch(ctx context.Context, state core.State, grant core.Grant, here release.Record) time.Duration {
	spec := withRunningAddresses(state.Spec.Service(r.name), here)
	if spec == nil {
		return recheckInterval
	}
	r.setState(core.RunRunning, "running")
	r.trackShares(here)
	// The announcements of an earlier daemon have ended with it.
	if r.announcing.cancel == nil && (here.Marks.AddressConflict || r.oldHolderIsSilent()) {
		r.announce(ctx, grant.Epoch, Announcement{Network: spec.Network, Link: linkName(r.name), Contested: here.Marks.AddressConflict})
	}
	if r.rebootsTooOften(ctx, state, grant, here) {
		return retryShort
	}
	watching, stop := clock.WithCancel(ctx)
	defer stop()
	exited, err := r.cfg.Node.Exited(watching, here)
	if err != nil {
		r.log.Warn("can't watch the container's init; checking it at intervals", "err", err)
		return retryShort
	}
	// These times survive changes of State. Otherwise frequent changes would prevent all probes.
	probes := clock.Now(ctx).Add(probeInterval(spec.WithProbes(false)))
	nextVolumeCheck := clock.Now(ctx).Add(volumeEvery)
	failures, found := 0, streak{} // in a row, outside maintenance mode
	// Pacemaker's own monitor decides whether the volume or the service has failed.
	isManaged := state.Spec.Manager == core.ManagerPacemaker
	var stopped time.Time // start of another program's stop
	skipsForPause := func() bool {
		if !r.followPause(ctx, *spec, here) {
			return false
		}
		failures = 0
		probes = clock.Now(ctx).Add(pausePoll)
		return true
	}
	skipsForPause() // Pacemaker's monitor must not wait for the first probe to learn of a pause
	for {
		now, changed := r.cfg.Replica.Watch()
		if r.superseded(now, grant, here) {
			return 0
		}
		if why := r.checkedProblem(here); why != "" && !isManaged {
			return r.abandon(ctx, now, grant, here, why)
		}
		spec = withRunningAddresses(now.Spec.Service(r.name), here) // its probes or a password may have changed
		if spec == nil {
			return recheckInterval
		}
		r.allowPause(now, &here)
		next := nextVolumeCheck
		if probes.Before(nextVolumeCheck) {
			next = probes
		}
		which, err := clock.Wait(ctx, -clock.Since(ctx, next), exited, r.recheck, changed)
		switch {
		case err != nil, which == 0:
			return 0 // the next step finds it ended or contained
		case which == 1:
			return retryShort
		case which == 2:
			continue
		case next.Equal(nextVolumeCheck):
			if !isManaged || failures > 0 { // under Pacemaker the check only tells whether the probes fail because of a stall
				r.checkVolume(ctx, here)
			}
			r.writeBack(watching, here)
			r.trackShares(here)
			nextVolumeCheck = nextDue(nextVolumeCheck, volumeEvery, clock.Now(ctx))
			continue
		}
		if skipsForPause() {
			continue
		}
		serving := spec.WithProbes(false)
		r.warn(watching, *spec, probeInterval(serving))
		err = r.probe(ctx, serving)
		probes = nextDue(probes, probeInterval(serving), clock.Now(ctx))
		if !Healthy(err) && skipsForPause() {
			continue
		}
		// I7: while a container shuts down, its probes fail and its init exits seconds later. That is not a
		// failure of the run.
		if !Healthy(err) && r.stopping() {
			r.setActivity("another program is stopping it on this node")
			if stopped.IsZero() {
				stopped = clock.Now(ctx)
			}
			if clock.Since(ctx, stopped) < r.graceful(now, here)+stopSlack {
				continue
			}
			return 0 // the other program hangs: the next step takes down what is here
		}
		if Healthy(err) {
			failures, r.reboots.silentSince = 0, time.Time{}
			r.recordProbe(ctx, err, "", "")
			r.setState(core.RunRunning, "running")
			r.reportStarted(ctx, grant)
			continue
		}
		_, current := dutyOf(r.cfg.Replica.State(), r.cfg.Self, r.cfg.BootID, r.name)
		if current.AwaitsRepair() && current.Run == grant.Run {
			r.recordProbe(ctx, err, "", "")
			r.setActivity("running; it does not respond, and waits for a repair")
			r.updateWait(ctx, current, *spec)
			continue
		}
		// A run that was adopted after a restart of the daemon, and has not responded yet, gets its full start timeout.
		if current.Phase == core.PhaseStarting {
			if r.isAdoptedStartLate(ctx, grant, *spec) {
				return r.failAdoptedStart(ctx, now, grant, startLimitFailure(*spec, err))
			}
			continue
		}
		if r.mayStillBoot(ctx, *spec, here) {
			failures = 0
			r.recordProbe(ctx, err, "", "")
			r.setActivity("its container has rebooted; it does not respond yet")
			continue
		}
		if failures == 0 {
			found = streak{}
		}
		why := r.countFailure(ctx, serving, &found, err)
		now = r.cfg.Replica.State() // countFailure may take seconds, and maintenance may have begun
		suspended := now.Maintenance.On || r.cfg.suspended(r.name)
		failures++
		if suspended {
			failures = 0 // no restart while an operator works in the container, nor right afterwards
		}
		if suspended || isManaged {
			continue
		}
		if why != "" && r.isShuttingDown(here) {
			return retryShort // the next step tells a reboot from an end
		}
		if why != "" && ctx.Err() == nil {
			r.reportFailure(ctx, grant, *spec, why, false)
			return retryShort
		}
	}
}

// countFailure adds a failed probe to the streak. It returns why the run has failed, or "" if it has not failed yet.
func (r *runner) countFailure(ctx context.Context, spec core.ServiceSpec, found *streak, err error) (over string) {
	found.add(err, clock.Now(ctx))
	r.killSuspended(spec, found)
	var work core.Work
	storage := r.stallVerdict(ctx, &found.stall, err)
	switch {
	case storage == stallDelays:
		found.reset()
	case storage == stallFails:
		over = fmt.Sprintf("its volume does not respond on this node, and %d probes failed in a row: %v", found.total, err)
	case found.exceeds(spec, clock.Now(ctx)):
		work, over = r.verdict(ctx, spec, found, err)
	}
	r.recordProbe(ctx, err, found.unit, over)
	r.recordDelay(work, storage == stallDelays)
	r.setState(core.RunRunning, fmt.Sprintf("running; its probes fail: %v", err))
	return over
}

// verdict returns why a run that has reached its limits has failed. The reason is empty if the restart waits for a unit
// of the container, or for the work that verdict returns.
func (r *runner) verdict(ctx context.Context, spec core.ServiceSpec, found *streak, err error) (work core.Work, over string) {
	found.unit = r.busyUnit(ctx, found)
	if found.unit != "" {
		found.reset()
		return core.Work{}, ""
	}
	work = r.delayingWork(ctx, spec, found)
	if work != (core.Work{}) {
		return work, ""
	}
	return core.Work{}, fmt.Sprintf("%d probes failed in a row: %v", found.total, err)
}

// withRunningAddresses returns the service with the addresses that its run was started with. New
// addresses of the document apply at the next start.
func withRunningAddresses(spec *core.ServiceSpec, here release.Record) *core.ServiceSpec {
	if spec == nil || len(here.Network.Addresses) == 0 {
		return spec
	}
	running := *spec
	running.Network.Addresses = here.Network.Addresses
	return &running
}

// stopping reports whether another program has begun to stop the run. The runner itself does not
// stop what it watches.
func (r *runner) stopping() bool {
	here, err := r.cfg.Node.Inspect(r.name)
	return err == nil && here.Stopped
}

// nextDue returns when a repeated task is due again. A task that took longer than its interval is
// due at once.
func nextDue(last time.Time, every time.Duration, now time.Time) time.Time {
	if next := last.Add(every); next.After(now) {
		return next
	}
	return now
}

// abandon takes the service down and returns its grant. Another run on the same mapping would fail
// too. The next activation, here or elsewhere, uses a new storage client.
func (r *runner) abandon(ctx context.Context, state core.State, grant core.Grant, here release.Record, why string) time.Duration {
	r.log.Error("the volume fails: stopping the service here", "epoch", grant.Epoch, "reason", why)
	r.setActivity("stopping: its volume fails")
	r.reportStop(ctx, grant, r.stop(ctx, state, here), why)
	return retryShort
}

// probe runs the probes once. Its timeout is longer than those of the probes.
func (r *runner) probe(ctx context.Context, spec core.ServiceSpec) error {
	const perProbe = 2 * time.Second
	bound := perProbe
	for _, p := range spec.Probes {
		bound += max(p.Timeout, perProbe)
	}
	ctx, cancel := clock.WithTimeout(ctx, bound)
	defer cancel()
	return r.cfg.Prober.Probe(ctx, spec)
}

// superseded reports whether State no longer wants this run to continue.
func (r *runner) superseded(state core.State, grant core.Grant, here release.Record) bool {
	d, now := dutyOf(state, r.cfg.Self, r.cfg.BootID, r.name)
	return d != dutyRun || now.Epoch != grant.Epoch || now.Run > here.Run
}

// reportStarted reports Started again if the first report was lost or its daemon was restarted.
func (r *runner) reportStarted(ctx context.Context, grant core.Grant) {
	state := r.cfg.Replica.State()
	_, now := dutyOf(state, r.cfg.Self, r.cfg.BootID, r.name)
	awaitsReport := now.Phase == core.PhaseStarting || r.resumes(state, now)
	if awaitsReport && now.Epoch == grant.Epoch && now.Run == grant.Run {
		r.report(ctx, core.Started{Service: r.name, Epoch: now.Epoch, BootID: now.BootID, Run: now.Run})
	}
}
