//go:build cgo

package jobs

import (
	"context"
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/lun"
	"github.com/keepone-ha/keepone/pkg/storage/rbd"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
	"github.com/keepone-ha/keepone/pkg/volume"
)

// exportImage copies the files of an image while it holds the image's lock.
func exportImage(ctx context.Context, v storage.Volume, order volume.ExportJob, step func(string, ...any)) error {
	control, err := rbd.Control(v.Ceph)
	if err != nil {
		return err
	}
	defer control.Close()
	seen, err := control.Inspect(v.Spec)
	if err != nil {
		return err
	}
	if err := checkExportable(v, order.Copy, seen.Making, seen.Adoption, seen.Rollback); err != nil {
		return err
	}
	if err := control.CutOffDeadOwner(ctx, v.Spec); err != nil {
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
	err = data.CatchUp(ctx, control)
	if err == nil {
		err = takeover.Acquire(ctx, holder, seen.Epoch, func(context.Context) error { return holder.MarkAsJob() })
	}
	if err == nil {
		const isNew = false
		err = useVolume(ctx, v, holder, isNew, step, func(mount string) error { return exportFiles(ctx, mount, order, step) })
	}
	return errors.Join(err, holder.Close())
}

// export copies the files of a LUN while it holds the reservation.
func (j lunJob) export(ctx context.Context) error {
	if err := j.borrow(ctx); err != nil {
		return err
	}
	h, err := j.exportableHeader(ctx, j.Export.Copy)
	if err != nil {
		return err
	}
	device, err := j.attachChecked(ctx, *h)
	if err == nil {
		err = mounted(ctx, device, j.mountDir(), j.Volume.Spec.FS, j.step, func(mount string) error { return exportFiles(ctx, mount, *j.Export, j.step) })
	}
	return errors.Join(err, lun.Remove(context.WithoutCancel(ctx), j.unit.JobDevice()))
}

func (j lunJob) exportableHeader(ctx context.Context, to volume.Copy) (*lun.Header, error) {
	h, err := j.unit.Content(ctx)
	if err != nil {
		return nil, err
	}
	if h == nil {
		return nil, &fault.Failure{Code: fault.CodeImageMissing, Message: fmt.Sprintf("LUN %s is empty", j.Volume.Spec.Name())}
	}
	return h, checkExportable(j.Volume, to, h.Making, h.Adoption, h.Rollback)
}

// checkExportable refuses a volume whose files are not those that the service would start with, or that has another copy.
func checkExportable(v storage.Volume, to volume.Copy, making, adoption, rollback string) error {
	switch {
	case storage.IsLeft(adoption) && adoption != storage.LeftMark(to.ID) && !to.ReplacesOther: // I1
		return &fault.Failure{Code: fault.CodeImageUnfinished, Message: fmt.Sprintf("the container has left the volume %s at %s, and may run on "+
			"the node that `keepone history` names. Only if it is gone permanently, add --force", v.Spec.Name(), making)}
	case making != "" && !storage.IsLeft(adoption):
		return &fault.Failure{Code: fault.CodeImageUnfinished, Message: fmt.Sprintf("the volume %s is incomplete: see `keepone status`", v.Spec.Name())}
	case rollback != "":
		return &fault.Failure{Code: fault.CodeImageUnfinished, Message: fmt.Sprintf("the volume %s has an unfinished rollback: start the service first", v.Spec.Name())}
	}
	return nil
}
