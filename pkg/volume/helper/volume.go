//go:build cgo

// Package helper is the part of the volume's jobs that calls Ceph and LXC. It runs in helper processes of
// keeponed, because such a call may hang. Package volume defines the requests, and starts the processes.
package helper

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive"
	"github.com/keepone-ha/keepone/pkg/drive/blockfs"
	"github.com/keepone-ha/keepone/pkg/drive/debian"
	"github.com/keepone-ha/keepone/pkg/drive/lxc"
	"github.com/keepone-ha/keepone/pkg/drive/rbd"
	"github.com/keepone-ha/keepone/pkg/drive/rbd/imagefs"
	"github.com/keepone-ha/keepone/pkg/node/activate"
	"github.com/keepone-ha/keepone/pkg/node/activate/takeover"
	"github.com/keepone-ha/keepone/pkg/node/worker"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/volume/internal/confinement"
)

// Helpers maps NAME in `keeponed helper NAME` to the helper process.
var Helpers = map[string]worker.Helper{
	"volume":           {Run: worker.WithoutArguments(runVolume)},
	"backup":           {Run: worker.WithoutArguments(runBackup)},
	"backup-list":      {Run: worker.WithoutArguments(runBackupList)},
	"rehearse":         {Run: worker.WithoutArguments(runRehearse)},
	"rehearse-start":   {Run: worker.WithoutArguments(runRehearseStart), Inherited: true},
	"resume":           {Run: runResume},
	confinement.Helper: {Run: worker.WithoutArguments(runAppArmor)},
}

const (
	// undoTimeout is the timeout for the clean-up after a volume job.
	undoTimeout = 30 * time.Second
	// shutdownTimeout is the timeout for the clean-up, the exit of a killed program, and the image's removal. The
	// job's own timeout caps it.
	shutdownTimeout = undoTimeout + 15*time.Second
)

// jobReporter prints the lines of a volume job.
type jobReporter func(volume.JobProgress)

func (report jobReporter) step(format string, args ...any) {
	report(volume.JobProgress{Step: fmt.Sprintf(format, args...)})
}

// awaitGo returns a function that tells keeponed that the job has passed its checks, and waits until it may change the volume.
func (report jobReporter) awaitGo(in *bufio.Reader) func() error {
	return func() error {
		report(volume.JobProgress{Checked: true})
		if err := worker.ReadOrder(in, &volume.JobGo{}); err != nil {
			return errors.New("keeponed did not record the change of the volume: repeat the command")
		}
		return nil
	}
}

// runVolume executes one volume.Job and prints a volume.JobProgress line for each step.
func runVolume(ctx context.Context, stdin io.Reader, stdout io.Writer) error {
	signal.Ignore(unix.SIGHUP, unix.SIGPIPE) // the daemon may end before the job
	var job volume.Job
	in := bufio.NewReader(stdin)
	if err := worker.ReadOrder(in, &job); err != nil {
		return err
	}
	if job.Limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, job.Limit)
		defer cancel()
	}
	out := json.NewEncoder(stdout)
	report := func(p volume.JobProgress) { _ = out.Encode(p) } // the job continues without its caller
	last, err := backendFor(job.Volume.Spec).runJob(ctx, job, in, report)
	last.Done = err == nil
	if err != nil {
		last.Failure = worker.AsFailure(err)
	}
	return out.Encode(last)
}

// watchTimeout is a little longer than Ceph lists a dead client as a watcher of the image.
const watchTimeout = 35 * time.Second

// runWithin runs a job in a directory of its own, and returns soon after ctx is done: Ceph's library waits
// indefinitely for a full pool or a missing OSD. The image is incomplete then, and the next job removes or
// continues it. end is how long the job may take to return after ctx is done.
func runWithin(ctx context.Context, v worker.Volume, end time.Duration, job func(context.Context, worker.Volume) error) error {
	if err := os.MkdirAll(v.RunDir, 0o700); err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	dir, err := os.MkdirTemp(v.RunDir, "create-")
	if err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	v.RunDir = dir
	ended := make(chan error, 1)
	go func() { // returns with this process at the latest
		err := job(ctx, v)
		removeEmpty(dir, "mnt", "fuse")
		ended <- err
	}()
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
	forceUnmount(dir)
	return &worker.Failure{Code: worker.CodeCephAway, Message: fmt.Sprintf(
		"Ceph did not accept the writes to image %s: check ceph status, and whether its pool is full or at its quota: ceph df. The image is incomplete; "+
			"repeat the same command afterwards", v.Spec.Name())}
}

