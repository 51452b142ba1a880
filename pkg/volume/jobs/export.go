//go:build cgo

package jobs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/driver/lxc"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/blockfs"
	"github.com/keepone-ha/keepone/pkg/storage/lun"
	"github.com/keepone-ha/keepone/pkg/storage/rbd"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/volume/progress"
)

// localTimeout is the timeout for the flush of the copy to the node's disk, which may have a fifth of the node's memory to write.
const localTimeout = 6 * time.Hour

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

// exportFiles copies a mounted volume. It writes the config last, when all files are on the disk.
func exportFiles(ctx context.Context, mount string, order volume.ExportJob, step func(string, ...any)) error {
	own, err := os.ReadFile(filepath.Join(mount, "config"))
	if err != nil {
		return fmt.Errorf("read the container's config: %w", err)
	}
	config, err := lxc.StandaloneConfig(string(own), order.Service, order.Dir)
	if err != nil {
		return err
	}
	root, configFile := filepath.Join(order.Dir, volume.ExportedRoot), filepath.Join(order.Dir, volume.ExportedConfig)
	removeCopy := func() error { return errors.Join(os.RemoveAll(configFile), os.RemoveAll(root)) }
	if err := progress.Unwatched(ctx, removeCopy); err != nil {
		return fmt.Errorf("remove an earlier copy: %w", err)
	}
	source, err := blockfs.UsageOf(ctx, mount)
	if err != nil {
		return err
	}
	step("copy %s to %s", terminal.Size(source.Used), root)
	report := func(t progress.Traffic) {
		step("%s of about %s copied", terminal.Size(min(t.Read, source.Used)), terminal.Size(source.Used))
	}
	err = progress.Follow(mount, report, func() error {
		// With --preserve=xattr, cp fails if it can't copy an attribute, such as the capabilities of a program.
		_, err := program.RunDependent(ctx, "cp", "--archive", "--preserve=xattr", "--no-target-directory", filepath.Join(mount, "rootfs"), root)
		return err
	})
	if err != nil {
		return errors.Join(fmt.Errorf("copy the container: %w", err), removeCopy()) // it may have filled the node's disk
	}
	step("flush the copy")
	ctx, cancel := context.WithTimeout(ctx, localTimeout)
	defer cancel()
	if err := progress.Unwatched(ctx, func() error { return release.SyncJobMount(ctx, root) }); err != nil {
		return err
	}
	return atomicfile.Write(configFile, []byte(config), 0o640)
}
