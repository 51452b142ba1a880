//go:build cgo

package jobs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/lxc"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/rbd"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/volume/progress"
)

// leaveTimeout is how long the last client of an adoption may take to unmount before it is cut off.
const leaveTimeout = 10 * time.Second

// lendMount runs a job that passes its mount to the caller, who closes in when it has finished. That cancels the job only until
// the volume is mounted. Afterwards the job has to write back the caller's data.
func lendMount(ctx context.Context, in io.Reader, report jobReporter, job func(ctx context.Context, lend func(mount string) error) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	caller, hangUp := context.WithCancel(ctx)
	keepJob := context.AfterFunc(caller, cancel)
	go func() { // returns with the caller
		_, _ = io.Copy(io.Discard, in)
		hangUp()
	}()
	return job(ctx, func(mount string) error {
		keepJob()
		report(volume.JobProgress{Step: "the volume is mounted", Mount: mount})
		return progress.Unwatched(ctx, func() error {
			<-caller.Done()
			return lxc.FitConfig(mount) // the command line has written the config, and can't ask LXC
		})
	})
}

// fillUntil keeps the image of an adoption mounted until the caller closes in.
func fillUntil(ctx context.Context, in io.Reader, v storage.Volume, order volume.FillJob, report jobReporter) error {
	return lendMount(ctx, in, report, func(ctx context.Context, lend func(string) error) error {
		return runWithin(ctx, v, shutdownTimeout, func(ctx context.Context, v storage.Volume) error {
			return fillVolume(ctx, v, order, report.step, lend)
		})
	})
}

// fillVolume continues the image of the adoption, or creates it. It calls use while the image is
// mounted. The image stays incomplete, so that no node starts it.
func fillVolume(ctx context.Context, v storage.Volume, order volume.FillJob, step func(string, ...any), use func(mount string) error) error {
	control, err := rbd.Control(v.Ceph)
	if err != nil {
		return err
	}
	defer control.Close()
	begun, err := begunBy(ctx, control, v.Spec, order.Adoption)
	if err == nil && !begun {
		step("create image %s of %d MiB", v.Spec.Name(), order.Size>>20)
		err = makeImage(ctx, control, v.Spec, step)
	}
	if err == nil {
		err = checkUse(ctx, control, v.Spec)
	}
	if err != nil {
		return err
	}
	data, err := rbd.Data(v.Ceph)
	if err != nil {
		return err
	}
	holder, err := data.Hold(v.Spec)
	if err != nil {
		return err
	}
	err = takeover.Acquire(ctx, holder, 0, func(context.Context) error { return nil })
	if err == nil && !begun {
		err = holder.Begin(order.Size)
	}
	if err == nil {
		err = useVolume(ctx, v, holder, !begun, step, func(mount string) error {
			// From now on an interruption leaves a file system that the same adoption can continue.
			if err := holder.Reserve(order.Adoption); err != nil {
				return err
			}
			return use(mount)
		})
	}
	return errors.Join(err, holder.Close())
}

// begunBy reports whether the adoption has begun to fill the image. If so, it cuts off what is left of the
// adoption's earlier clients, which a power cut may have killed.
func begunBy(ctx context.Context, control *rbd.Conn, spec core.VolumeSpec, adoption string) (bool, error) {
	seen, err := control.Inspect(spec)
	if fault.HasCode(err, fault.CodeImageMissing) {
		return false, nil
	}
	if err != nil || seen.Adoption != adoption || seen.Epoch > 0 {
		return false, err
	}
	img, err := control.Open(spec)
	if err != nil {
		return false, err
	}
	defer func() { _ = img.Close() }()
	for end := time.Now().Add(leaveTimeout); ; {
		others, err := img.Strangers(ctx)
		if err != nil || len(others) == 0 {
			return true, err
		}
		if time.Now().After(end) {
			_, err = takeover.CutOff(ctx, img, storage.CutOff{Volume: spec, Addresses: others})
			return true, err
		}
		if clock.Pause(ctx, time.Second/4) != nil {
			return false, fmt.Errorf("wait for the last client of %s: %w", spec.Name(), ctx.Err())
		}
	}
}

// completeVolume marks the image that an adoption has filled as complete, once no client uses it.
// After an undone adoption it marks the image as one that no node starts.
func completeVolume(ctx context.Context, v storage.Volume, order volume.CompleteJob) error {
	control, err := rbd.Control(v.Ceph)
	if err != nil {
		return err
	}
	defer control.Close()
	for {
		seen, err := control.Inspect(v.Spec)
		switch {
		case err != nil:
			return err
		case order.Left != nil:
			if err := checkExportable(v, *order.Left, seen.Making, seen.Adoption, seen.Rollback); err != nil {
				return err
			}
			return onImage(ctx, control, v.Spec, func(img *rbd.Image) error { return img.MarkLeft(order.Left.ID) })
		case order.Undone:
			return onImage(ctx, control, v.Spec, (*rbd.Image).Retire)
		case seen.Making == "": // by an earlier attempt
			return nil
		case seen.Adoption != order.Adoption:
			return &fault.Failure{Code: fault.CodeImageUnfinished, Message: fmt.Sprintf("image %s is incomplete, and this adoption has not filled it", v.Spec.Name())}
		case len(seen.Watchers) == 0:
			return onImage(ctx, control, v.Spec, (*rbd.Image).Complete)
		}
		if clock.Pause(ctx, time.Second/10) != nil {
			return &fault.Failure{Code: fault.CodeImageUnfinished, Message: fmt.Sprintf("image %s is still used by %s", v.Spec.Name(), strings.Join(seen.Watchers, ", "))}
		}
	}
}

// onImage opens the image for one change, for which librbd takes the lock.
func onImage(ctx context.Context, control *rbd.Conn, spec core.VolumeSpec, change func(*rbd.Image) error) error {
	if err := control.CutOffDeadOwner(ctx, spec); err != nil {
		return err
	}
	img, err := control.Open(spec)
	if err != nil {
		return err
	}
	return errors.Join(change(img), img.Close())
}
