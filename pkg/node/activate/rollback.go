package activate

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// mapRolledBack maps the image. It first rolls it back if an operator has requested that, or if an
// earlier holder has begun it.
func (r *run) mapRolledBack(ctx context.Context) (helper.Mapped, error) {
	if !r.plan.Rollback {
		mapped, err := r.Mapper.Map(ctx, r.plan)
		if !fault.HasCode(err, fault.CodeRollback) {
			return mapped, err
		}
	}
	if err := r.rollBack(ctx); err != nil {
		return helper.Mapped{}, fmt.Errorf("roll back volume: %w", err)
	}
	r.plan.Rollback = false
	return r.Mapper.Map(ctx, r.plan)
}

// rollBack rolls the image back before it is mapped. A process does that, also for a kernel mapping. The record
// names that process meanwhile, so that a stop waits for its clean exit.
func (r *run) rollBack(ctx context.Context) error {
	if err := r.ready(ctx); err != nil {
		return err
	}
	if r.record.Storage.Kind != release.KindLUN { // there it uses devices of the kernel
		r.record.Storage.Kind, r.record.Storage.FuseDir = release.KindLoop, release.FuseDir(r.plan.Run, r.plan.Service)
	}
	if err := r.save(); err != nil {
		return err
	}
	err := r.Mapper.RollBack(ctx, r.plan, func(address string) error {
		r.record.Storage.Address = address
		if err := r.save(); err != nil {
			return err
		}
		if err := r.report(ctx, helper.Progress{Step: helper.StepRollback, Address: address}); err != nil {
			return err
		}
		// I6: nothing is written until the cluster knows which client to cut off.
		if err := r.Caller.AwaitGo(ctx); err != nil {
			return fmt.Errorf("wait for the client's address to be committed: %w", err)
		}
		return r.ready(ctx)
	}, func() {
		// A rollback may continue for as long as it makes progress. The rest of the start keeps its usual timeout.
		r.limit.Extend(ctx, helper.RollbackStall+r.plan.Limit)
		_ = r.report(ctx, helper.Progress{Step: helper.StepRollingBack}) // the next one too
	})
	if err != nil {
		return err
	}
	r.record.Storage = r.newRecord(release.Record{}).Storage
	return r.save()
}

// RollBack implements Mapper.
func (s Spawner) RollBack(ctx context.Context, plan helper.Plan, approve func(address string) error, progress func()) error {
	cmd, in, out, err := s.start("rollback", plan)
	if err != nil {
		return err
	}
	moving, stall := clock.WithLimit(ctx, helper.RollbackStall)
	defer stall.End()
	ended := make(chan error, 1)
	go func() { // returns with the helper
		ended <- rollBackWith(plan, in, out, approve, func() {
			stall.Extend(ctx, helper.RollbackStall)
			progress()
		})
	}()
	select {
	case err = <-ended:
		_ = in.Close()
		return errors.Join(err, end(cmd, false))
	case <-moving.Done():
	}
	_ = in.Close() // it stops between two objects, stores its progress, and releases the lock
	err = end(cmd, false)
	<-ended
	why := fail(fault.CodeUnknown, "the rollback was interrupted; the next start continues it")
	if ctx.Err() == nil {
		why = fail(fault.CodeUnknown, "the rollback has made no progress for %s: %s; the next start continues it", helper.RollbackStall, plan.Volume.LookAt())
	}
	return errors.Join(why, err)
}

// rollBackWith sends the plan to the helper and reads its progress until it exits.
func rollBackWith(plan helper.Plan, in io.Writer, out io.Reader, approve func(address string) error, progress func()) error {
	orders := json.NewEncoder(in)
	if err := orders.Encode(plan); err != nil {
		return fmt.Errorf("send plan: %w", err)
	}
	for lines := json.NewDecoder(bufio.NewReader(out)); ; {
		var p helper.RollbackProgress
		if err := lines.Decode(&p); err != nil {
			return fail(fault.CodeUnknown, "the rollback process exited without a result: see mapper.log of the service")
		}
		switch {
		case p.Failure != nil:
			return p.Failure
		case p.Done:
			return nil
		case p.Address != "":
			if err := approve(p.Address); err != nil {
				return err
			}
			if err := orders.Encode(helper.Go{Go: true}); err != nil {
				return fmt.Errorf("continue the rollback: %w", err)
			}
		default:
			progress()
		}
	}
}
