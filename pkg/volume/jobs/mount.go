//go:build cgo

package jobs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/blockfs"
	"github.com/keepone-ha/keepone/pkg/storage/imagefs"
	"github.com/keepone-ha/keepone/pkg/storage/rbd"
	"github.com/keepone-ha/keepone/pkg/volume/progress"
)

// discardAfter is how long a job that has failed or was canceled writes back. Nobody needs the rest of its data.
const discardAfter = 10 * time.Second

// jobReadAhead makes a copy of large files use the largest requests, and several at a time.
const jobReadAhead = 4 << 20

// lockJob waits for an earlier job that still unmounts the volume, and removes the mounts of one that was killed.
func lockJob(ctx context.Context, v storage.Volume) (unlock func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, undoTimeout)
	defer cancel()
	unlock, err = release.LockJob(ctx, v.RunDir)
	if errors.Is(err, release.ErrJobRuns) {
		return nil, &fault.Failure{Code: fault.CodeBusy, Message: fmt.Sprintf(
			"another job is using %s on this node: repeat the command when it has finished", v.Spec.Name())}
	}
	return unlock, err
}

// runWithin runs a job in a directory of its own, and returns soon after ctx is done: Ceph's library waits
// indefinitely for a full pool or a missing OSD. A new image is incomplete then, and the next job removes or
// continues it. end is how long the job may take to return after ctx is done.
func runWithin(ctx context.Context, v storage.Volume, end time.Duration, job func(context.Context, storage.Volume) error) error {
	unlock, err := lockJob(ctx, v)
	if err != nil {
		return err
	}
	defer unlock()
	dir, err := os.MkdirTemp(v.RunDir, release.JobDirPrefix)
	if err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	defer forceUnmount(dir)
	v.RunDir = dir
	ended := make(chan error, 1)
	go func() { ended <- job(ctx, v) }() // returns with this process at the latest
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	}
	select {
	case err := <-ended:
		return err
	case <-time.After(end):
	}
	return &fault.Failure{Code: fault.CodeCephAway, Message: fmt.Sprintf(
		"a request for image %s hangs: check `ceph status`, and whether its pool is full or at its quota with `ceph df`", v.Spec.Name())}
}

// forceUnmount releases what a job could not unmount. This process serves the image's file, and may wait for
// it, so it can't exit before the FUSE connection is aborted.
func forceUnmount(dir string) {
	const detach = unix.MNT_DETACH | unix.UMOUNT_NOFOLLOW
	_ = unix.Unmount(filepath.Join(dir, "fuse"), detach|unix.MNT_FORCE)
	_ = unix.Unmount(filepath.Join(dir, "mnt"), detach)
	_ = unix.Unmount(dir, detach) // it is bind-mounted on itself
	removeEmpty(dir, "mnt", "fuse")
}

// removeEmpty removes dir and the named entries in it if they are empty. It never removes a tree,
// which may be a mount. A remaining directory does no harm.
func removeEmpty(dir string, names ...string) {
	for _, name := range names {
		_ = os.Remove(filepath.Join(dir, name))
	}
	_ = os.Remove(dir)
}

// useVolume maps the image, creates its file system if it is new, mounts it and calls use. After a success nothing of that
// is left on the node, and all data is in Ceph, unless ctx was done first. The caller may close the holder in any case.
func useVolume(ctx context.Context, v storage.Volume, holder *rbd.Holder, isNew bool, step func(string, ...any), use func(mount string) error) error {
	m := &mappedImage{gate: imagefs.NewGate(holder)}
	defer m.gate.Drain()
	err := m.attach(ctx, v.RunDir)
	if err == nil {
		err = prepareFileSystem(ctx, m.device, v.Spec.FS, isNew, step)
	}
	mount := filepath.Join(v.RunDir, "mnt")
	if err == nil {
		m.undo = append(m.undo, func(ctx context.Context) error { return release.UnmountJob(ctx, mount) })
		err = blockfs.MountForUnpacking(ctx, m.device, mount, v.Spec.FS)
	}
	if err == nil {
		err = use(mount)
	}
	if err != nil || ctx.Err() != nil {
		return errors.Join(err, m.discard())
	}
	if err := unmountWrittenBack(ctx, m.device, mount, step); err != nil {
		return errors.Join(err, m.discard())
	}
	return errors.Join(m.detach(), m.flush())
}

