//go:build cgo

// Package jobs is the part of the volume's jobs that calls Ceph and LXC. It runs in helper processes of
// keeponed, because such a call may hang. Package volume defines the requests, and starts the processes.
package jobs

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
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/debian"
	"github.com/keepone-ha/keepone/pkg/driver/lxc"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/rbd"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/volume/confinement"
	"github.com/keepone-ha/keepone/pkg/volume/progress"
	"github.com/keepone-ha/keepone/pkg/volume/source"
)

// Helpers maps NAME in `keeponed helper NAME` to the helper process.
var Helpers = map[string]helper.Helper{
	"volume":           {Run: helper.WithoutArguments(runVolume)},
	"backup":           {Run: helper.WithoutArguments(runBackup)},
	"backup-list":      {Run: helper.WithoutArguments(runBackupList)},
	"rehearse":         {Run: helper.WithoutArguments(runRehearse)},
	"rehearse-start":   {Run: helper.WithoutArguments(runRehearseStart), Inherited: true},
	"resume":           {Run: runResume},
	confinement.Helper: {Run: helper.WithoutArguments(runAppArmor)},
}

const (
	// undoTimeout is the timeout for the clean-up after a volume job.
	undoTimeout = 30 * time.Second
	// shutdownTimeout is the timeout for the clean-up, the exit of a killed program, and the image's removal. The
	// job's StallLimit caps it.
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
		if err := helper.ReadOrder(in, &volume.JobGo{}); err != nil {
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
	if err := helper.ReadOrder(in, &job); err != nil {
		return err
	}
	if job.Limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, job.Limit)
		defer cancel()
	}
	if job.StallLimit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = progress.WithWatchdog(ctx, job.StallLimit)
		defer cancel()
	}
	var printing sync.Mutex
	out := json.NewEncoder(stdout)
	report := func(p volume.JobProgress) {
		progress.Advance(ctx) // a job prints a line only when it has advanced
		printing.Lock()
		defer printing.Unlock()
		_ = out.Encode(p) // the job continues without its caller
	}
	last, err := backendFor(job.Volume.Spec).runJob(ctx, job, in, report)
	if err != nil && errors.Is(context.Cause(ctx), progress.ErrStalled) {
		err = &fault.Failure{Code: fault.CodeCephAway, Message: fmt.Sprintf(
			"the job has made no progress for %s. Check the storage and the source of the data, and repeat the command. Details: %v",
			phrase.DurationSetting(job.StallLimit), err)}
	}
	last.Done = err == nil
	if err != nil {
		last.Failure = fault.AsFailure(err)
	}
	printing.Lock() // a job that hangs may still print
	defer printing.Unlock()
	return out.Encode(last)
}

// watchTimeout is a little longer than Ceph lists a dead client as a watcher of the image.
const watchTimeout = 35 * time.Second

// createVolume leaves a complete volume or, after a failure, no image. After a power cut the image
// is marked as incomplete, and no node starts it.
func createVolume(ctx context.Context, v storage.Volume, order volume.CreateJob, step func(string, ...any)) error {
	if _, err := os.Stat(order.From); err != nil && order.Debian == nil {
		return &fault.Failure{Code: fault.CodeContainerConfig, Message: "read the container's directory: " + err.Error()}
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
		err = errors.Join(err, removeImage(ctx, control, v.Spec))
	}
	return err
}

// makeImage creates the image with size 0. It first removes one that an interrupted job left.
func makeImage(ctx context.Context, control *rbd.Conn, spec core.VolumeSpec, step func(string, ...any)) error {
	taken := control.Create(spec)
	if !fault.HasCode(taken, fault.CodeImageExists) {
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
			return errors.Join(removeImage(ctx, control, spec), control.Create(spec))
		case time.Now().After(end):
			return &fault.Failure{Code: fault.CodeImageUnfinished, Message: fmt.Sprintf(
				"image %s is being created by another job since %s, at %s: wait for that job", spec.Name(), seen.Making, strings.Join(seen.Watchers, ", "))}
		case !waited:
			step("another job started to create it at %s: checking for up to %s whether that job still runs", seen.Making, watchTimeout)
			waited = true
		}
		if clock.Pause(ctx, time.Second) != nil {
			return fmt.Errorf("wait for another job: %w", ctx.Err())
		}
	}
}

// removeImage removes an incomplete image. librbd reports no progress for that, but each of its requests has a timeout.
func removeImage(ctx context.Context, control *rbd.Conn, spec core.VolumeSpec) error {
	return progress.Unwatched(ctx, func() error { return control.Remove(spec) })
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
func fillImage(ctx context.Context, v storage.Volume, order volume.CreateJob, step func(string, ...any)) error {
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
	container := &newContainer{order: order, step: step}
	if err == nil {
		err = useVolume(ctx, v, holder, true, step, func(mount string) error { return container.write(ctx, mount) })
	}
	if err == nil {
		err = container.finish(ctx)
	}
	if err == nil {
		err = holder.Finish() // flushes and releases it
	}
	return errors.Join(err, holder.Close())
}

// newContainer is the content of a new volume.
type newContainer struct {
	order    volume.CreateJob
	step     func(string, ...any)
	original source.Original
}

// write puts the container into the new file system.
func (c *newContainer) write(ctx context.Context, mount string) error {
	report := func(t progress.Traffic) {
		c.step("the volume contains %s, and %s are written, %s", terminal.Size(t.Used), terminal.Size(t.Written), t.WriteRate)
	}
	return progress.Follow(mount, report, func() (err error) {
		if c.order.Debian != nil {
			return installDebian(ctx, *c.order.Debian, mount, c.step)
		}
		c.step("unpack %s", c.order.From)
		if err := source.Unpack(ctx, c.order.From, mount); err != nil {
			return err
		}
		c.original, err = source.FindOriginal(mount, source.LXCPath)
		return err
	})
}

// finish is the last step before the unmounted volume is marked as complete.
func (c *newContainer) finish(ctx context.Context) error {
	if err := ctx.Err(); err != nil { // I8: the data may not have been written back
		return err
	}
	return c.original.Disable(ctx, c.step) // I1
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

// claimVolume cuts off every other client that owns or watches the image. The operator has
// confirmed that this is right.
func claimVolume(ctx context.Context, v storage.Volume, order volume.ClaimJob, awaitGo func() error, step func(string, ...any)) error {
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
	cutOff := storage.CutOff{Volume: v.Spec, Epoch: order.Epoch, Addresses: strangers}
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