// forceUnmount releases what a hanging job has mounted. This process serves the image's file and waits for
// it, so it can't end before the FUSE connection is aborted.
func forceUnmount(dir string) {
	const detach = unix.MNT_DETACH | unix.UMOUNT_NOFOLLOW
	_ = unix.Unmount(filepath.Join(dir, "fuse"), detach|unix.MNT_FORCE)
	_ = unix.Unmount(filepath.Join(dir, "mnt"), detach)
	_ = unix.Unmount(dir, detach) // it is bind-mounted on itself
	removeEmpty(dir, "mnt", "fuse")
}

// createVolume leaves a complete volume or, after a failure, no image. After a power cut the image
// is marked as incomplete, and no node starts it.
func createVolume(ctx context.Context, v worker.Volume, order volume.CreateJob, step func(string, ...any)) error {
	if _, err := os.Stat(order.From); err != nil && order.Debian == nil {
		return &worker.Failure{Code: worker.CodeContainerConfig, Message: "read the container's directory: " + err.Error()}
	}
	control, err := rbd.Control(v.Ceph)
	if err != nil {
		return err
	}
	defer control.Close()
	step("create image %s of %d MiB", v.Spec.Name(), order.Size>>20)
	if err := makeImage(ctx, control, v.Spec, step); err != nil {
		return err
	}
	if err = checkUse(ctx, control, v.Spec); err == nil {
		err = fillImage(ctx, v, order, step)
	}
	if err != nil {
		err = errors.Join(err, control.Remove(v.Spec))
	}
	return err
}

// makeImage creates the image with size 0. It first removes one that an interrupted job left.
func makeImage(ctx context.Context, control *rbd.Conn, spec core.VolumeSpec, step func(string, ...any)) error {
	taken := control.Create(spec)
	if !worker.HasCode(taken, worker.CodeImageExists) {
		return taken
	}
	waited := false
	for end := time.Now().Add(watchTimeout); ; {
		seen, err := control.Inspect(spec)
		if err != nil {
			return err
		}
		switch {
		case seen.Making == "" && seen.Size > 0, seen.Epoch > 0: // complete, or a service has used it
			return taken
		case len(seen.Watchers) == 0: // with size 0 it was not even marked as incomplete
			step("remove what is left of a job that began at %s", cmp.Or(seen.Making, "an unknown time"))
			return errors.Join(control.Remove(spec), control.Create(spec))
		case time.Now().After(end):
			return &worker.Failure{Code: worker.CodeImageUnfinished, Message: fmt.Sprintf(
				"image %s is being created by another job since %s, at %s: wait for that job", spec.Name(), seen.Making, strings.Join(seen.Watchers, ", "))}
		case !waited:
			step("another job started to create it at %s: checking for up to %s whether that job still runs", seen.Making, watchTimeout)
			waited = true
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for another job: %w", ctx.Err())
		case <-time.After(time.Second):
		}
	}
}

// checkUse refuses to fill an image that can't be written, for example because Ceph's configuration
// puts its data into another pool.
func checkUse(ctx context.Context, control *rbd.Conn, spec core.VolumeSpec) error {
	img, err := control.Open(spec)
	if err != nil {
		return err
	}
	return errors.Join(img.CheckUse(ctx), img.Close())
}

// fillImage locks the image, sets its size, fills it, and marks it as complete in the last step.
func fillImage(ctx context.Context, v worker.Volume, order volume.CreateJob, step func(string, ...any)) error {
	data, err := rbd.Data(v.Ceph)
	if err != nil {
		return err
	}
	holder, err := data.Hold(v.Spec)
	if err != nil {
		return err
	}
	err = takeover.Acquire(ctx, holder, 0, func(context.Context) error { return nil })
	if err == nil {
		err = holder.Begin(order.Size)
	}
	if err == nil {
		err = useVolume(ctx, v, holder, true, step, func(mount string) error {
			if order.Debian != nil {
				return installDebian(ctx, *order.Debian, mount, step)
			}
			step("unpack %s", order.From)
			return unpack(ctx, order.From, mount)
		})
	}
	if err == nil {
		err = holder.Finish() // flushes and releases it
	}
	return errors.Join(err, holder.Close())
}