// mappedImage is the block device of an image that this process serves.
type mappedImage struct {
	gate   *imagefs.Gate
	server *imagefs.Server
	device string
	undo   []func(context.Context) error
}

// attach creates the device. The caller must call detach or discard, also after an error.
func (m *mappedImage) attach(ctx context.Context, dir string) error {
	// Must come before anything is mounted in it: a later bind mount would cover the image's file,
	// which could not be unmounted then.
	private, err := blockfs.MakePrivate(dir)
	if private {
		m.undo = append(m.undo, func(ctx context.Context) error { return blockfs.Unmount(ctx, dir) })
	}
	if err != nil {
		return err
	}
	m.server, err = imagefs.Serve(filepath.Join(dir, "fuse"), m.gate)
	if err != nil {
		return err
	}
	m.undo = append(m.undo, m.server.Unmount)
	loop, err := blockfs.Attach(ctx, m.server.Path())
	if err != nil {
		return err
	}
	m.device = loop.Device
	_ = loop.ReadAhead(jobReadAhead) // it only saves time
	m.undo = append(m.undo, func(ctx context.Context) error {
		return errors.Join(loop.Release(), blockfs.Cleared(ctx, loop.Device, m.server.Path()))
	})
	return nil
}

func (m *mappedImage) detach() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), undoTimeout)
	defer cancel()
	for _, undo := range slices.Backward(m.undo) {
		err = errors.Join(err, undo(ctx))
	}
	return err
}

// discard is detach without waiting for a long write-back. That leaves the file system as after a power cut.
func (m *mappedImage) discard() error {
	defer time.AfterFunc(discardAfter, m.gate.Shut).Stop()
	return m.detach()
}

// flush returns nil if all writes are in Ceph.
func (m *mappedImage) flush() error {
	err := m.server.Flush()
	if m.server.Errors() > 0 {
		err = errors.Join(err, fmt.Errorf("%d operations on the image failed", m.server.Errors()))
	}
	return err
}

// prepareFileSystem creates or checks the file system on a device.
func prepareFileSystem(ctx context.Context, device, fs string, isNew bool, step func(string, ...any)) error {
	if isNew {
		step("create file system %s", fs)
		return withWriteReports(device, step, func() error { return blockfs.Format(ctx, device, fs) })
	}
	report := func(t progress.Traffic) {
		step("check the file system: %s read, %s", terminal.Size(t.Read), t.ReadRate)
	}
	return progress.Follow(device, report, func() error { return blockfs.Check(ctx, device, fs) })
}

// unmountWrittenBack writes back a job's file system, and unmounts it. That takes long on slow storage, because up to a fifth of
// the node's memory may be dirty. An unmount alone would not return the errors of those writes.
func unmountWrittenBack(ctx context.Context, device, mount string, step func(string, ...any)) error {
	report := func(t progress.Traffic) {
		step("flush the volume: %s written, %s", terminal.Size(t.Written), t.WriteRate)
	}
	return progress.Follow(device, report, func() error {
		if err := release.SyncJobMount(ctx, mount); err != nil {
			return err
		}
		return release.UnmountJob(ctx, mount)
	})
}

// withWriteReports calls work, and reports what it writes to a device.
func withWriteReports(device string, step func(string, ...any), work func() error) error {
	return progress.Follow(device, func(t progress.Traffic) { step("%s written, %s", terminal.Size(t.Written), t.WriteRate) }, work)
}

// mounted calls use while the device is mounted below dir. After a success all data is on the device, unless ctx was done first.
func mounted(ctx context.Context, device, dir, fs string, step func(string, ...any), use func(mount string) error) error {
	defer removeEmpty(dir, "mnt")
	mount := filepath.Join(dir, "mnt")
	err := blockfs.MountForUnpacking(ctx, device, mount, fs)
	if err == nil {
		err = use(mount)
		if ctx.Err() == nil { // also after an error, because the writes to a LUN can't be discarded
			err = errors.Join(err, unmountWrittenBack(ctx, device, mount, step))
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()
	return errors.Join(err, release.UnmountJob(ctx, mount), blockfs.Unmount(ctx, dir)) // the mount has made dir one too
}
