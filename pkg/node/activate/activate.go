// Package activate starts one service on this node, step by step: lease, map, mount, container. It
// runs in a helper process inside the service's own cgroup, under the service's lock. Before each
// step it checks the tombstone and the lease, so that a starter that was suspended and resumes
// after a stop does nothing (I4, I7). If a step fails, it takes down what it started.
package activate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// Lease queries the node's guard.
type Lease interface {
	// Lease returns until when this boot of the node may run service at epoch. ok is false if it
	// may not now.
	Lease(ctx context.Context, service core.ServiceName, epoch core.Epoch) (until boottime.Time, ok bool, err error)
}

// Mapper makes the volume available on this node: checks, takeover, lock, device.
type Mapper interface {
	Map(ctx context.Context, plan helper.Plan) (helper.Mapped, error)
	// Unmap undoes Map: it flushes, unlocks and removes the device. It returns an error if one of
	// these is uncertain.
	Unmap(ctx context.Context, plan helper.Plan, mapped helper.Mapped) error
	// RollBack executes the rollback request in the image's metadata, and leaves the image unlocked. It calls
	// approve with the address of its client before the first write, and progress whenever it advances. Its only
	// timeout is helper.RollbackStall without progress.
	RollBack(ctx context.Context, plan helper.Plan, approve func(address string) error, progress func()) error
}

// Disk handles the file system on the volume.
type Disk interface {
	Attach(ctx context.Context, file string) (Loop, error)
	Check(ctx context.Context, device, fs string) error
	Mount(ctx context.Context, device, dir, fs string) error
	// Grow makes the mounted file system as large as its device.
	Grow(ctx context.Context, device, dir, fs string) error
	Unmount(ctx context.Context, dir string) error
	Full(ctx context.Context, dir string) bool
	// Carries returns nil if the volume, and nothing else, is mounted at its mount point.
	Carries(ctx context.Context, run string, rec release.Record) error
}

// Loop is a loop device that the kernel removes after its last user.
type Loop interface {
	Name() string
	Keep() error                       // keeps it without a user
	Drop() error                       // undoes Keep
	Release() error                    // closes it; once
	Cleared(ctx context.Context) error // waits until the kernel has removed it
}

// Container starts and kills the container on the volume.
type Container interface {
	Start(ctx context.Context, plan helper.Plan) (init release.Process, haltSignal int, err error)
	Kill(ctx context.Context, init release.Process) error
}

// Caller is the process that ordered the activation.
type Caller interface {
	Report(helper.Progress) error
	// AwaitGo returns nil when the client's address is committed with the grant (I6).
	AwaitGo(ctx context.Context) error
}

// Records provides the records of runs on this node, and the kernel's facts about them.
type Records interface {
	// Lock waits until no other activation of the service is running. It returns release.ErrBusy if ctx is done earlier.
	Lock(ctx context.Context, service core.ServiceName) (unlock func(), err error)
	Load(service core.ServiceName) (release.Record, error) // fs.ErrNotExist: not activated since the node booted
	Save(r release.Record) error
	// Stopped reports whether the run was stopped, and why.
	Stopped(service core.ServiceName, epoch core.Epoch, attempt int) (bool, string, error)
	Running(r release.Record) (release.Facts, error)
	// Mark records the result of releasing the run's volume, for the stop that follows.
	Mark(r release.Record, kind release.MarkKind, why string) error
}

// Parts contains the dependencies of an activation.
type Parts struct {
	Records   Records
	Lease     Lease
	Mapper    Mapper
	Disk      Disk
	Container Container
	Caller    Caller
}

const (
	// lockTimeout is how long an activation waits for an earlier one that is finishing.
	lockTimeout = 2 * time.Second
	// undoTimeout is the timeout for the clean-up after a failure. Each step gets a part of it.
	undoTimeout = 10 * time.Second
	// growTimeout is the timeout for the growth of a file system before the container starts. The kernel continues
	// after that.
	growTimeout = 5 * time.Second
	// cephRetryEvery is between two attempts to map an image while Ceph gives no response. Each one takes up to 5 s.
	cephRetryEvery = 100 * time.Millisecond
)

// run is an activation in progress.
type run struct {
	Parts
	plan   helper.Plan
	record release.Record
	mapped helper.Mapped
	last   time.Time // time of the last report
	limit  *clock.Limit
	undo   []func(context.Context) error
}

