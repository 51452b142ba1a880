//go:build cgo

package jobs

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/blockfs"
	"github.com/keepone-ha/keepone/pkg/storage/dmcache"
	"github.com/keepone-ha/keepone/pkg/storage/lun"
	"github.com/keepone-ha/keepone/pkg/volume"
)

// lunBackend is the backend for LUNs.
type lunBackend struct{}

// lunJob is a volume.Job on a LUN. It holds this node's lock of the LUN.
type lunJob struct {
	volume.Job
	unit *lun.Unit
	step func(string, ...any)
	// awaitGo returns when keeponed lets the job change the volume.
	awaitGo func() error
}

func (lunBackend) runJob(ctx context.Context, job volume.Job, in *bufio.Reader, report jobReporter) (last volume.JobProgress, err error) {
	err = withLUN(ctx, job.Volume.Spec, func(u *lun.Unit) (err error) {
		if job.Snapshot == nil { // all others may borrow the LUN, which must not be mounted by a killed job then
			unlock, err := lockJob(ctx, job.Volume)
			if err != nil {
				return err
			}
			defer unlock()
		}
		u.NodeNumber = job.NodeNumber
		j := lunJob{Job: job, unit: u, step: report.step, awaitGo: report.awaitGo(in)}
		switch {
		case job.Create != nil:
			err = j.create(ctx)
		case job.Fill != nil:
			err = j.fillUntil(ctx, in, report)
		case job.Complete != nil:
			err = j.endAdoption(ctx)
		case job.Export != nil:
			err = j.export(ctx)
		case job.Restore != nil:
			err = j.restore(ctx)
		case job.Claim != nil:
			err = j.claim(ctx)
		case job.Grow != nil:
			last.Grown, err = j.grow(ctx)
		case job.Snapshot != nil:
			last.Snapshots, err = j.snapshots(ctx)
		default:
			err = &fault.Failure{Code: fault.CodeSnapshot, Message: "keepone can't do that with a volume on a LUN"}
		}
		return err
	})
	return last, err
}

// borrow gives this node the reservation while the service is stopped.
func (j lunJob) borrow(ctx context.Context) error {
	store, err := j.unit.Storage(ctx)
	if err != nil {
		return err
	}
	store.Claim = j.Claim != nil
	return store.Borrow(ctx, storage.CutOff{Volume: j.Volume.Spec, Epoch: j.Epoch})
}

// tryTakeover tests the target, to find problems that would otherwise appear at the first failover.
func (j lunJob) tryTakeover(ctx context.Context) error {
	j.step("test the target's persistent reservations")
	checked, err := j.unit.TryTakeover(ctx)
	if err == nil && checked.NoCutOff != "" {
		j.step(`%s, so it can't cut a holder off: the service starts only with proofs = ["bmc-off"] in [service.fencing]`, checked.NoCutOff)
	}
	return err
}

// beginVolume takes the LUN, and writes the header of an incomplete volume for a file system of the given size.
func (j lunJob) beginVolume(ctx context.Context, size uint64) (lun.Header, error) {
	h := lun.Header{Size: lun.Area + size}
	fits := j.unit.Fits(h.Size)
	if j.Volume.Spec.Thin {
		h, fits = j.unit.NewThin(size)
	}
	h = j.unit.Own(h)
	h.Epoch, h.Making = j.Epoch, time.Now().UTC().Format(time.RFC3339)
	isEmpty := func() error {
		if err := j.unit.CheckReplaceable(ctx); err != nil {
			return err
		}
		return fits
	}
	borrow := func() error { return j.borrow(ctx) }
	tryTakeover := func() error { return j.tryTakeover(ctx) }
	steps := []func() error{isEmpty, borrow, tryTakeover, borrow, isEmpty} // the second check is for a job on another node that was faster
	if j.Restore != nil {
		steps = append(steps, j.awaitGo)
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return h, err
		}
	}
	return h, j.unit.SetHeader(h)
}