// useVolume maps the image, creates its file system if it is new, mounts it and calls use. Afterwards
// nothing of that is left on the node, and all data is in Ceph.
func useVolume(ctx context.Context, v worker.Volume, holder *rbd.Holder, isNew bool, step func(string, ...any), use func(mount string) error) (err error) {
	var undo []func(context.Context) error
	defer func() {
		ctx, cancel := context.WithTimeout(context.Background(), undoTimeout)
		defer cancel()
		for i := len(undo) - 1; i >= 0; i-- {
			err = errors.Join(err, undo[i](ctx))
		}
	}()
	dir := v.RunDir
	// Must come before anything is mounted in it: a later bind mount would cover the image's file,
	// which could not be unmounted then.
	private, err := blockfs.MakePrivate(dir)
	if private {
		undo = append(undo, func(ctx context.Context) error { return blockfs.Unmount(ctx, dir) })
	}
	if err != nil {
		return err
	}
	server, err := imagefs.Serve(filepath.Join(dir, "fuse"), holder)
	if err != nil {
		return err
	}
	undo = append(undo, func(ctx context.Context) error { return closeServer(ctx, server) })
	loop, err := blockfs.Attach(ctx, server.Path())
	if err != nil {
		return err
	}
	undo = append(undo, func(ctx context.Context) error {
		return errors.Join(loop.Release(), blockfs.Cleared(ctx, loop.Device, server.Path()))
	})
	if isNew {
		step("create file system %s", v.Spec.FS)
		err = blockfs.Format(ctx, loop.Device, v.Spec.FS)
	} else {
		err = blockfs.Check(ctx, loop.Device, v.Spec.FS)
	}
	if err != nil {
		return err
	}
	mount := filepath.Join(dir, "mnt")
	undo = append(undo, func(ctx context.Context) error { return activate.KernelDisk{}.Unmount(ctx, mount) })
	if err := blockfs.MountForUnpacking(ctx, loop.Device, mount, v.Spec.FS); err != nil {
		return err
	}
	return use(mount)
}

// installDebian makes a new container in the volume.
func installDebian(ctx context.Context, order volume.NewDebian, mount string, step func(string, ...any)) error {
	step("install Debian %s with systemd: some minutes", order.Release)
	resolvConf, err := debian.NodeResolvConf()
	if err != nil {
		return err
	}
	if err := debian.Make(ctx, mount, debian.Container{Release: order.Release, HostName: order.HostName, ResolvConf: resolvConf}); err != nil {
		return err
	}
	return lxc.FitConfig(mount)
}

// closeServer closes the image's file when all its data is in Ceph.
func closeServer(ctx context.Context, server *imagefs.Server) error {
	err := errors.Join(server.Unmount(ctx), server.Flush())
	if server.Errors() > 0 {
		err = errors.Join(err, fmt.Errorf("%d operations on the image failed", server.Errors()))
	}
	return err
}

// removeEmpty removes dir and the named entries in it if they are empty. It never removes a tree,
// which may be a mount. A remaining directory does no harm.
func removeEmpty(dir string, names ...string) {
	for _, name := range names {
		_ = os.Remove(filepath.Join(dir, name))
	}
	_ = os.Remove(dir)
}

// unpack copies the container's directory with owners, modes, links and extended attributes.
func unpack(ctx context.Context, from, to string) error {
	info, err := os.Stat(from)
	if err != nil {
		return fmt.Errorf("read %s: %w", from, err)
	}
	argv := []string{
		"tar", "--extract", "--file", from, "--directory", to,
		"--numeric-owner", "--same-owner", "--preserve-permissions", "--xattrs", "--xattrs-include=*", "--acls",
	}
	if info.IsDir() {
		argv = []string{"cp", "--archive", from + "/.", to}
	}
	if _, err := drive.Run(ctx, argv...); err != nil {
		var ran *drive.Error
		if errors.As(err, &ran) && strings.Contains(ran.Output, "No space left on device") {
			return &worker.Failure{Code: worker.CodeVolumeFull, Message: "the container's directory does not fit: use a larger --size"}
		}
		return fmt.Errorf("unpack %s: %w", from, err)
	}
	for _, name := range []string{"config", "rootfs"} {
		if _, err := os.Stat(filepath.Join(to, name)); err != nil {
			return &worker.Failure{Code: worker.CodeContainerConfig, Message: fmt.Sprintf(
				"%s has no %s at its top level: it must contain the container's config and rootfs", from, name)}
		}
	}
	return nil
}

// claimVolume cuts off every other client that owns or watches the image. The operator has
// confirmed that this is right.
func claimVolume(ctx context.Context, v worker.Volume, order volume.ClaimJob, awaitGo func() error, step func(string, ...any)) error {
	control, err := rbd.Control(v.Ceph)
	if err != nil {
		return err
	}
	defer control.Close()
	img, err := control.Open(v.Spec)
	if err != nil {
		return err
	}
	defer func() { _ = img.Close() }()
	strangers, err := img.Strangers(ctx)
	if err != nil {
		return err
	}
	if err := awaitGo(); err != nil {
		return err
	}
	if len(strangers) == 0 {
		step("no other client uses image %s", v.Spec.Name())
	}
	cutOff := worker.CutOff{Volume: v.Spec, Epoch: order.Epoch, Addresses: strangers}
	did, err := takeover.CutOff(ctx, img, cutOff)
	if err != nil {
		return err
	}
	for _, address := range did.Blocklisted {
		step("cut off %s", address)
	}
	if len(did.Watchers) == 0 {
		return nil
	}
	step("wait until Ceph counts %v as gone: %s at most", did.Watchers, watchTimeout)
	ctx, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	return takeover.Clear(ctx, img, cutOff)
}