// Run executes the plan and reports every step. After a failure it first takes down what it started, then reports
// and returns the failure.
func Run(ctx context.Context, plan helper.Plan, parts Parts) error {
	within, limit := clock.WithLimit(ctx, plan.Limit)
	defer limit.End()
	r := &run{Parts: parts, plan: plan, last: clock.Now(ctx), limit: limit}
	err := r.locked(within)
	if err == nil {
		return nil
	}
	failure := asFailure(within, err)
	if left := r.takeDown(context.WithoutCancel(ctx)); left != nil {
		failure.Message += "; the cleanup was incomplete too: " + left.Error()
	}
	if err := r.Caller.Report(helper.Progress{Step: helper.StepFailed, Took: r.took(ctx), Failure: failure}); err != nil {
		return errors.Join(failure, err)
	}
	return failure
}

func (r *run) locked(ctx context.Context) error {
	lockCtx, cancel := clock.WithTimeout(ctx, lockTimeout)
	defer cancel()
	unlock, err := r.Records.Lock(lockCtx, r.plan.Service)
	if errors.Is(err, release.ErrBusy) {
		return fail(fault.CodeBusy, "another activation of %s is in progress on this node", r.plan.Service)
	}
	if err != nil {
		return err
	}
	r.undo = append(r.undo, func(context.Context) error { unlock(); return nil })
	if err := r.steps(ctx); err != nil {
		return err
	}
	unlock()
	return nil
}

func (r *run) steps(ctx context.Context) error {
	if err := r.ready(ctx); err != nil {
		return err
	}
	// The record is written before any effect, so that a stop finds everything (I7).
	if err := r.begin(); err != nil {
		return err
	}
	if err := r.report(ctx, helper.Progress{Step: helper.StepLease}); err != nil {
		return err
	}
	if !r.plan.Restart {
		if err := r.volume(ctx); err != nil {
			return err
		}
	}
	if r.plan.Stage == core.StagePromoted {
		return nil
	}
	return r.container(ctx)
}

// ready checks the tombstone and the lease. It comes before each step, because the starter may have
// been suspended since the last one (I4, I7).
func (r *run) ready(ctx context.Context) error { return Ready(ctx, r.Records, r.Lease, r.plan) }

// Ready returns nil if the plan's run was not stopped and the grant has a live lease.
func Ready(ctx context.Context, records Records, lease Lease, plan helper.Plan) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("activate %s: %w", plan.Service, err)
	}
	buried, why, err := records.Stopped(plan.Service, plan.Epoch, plan.Attempt)
	if err != nil {
		return fail(fault.CodeTombstone, "%s can't tell whether it was stopped: %v", plan.Service, err)
	}
	if buried {
		return fail(fault.CodeTombstone, "%s was stopped in the meantime: %s", plan.Service, why)
	}
	until, ok, err := lease.Lease(ctx, plan.Service, plan.Epoch)
	switch {
	case err != nil:
		return fail(fault.CodeLease, "can't get the lease of %s from the guard: %v", plan.Service, err)
	case !ok || until <= boottime.Now():
		return fail(fault.CodeLease, "no valid lease for %s at epoch %d", plan.Service, plan.Epoch)
	}
	return nil
}

func (r *run) report(ctx context.Context, p helper.Progress) error {
	p.Took = r.took(ctx)
	if err := r.Caller.Report(p); err != nil {
		return fmt.Errorf("report step %s: %w", p.Step, err)
	}
	return nil
}

func (r *run) took(ctx context.Context) time.Duration {
	now := clock.Now(ctx)
	took := now.Sub(r.last)
	r.last = now
	return took
}

// takeDown undoes the steps in reverse order, also after the activation's ctx is done. If one fails, the earlier
// ones stay: a mounted file system must keep its device, and a device its mapper.
func (r *run) takeDown(ctx context.Context) error {
	ctx, cancel := clock.WithTimeout(ctx, undoTimeout)
	defer cancel()
	for i := len(r.undo) - 1; i >= 0; i-- {
		if err := r.undo[i](ctx); err != nil {
			return err
		}
	}
	return nil
}

func fail(code fault.Code, format string, args ...any) *fault.Failure {
	return &fault.Failure{Code: code, Message: fmt.Sprintf(format, args...)}
}

// asFailure returns err as a Failure. A timeout becomes Unknown, never failed.
func asFailure(ctx context.Context, err error) *fault.Failure {
	var failure *fault.Failure
	if errors.As(err, &failure) {
		return &fault.Failure{Code: failure.Code, Message: err.Error()}
	}
	if ctx.Err() != nil {
		return fail(fault.CodeUnknown, "timed out: %v", err)
	}
	return fail(fault.CodeUnknown, "%v", err)
}
