//go:build cgo

package jobs

import (
	"bufio"
	"cmp"
	"context"
	"errors"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/rbd"
	"github.com/keepone-ha/keepone/pkg/volume"
)

// rbdBackend is the backend for Ceph's RBD images.
type rbdBackend struct{}

func (rbdBackend) runJob(ctx context.Context, job volume.Job, in *bufio.Reader, report jobReporter) (last volume.JobProgress, err error) {
	grace := min(shutdownTimeout, cmp.Or(job.StallLimit, shutdownTimeout))
	switch {
	case job.Create != nil:
		err = runWithin(ctx, job.Volume, grace, func(ctx context.Context, v storage.Volume) error {
			return createVolume(ctx, v, *job.Create, report.step)
		})
	case job.Claim != nil:
		err = claimVolume(ctx, job.Volume, *job.Claim, report.awaitGo(in), report.step)
	case job.Fill != nil:
		err = fillUntil(ctx, in, job.Volume, *job.Fill, report)
	case job.Complete != nil:
		err = completeVolume(ctx, job.Volume, *job.Complete)
	case job.Export != nil:
		err = runWithin(ctx, job.Volume, grace, func(ctx context.Context, v storage.Volume) error {
			return exportImage(ctx, v, *job.Export, report.step)
		})
	case job.Restore != nil:
		err = runWithin(ctx, job.Volume, grace, func(ctx context.Context, v storage.Volume) error {
			return restoreVolume(ctx, v, *job.Restore, report.awaitGo(in), report.step)
		})
	case job.Snapshot != nil:
		last.Snapshots, err = snapshotVolume(ctx, job.Volume, *job.Snapshot, report.step)
	case job.Grow != nil:
		last.Grown, err = growVolume(ctx, job.Volume, *job.Grow, report.step)
	default:
		err = errors.New("the volume job specifies no operation")
	}
	return last, err
}

func (rbdBackend) runClone(ctx context.Context, r clone, v storage.Volume) error {
	control, err := rbd.Control(v.Ceph)
	if err != nil {
		return err
	}
	defer control.Close()
	v.Spec.Image = r.Clone
	v.Spec.Mapper = "librbd"
	v.Spec.Cache = core.CacheSpec{}
	if r.Drill != nil {
		r.restored, err = r.restoreNewest(ctx, control, v)
	} else {
		r.step("clone snapshot %s", r.Snapshot)
		err = control.Clone(r.Volume.Spec, r.Snapshot, r.Clone)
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
	if err = holder.Lock(ctx); err == nil { // a new image has no other client
		const isNew = false
		err = useVolume(ctx, v, holder, isNew, r.step, func(mount string) error { return r.use(ctx, mount) })
	}
	return errors.Join(err, holder.Close())
}

func (rbdBackend) removeClone(ctx context.Context, r clone) error {
	control, err := rbd.Control(r.Volume.Ceph)
	if err != nil {
		return err
	}
	defer control.Close()
	return control.RemoveClone(ctx, r.Volume.Spec, r.Clone)
}