// emptyDevice returns the device for the file system of a volume that was just begun. The caller must remove the
// job's device, also after an error.
func (j lunJob) emptyDevice(ctx context.Context, h lun.Header) (string, error) {
	device, err := j.unit.Attach(ctx, j.unit.JobDevice(), h.Size)
	if err == nil {
		err = zeroDevice(device, lun.Area)
	}
	if err == nil && h.Group != "" {
		j.step("create a thin pool of %s", terminal.Size(h.Size))
		device, err = j.unit.Thin(h, j.unit.JobDevice(), device).Make(ctx)
	}
	return device, err
}

// fill creates a new volume for a file system of the given size. Until write has succeeded it is marked as incomplete.
func (j lunJob) fill(ctx context.Context, size uint64, write func(device string) error) error {
	h, err := j.beginVolume(ctx, size)
	if err != nil {
		return err
	}
	device, err := j.emptyDevice(ctx, h)
	if err == nil {
		err = write(device)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()
	if err = errors.Join(err, lun.Remove(ctx, j.unit.JobDevice())); err != nil {
		return err
	}
	h.Making = ""
	return j.unit.SetHeader(h)
}

// fileSystemSize returns the size of the file system in a new volume of the requested size.
func (j lunJob) fileSystemSize(requested uint64) (uint64, error) {
	if requested < 2*lun.Area {
		return 0, &fault.Failure{Code: fault.CodeVolumeFull, Message: "the container's directory does not fit: use a larger --size"}
	}
	size := requested &^ (lun.Area - 1)
	if !j.Volume.Spec.Thin { // so that the size of the LUN can be given
		size -= lun.Area
	}
	return size, nil
}

func (j lunJob) create(ctx context.Context) error {
	order, fs := *j.Create, j.Volume.Spec.FS
	if _, err := os.Stat(order.From); err != nil && order.Debian == nil {
		return &fault.Failure{Code: fault.CodeContainerConfig, Message: "read the container's directory: " + err.Error()}
	}
	size, err := j.fileSystemSize(order.Size)
	if err != nil {
		return err
	}
	return j.fill(ctx, size, func(device string) error {
		const isNew = true
		if err := prepareFileSystem(ctx, device, fs, isNew, j.step); err != nil {
			return err
		}
		container := &newContainer{order: order, step: j.step}
		if err := mounted(ctx, device, j.mountDir(), fs, j.step, func(mount string) error { return container.write(ctx, mount) }); err != nil {
			return err
		}
		return container.finish(ctx)
	})
}

func (j lunJob) mountDir() string { return filepath.Join(j.Volume.RunDir, release.JobDirPrefix+"lun") }

// deviceImage implements backup.Image on a device that has its final size, and was zeroed.
type deviceImage struct {
	*os.File
	size uint64
}

// WriteAt refuses a file system that the device can't hold as soon as its superblock arrives.
func (d *deviceImage) WriteAt(data []byte, off int64) (int, error) {
	n, err := d.File.WriteAt(data, off)
	if err == nil && off < blockfs.SuperblockEnd {
		err = blockfs.CheckSectorSize(d.File)
	}
	return n, err
}

func (d *deviceImage) Resize(size uint64) (err error) {
	if size < d.size {
		err = d.Zero(int64(size), int64(d.size-size))
	}
	d.size = size
	return err
}

func (d *deviceImage) Zero(off, length int64) error {
	const block = 4096
	if off%block == 0 && length%block == 0 {
		span := [2]int64{off, length}
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, d.Fd(), unix.BLKZEROOUT, uintptr(unsafe.Pointer(&span))); errno != 0 {
			return fmt.Errorf("write zeros to the LUN: %w", errno)
		}
		return nil
	}
	zeros := make([]byte, min(length, lun.Area))
	for length > 0 {
		n, err := d.File.WriteAt(zeros[:min(length, lun.Area)], off)
		if err != nil {
			return err
		}
		off += int64(n)
		length -= int64(n)
	}
	return nil
}

