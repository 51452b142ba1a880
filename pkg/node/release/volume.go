package release

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// volumeReadTimeout is longer than a read on a slow cluster, and shorter than the timeout of a
	// cluster manager's monitor.
	volumeReadTimeout = 10 * time.Second
	// deviceReadTimeout is part of the timeout for unmapping.
	deviceReadTimeout = 2 * time.Second
)

// CheckVolume returns what is wrong with the record's volume, or "". certain is false if the storage only hangs,
// since it may recover. It checks the file system for errors, and reads one block past all caches. A storage
// client that was cut off can't do that.
func CheckVolume(ctx context.Context, r Record) (problem string, certain bool) {
	return system().checkVolume(ctx, r)
}

// VolumeFailure returns what is wrong with the volume if that is certain. A caller may stop the
// service for it.
func VolumeFailure(ctx context.Context, r Record) string {
	problem, certain := CheckVolume(ctx, r)
	if !certain {
		return ""
	}
	return problem
}

// FileSystemError returns the error that the volume's file system has recorded after a failed
// write, or "". It is cheap, because it does not read the volume.
func FileSystemError(r Record) string {
	problem, _ := system().fileSystemError(r)
	return problem
}

func (h *host) fileSystemError(r Record) (string, error) {
	mounts, err := h.mounts.List()
	if err != nil {
		return "", err
	}
	for _, m := range mounts {
		if m.Path != r.Storage.Mount {
			continue
		}
		if problem := h.mounts.FileSystemError(m); problem != "" {
			return problem, nil
		}
	}
	return "", nil
}

func (h *host) checkVolume(ctx context.Context, r Record) (problem string, certain bool) {
	problem, err := h.fileSystemError(r)
	if err != nil {
		return fmt.Sprintf("the mounts can't be read: %v", err), false
	}
	if problem != "" {
		return problem, true
	}
	if r.Storage.Device == "" {
		return "the device of the volume is unknown", false
	}
	ctx, cancel := context.WithTimeout(ctx, volumeReadTimeout)
	defer cancel()
	err = h.devices.Read(ctx, r.Storage.Device)
	var errno unix.Errno
	switch {
	case err == nil:
		return "", false
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Sprintf("%s has not responded to a read for %s: its storage hangs", r.Storage.Device, volumeReadTimeout), false
	}
	return fmt.Sprintf("%s can't be read: %v: its storage client may have been cut off", r.Storage.Device, err), errors.As(err, &errno)
}

// checkDeviceReads marks the volume dirty if a write-back has failed, or if its device refuses reads. After
// a failed write, a kernel mapping refuses all requests (I8). The file system may hide that: before Linux 5.17, a
// sync of an XFS that has shut down succeeds, and on all kernels its unmount does. A mapper in user space reports
// errors when it exits.
func (t *teardown) checkDeviceReads(ctx context.Context) {
	// I8: the kernel reported the error to the write-back, and does not repeat it.
	if reason, err := lostWrite(t.runDir, t.record.Service, t.record.Epoch); (err != nil || reason != "") && !t.dirty {
		t.fail(cmp.Or(reason, fmt.Sprint(err)))
		t.markDirty()
	}
	device := t.record.Storage.Device
	if !t.record.Storage.Kind.ByKernel() || t.dirty {
		return
	}
	if existing, err := t.devices.Find(ctx, t.deviceQuery()); err != nil || !slices.Contains(existing, device) {
		return // unmap reports it
	}
	ctx, cancel := context.WithTimeout(ctx, deviceReadTimeout)
	defer cancel()
	if err := t.devices.Read(ctx, device); err != nil {
		t.fail("unmap: " + device + " refuses reads, so a write may be lost: " + err.Error())
		t.markDirty()
	}
}

// childRead reads one block without the page cache.
func childRead(args []string) error {
	if len(args) != 1 {
		return unix.EINVAL
	}
	fd, err := unix.Open(args[0], unix.O_RDONLY|unix.O_DIRECT|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	const block = 4096
	buf := make([]byte, 2*block) // O_DIRECT needs an aligned buffer
	skip := block - int(uintptr(unsafe.Pointer(&buf[0]))%block)
	n, err := unix.Pread(fd, buf[skip:skip+block], 0)
	if err == nil && n != block {
		return unix.EIO
	}
	return err
}
