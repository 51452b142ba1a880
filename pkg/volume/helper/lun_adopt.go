//go:build cgo

package helper

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/keepone-ha/keepone/pkg/drive/blockfs"
	"github.com/keepone-ha/keepone/pkg/drive/lun"
	"github.com/keepone-ha/keepone/pkg/drive/lxc"
	"github.com/keepone-ha/keepone/pkg/node/activate"
	"github.com/keepone-ha/keepone/pkg/node/worker"
	"github.com/keepone-ha/keepone/pkg/volume"
)

// adoptionDir is the same for each attempt, so that a job finds what a killed one has left mounted.
func (j lunJob) adoptionDir() string { return filepath.Join(j.Volume.RunDir, "adopt-lun") }

// unmountAdoption unmounts the volume of a job that was killed. Unlike an image, a LUN stays usable without the job's
// process. The caller holds the LUN's lock, so no other job uses the mount.
func (j lunJob) unmountAdoption(ctx context.Context) error {
	dir := j.adoptionDir()
	ctx, cancel := context.WithTimeout(ctx, undoTimeout)
	defer cancel()
	if err := errors.Join(activate.KernelDisk{}.Unmount(ctx, filepath.Join(dir, "mnt")), blockfs.Unmount(ctx, dir)); err != nil {
		return fmt.Errorf("an interrupted adoption still has the volume mounted below %s. Stop the programs that use it: %w", dir, err)
	}
	return nil
}

// fillUntil keeps the volume of an adoption mounted until the caller closes in. The volume stays incomplete, so that no
// node starts it.
func (j lunJob) fillUntil(ctx context.Context, in io.Reader, report jobReporter) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() { // returns with the caller
		_, _ = io.Copy(io.Discard, in)
		cancel()
	}()
	if err := os.MkdirAll(j.Volume.RunDir, 0o700); err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	device, err := j.adoptionDevice(ctx)
	if err == nil {
		err = mounted(ctx, device, j.adoptionDir(), j.Volume.Spec.FS, func(mount string) error {
			report(volume.JobProgress{Step: "the volume is mounted", Mount: mount})
			<-ctx.Done()
			// The command line has written the config, and can't ask LXC.
			return errors.Join(lxc.FitConfig(mount), syncWithin(mount, writeBackTimeout))
		})
	}
	return errors.Join(err, lun.Remove(context.WithoutCancel(ctx), j.unit.JobDevice()))
}

// adoptionDevice returns the device with the adoption's file system. It creates the volume, unless the same adoption
// has begun to fill it.
func (j lunJob) adoptionDevice(ctx context.Context) (string, error) {
	h, err := j.unit.Content(ctx)
	if err != nil {
		return "", err
	}
	if !j.unit.IsBegunBy(h, j.Fill.Adoption) {
		return j.beginAdoption(ctx)
	}
	if err := j.borrow(ctx); err != nil {
		return "", err
	}
	h, err = j.unit.Content(ctx) // a job on another node may have replaced it until now
	if err != nil {
		return "", err
	}
	if !j.unit.IsBegunBy(h, j.Fill.Adoption) {
		return "", &worker.Failure{Code: worker.CodeBusy, Message: fmt.Sprintf("another job has changed LUN %s: repeat the command", j.Volume.Spec.Name())}
	}
	return j.attachChecked(ctx, *h)
}

// attachChecked returns the device with the volume's file system, after a check of that.
func (j lunJob) attachChecked(ctx context.Context, h lun.Header) (string, error) {
	device, err := j.unit.Attach(ctx, j.unit.JobDevice(), h.Size)
	if err == nil && h.Group != "" {
		device, err = j.unit.Thin(h, j.unit.JobDevice(), device).Activate(ctx)
	}
	if err != nil {
		return "", err
	}
	return device, blockfs.Check(ctx, device, j.Volume.Spec.FS)
}

func (j lunJob) beginAdoption(ctx context.Context) (device string, err error) {
	size, err := j.fileSystemSize(j.Fill.Size)
	var h lun.Header
	if err == nil {
		h, err = j.beginVolume(ctx, size)
	}
	if worker.HasCode(err, worker.CodeVolumeFull) { // the adoption's record has the size, so a repetition can't change it
		return "", fmt.Errorf("%w. For another --size, run `keepone adopt --undo` first", err)
	}
	if err != nil {
		return "", err
	}
	device, err = j.emptyDevice(ctx, h)
	if err != nil {
		return "", err
	}
	j.step("create file system %s", j.Volume.Spec.FS)
	if err := errors.Join(blockfs.Format(ctx, device, j.Volume.Spec.FS), syncDevice(device)); err != nil {
		return "", err
	}
	// From now on an interruption leaves a file system that the same adoption can continue.
	h.Adoption = j.Fill.Adoption
	return device, j.unit.SetHeader(h)
}

func syncDevice(device string) error {
	f, err := os.Open(device)
	if err != nil {
		return fmt.Errorf("flush the volume: %w", err)
	}
	return errors.Join(f.Sync(), f.Close())
}

// syncWithin is syncMount with a timeout, because multipathd may queue writes for as long as the target is away.
func syncWithin(mount string, timeout time.Duration) error {
	synced := make(chan error, 1)
	go func() { synced <- syncMount(mount) }() // returns with this process at the latest
	select {
	case err := <-synced:
		return err
	case <-time.After(timeout):
		return &worker.Failure{Code: worker.CodeCephAway, Message: fmt.Sprintf("the LUN did not accept the writes within %s: check its target, and `multipath -ll`", timeout)}
	}
}

// endAdoption marks the volume as complete, or retires it.
func (j lunJob) endAdoption(ctx context.Context) error {
	borrow := func() error { return j.borrow(ctx) }
	if left := j.Complete.Left; left != nil {
		if _, err := j.exportableHeader(ctx, *left); err != nil {
			return err
		}
		return j.unit.MarkLeft(ctx, left.ID, borrow)
	}
	if j.Complete.Undone {
		return j.unit.UndoAdoption(ctx, borrow)
	}
	return j.unit.CompleteAdoption(ctx, j.Complete.Adoption, borrow)
}