func zeroDevice(device string, length uint64) error {
	f, err := os.OpenFile(device, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join((&deviceImage{File: f}).Zero(0, int64(length)), f.Close())
}

func (j lunJob) restore(ctx context.Context) error {
	dir, chain, err := findBackups(ctx, j.Volume.Ceph, *j.Restore)
	if err != nil {
		return err
	}
	size := sizeOf(chain)
	return j.fill(ctx, size, func(device string) error {
		j.step("restore %s from the backup of %s", terminal.Size(size), chain[len(chain)-1].Time.Format(time.RFC3339))
		if !j.Volume.Spec.Thin { // a backup leaves zeros out
			if err := withWriteReports(device, j.step, func() error { return zeroDevice(device, size) }); err != nil {
				return err
			}
		}
		return restoreInto(ctx, device, dir, chain, j.step)
	})
}

// claim removes foreign keys, and takes ownership of a copied LUN or of another service's LUN.
func (j lunJob) claim(ctx context.Context) error {
	if _, err := j.unit.ContentOfAnyOwner(ctx); err != nil {
		return err
	}
	if err := j.awaitGo(); err != nil {
		return err
	}
	if err := j.borrow(ctx); err != nil {
		return err
	}
	j.step("no other machine can write to LUN %s", j.Volume.Spec.Name())
	h, err := j.unit.Header()
	if h == nil {
		return err
	}
	return j.unit.SetHeader(j.unit.Own(*h))
}

// sizes returns the old and the new size of a volume that is to grow.
func (j lunJob) sizes(was uint64) (*volume.Grown, error) {
	grown := &volume.Grown{Was: was, Size: j.Grow.Size &^ (lun.Area - 1)}
	if j.Grow.More {
		grown.Size += was
	}
	if grown.Size < was {
		return nil, &fault.Failure{Code: fault.CodeImageLarger, Message: fmt.Sprintf("the volume is already %d MiB, and can't shrink", was>>20)}
	}
	return grown, nil
}

// grow gives the volume more of its LUN. Each step can be repeated.
func (j lunJob) grow(ctx context.Context) (*volume.Grown, error) {
	order := *j.Grow
	h, err := j.unit.Volume(ctx)
	if err != nil {
		return nil, err
	}
	if h.Group != "" {
		return j.growThin(ctx, h)
	}
	grown, err := j.sizes(h.Size)
	if err != nil {
		return nil, err
	}
	if err := j.unit.Fits(grown.Size); err != nil {
		return nil, err
	}
	if order.Run == "" {
		if err := j.borrow(ctx); err != nil {
			return nil, err
		}
	}
	// The header is read again for its current epoch. Writing it fails if a later epoch has come since.
	h, err = j.unit.Volume(ctx)
	if err != nil {
		return nil, err
	}
	h.Size = max(h.Size, grown.Size)
	j.step("grow the volume from %d to %d MiB", grown.Was>>20, grown.Size>>20)
	if err := j.setSize(ctx, h); err != nil {
		return nil, err
	}
	if order.Run == "" {
		return grown, nil
	}
	return grown, j.growHere(ctx, grown, func(top string) (string, error) { return j.unit.Attach(ctx, lun.DeviceName(top), grown.Size) })
}

// setSize writes a header with a larger size. This node's devices grow first: if they can't, the volume keeps a
// size with which it can start.
func (j lunJob) setSize(ctx context.Context, h lun.Header) error {
	if _, err := j.unit.Base(ctx, h); err != nil {
		return err
	}
	return j.unit.SetHeader(h)
}

// growHere grows what is over the device that below returns.
func (j lunJob) growHere(ctx context.Context, grown *volume.Grown, below func(top string) (string, error)) error {
	here, err := release.Load(j.Grow.Run, j.Grow.Service)
	if err != nil {
		return err
	}
	if facts, err := release.ReadFacts(j.Grow.Run, here); err != nil || !facts.Mounted {
		return err // the next start grows it
	}
	over := dmcache.Cache{Service: here.Service, Epoch: here.Epoch, Name: release.DeviceMapperName(here.Service, here.Epoch)}
	device, err := below(over.Name)
	if err == nil {
		_, err = over.Grow(ctx, device, guardDevice)
	}
	if err == nil {
		j.step("grow the file system")
		_, err = blockfs.Grow(ctx, here.Storage.Device, here.Storage.Mount, j.Volume.Spec.FS)
	}
	grown.FileSystem = err == nil
	return err
}
