package agent

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

const (
	initPoll   = 50 * time.Millisecond // between checks for the next init of a container that reboots
	maxReboots = 5                     // within the service's restart window; more count as a failure
)

// reboots tracks the reboots of one run's container. LXC starts the next init in place, so the run continues. The
// service then has as long to respond as after a start.
type reboots struct {
	epoch       core.Epoch
	run         int
	init        release.Process // the newest one seen
	recent      []time.Time     // times of the reboots within the restart window
	silentSince time.Time       // first reboot since the service last responded; zero if it has responded since

	missingInit  release.Process // the init that has exited
	missingSince time.Time       // when that was first seen
}

// observe clears the timeout of a reboot once an init runs. The record can't tell two reboots of a run apart, because it
// names the run's first init whenever none is running.
func (b *reboots) observe(here LocalService) {
	if here.Facts.InitAlive {
		b.missingInit = release.Process{}
	}
}

// rebooting reports whether LXC may be about to start the container's next init. LXC gets release.RebootLimit to do so.
func (r *runner) rebooting(ctx context.Context, here LocalService) bool {
	if here.Stopped || !here.Record.Rebooting(here.Facts) {
		return false
	}
	if r.reboots.missingInit != here.Record.Init {
		r.reboots.missingInit, r.reboots.missingSince = here.Record.Init, clock.Now(ctx)
	}
	return clock.Since(ctx, r.reboots.missingSince) < release.RebootLimit
}

// rebootsTooOften records a reboot, and reports the run as failed after too many of them. With
// Pacemaker, Pacemaker's monitor decides.
func (r *runner) rebootsTooOften(ctx context.Context, state core.State, grant core.Grant, here release.Record) bool {
	spec := *state.Spec.Service(r.name)
	r.recordReboot(ctx, spec, here)
	if len(r.reboots.recent) <= maxReboots || state.Maintenance.On || r.cfg.suspended(r.name) {
		return false
	}
	if grant.Staged || grant.Phase != core.PhaseRunning {
		return false
	}
	r.report(ctx, core.RunFailed{
		Service: r.name, Epoch: grant.Epoch, BootID: grant.BootID, Run: grant.Run,
		Reason: fmt.Sprintf("its container rebooted %d times within %s", len(r.reboots.recent), spec.Restart.Window),
	})
	return true
}

// recordReboot records the current init. After a reboot it announces the addresses again, because
// the container has a new link.
func (r *runner) recordReboot(ctx context.Context, spec core.ServiceSpec, here release.Record) {
	b := &r.reboots
	if b.epoch != here.Epoch || b.run != here.Run || b.init == (release.Process{}) {
		*b = reboots{epoch: here.Epoch, run: here.Run, init: here.Init}
		return
	}
	if b.init == here.Init {
		return
	}
	now := clock.Now(ctx)
	b.init = here.Init
	b.recent = append(slices.DeleteFunc(b.recent, func(at time.Time) bool { return now.Sub(at) > spec.Restart.Window }), now)
	if b.silentSince.IsZero() {
		b.silentSince = now
	}
	r.log.Info("the container has rebooted", "epoch", here.Epoch, "run", here.Run)
	r.announce(ctx, here.Epoch, Announcement{Network: spec.Network, Link: linkName(r.name), Contested: here.Marks.AddressConflict})
}

// resumes reports whether a run that was reported as failed may continue because it responds again. One that
// reboots too often may not.
func (r *runner) resumes(state core.State, g core.Grant) bool {
	return state.MayResume(g) && len(r.reboots.recent) <= maxReboots
}

// isShuttingDown reports whether the container's init has exited since the service was probed, or is about to.
// Reading its units may take as long as the rest of a shutdown.
func (r *runner) isShuttingDown(here release.Record) bool {
	now, err := r.cfg.Node.Inspect(r.name)
	if err != nil || now.Record == nil {
		return false
	}
	if !now.Facts.InitAlive || now.Record.Init != here.Init {
		return true
	}
	return r.cfg.ShuttingDown != nil && r.cfg.ShuttingDown(here)
}

// mayStillBoot reports whether the service still has time to respond after a reboot.
func (r *runner) mayStillBoot(ctx context.Context, spec core.ServiceSpec, here release.Record) bool {
	if r.reboots.silentSince.IsZero() && r.cfg.ShuttingDown != nil && r.cfg.ShuttingDown(here) {
		r.reboots.silentSince = clock.Now(ctx)
	}
	return !r.reboots.silentSince.IsZero() && clock.Since(ctx, r.reboots.silentSince) < spec.StartLimit
}
