//go:build cgo

package jobs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage/lun"
)

// fillUntil keeps the volume of an adoption mounted until the caller closes in. The volume stays incomplete, so that no
// node starts it.
func (j lunJob) fillUntil(ctx context.Context, in io.Reader, report jobReporter) error {
	return lendMount(ctx, in, report, func(ctx context.Context, lend func(string) error) error {
		device, err := j.adoptionDevice(ctx)
		if err == nil {
			err = mounted(ctx, device, filepath.Join(j.Volume.RunDir, release.AdoptionLUNDir), j.Volume.Spec.FS, j.step, lend)
		}
		return errors.Join(err, lun.Remove(context.WithoutCancel(ctx), j.unit.JobDevice()))
	})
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
		return "", &fault.Failure{Code: fault.CodeBusy, Message: fmt.Sprintf("another job has changed LUN %s: repeat the command", j.Volume.Spec.Name())}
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
	const isNew = false
	return device, prepareFileSystem(ctx, device, j.Volume.Spec.FS, isNew, j.step)
}

func (j lunJob) beginAdoption(ctx context.Context) (device string, err error) {
	size, err := j.fileSystemSize(j.Fill.Size)
	var h lun.Header
	if err == nil {
		h, err = j.beginVolume(ctx, size)
	}
	if fault.HasCode(err, fault.CodeVolumeFull) { // the adoption's record has the size, so a repetition can't change it
		return "", fmt.Errorf("%w. For another --size, run `keepone adopt --undo` first", err)
	}
	if err != nil {
		return "", err
	}
	device, err = j.emptyDevice(ctx, h)
	if err != nil {
		return "", err
	}
	const isNew = true
	if err := errors.Join(prepareFileSystem(ctx, device, j.Volume.Spec.FS, isNew, j.step), syncDevice(device)); err != nil {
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
