//go:build cgo

package jobs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/blockfs"
	"github.com/keepone-ha/keepone/pkg/storage/dmcache"
	"github.com/keepone-ha/keepone/pkg/storage/imagefs"
	"github.com/keepone-ha/keepone/pkg/storage/krbd"
	"github.com/keepone-ha/keepone/pkg/storage/rbd"
	"github.com/keepone-ha/keepone/pkg/volume"
)

const (
	// mappingTimeout is how long a mapping may take to report its image's new size, after the image's clients were
	// notified.
	mappingTimeout = 20 * time.Second
	// resumeTimeout is the timeout for the attempts to resume a device whose process has died.
	resumeTimeout = time.Minute
)

// growVolume grows the image, then each layer over it that this node uses. Each step finds out by itself whether
// it is done, so that a repeated request completes one that was interrupted.
func growVolume(ctx context.Context, v storage.Volume, order volume.GrowJob, step func(string, ...any)) (*volume.Grown, error) {
	grown, err := growImage(ctx, v, order, step)
	if err != nil || order.Run == "" {
		return grown, err
	}
	here, err := release.Load(order.Run, order.Service)
	if errors.Is(err, fs.ErrNotExist) {
		return grown, nil // it is being started, and gets the new size
	}
	if err != nil {
		return grown, err
	}
	facts, err := release.ReadFacts(order.Run, here)
	if err != nil || here.Storage.Device == "" || facts.Gone() {
		return grown, err
	}
	grown.NoCache, err = growDevice(ctx, order.Run, here, v.Spec.Cache, grown.Size, step)
	if err != nil || !facts.Mounted {
		return grown, err
	}
	step("grow the file system")
	_, err = blockfs.Grow(ctx, here.Storage.Device, here.Storage.Mount, v.Spec.FS)
	grown.FileSystem = err == nil
	return grown, err
}

func growImage(ctx context.Context, v storage.Volume, order volume.GrowJob, step func(string, ...any)) (*volume.Grown, error) {
	control, err := rbd.Control(v.Ceph)
	if err != nil {
		return nil, err
	}
	defer control.Close()
	img, err := control.Open(v.Spec)
	if err != nil {
		return nil, err
	}
	defer func() { _ = img.Close() }()
	seen, err := img.Look()
	if err != nil {
		return nil, err
	}
	if seen.Making != "" || seen.Size == 0 {
		return nil, &fault.Failure{Code: fault.CodeImageUnfinished, Message: fmt.Sprintf(
			"image %s is not complete: `keepone volume create` creates it with its final size", v.Spec.Name())}
	}
	grown := &volume.Grown{Was: seen.Size, Size: order.Size}
	if order.More {
		grown.Size += seen.Size
	}
	if grown.Size > seen.Size {
		if err := img.HasRoom(grown.Size - seen.Size); err != nil {
			return nil, err
		}
		step("grow image %s from %d to %d MiB", v.Spec.Name(), seen.Size>>20, grown.Size>>20)
	}
	if _, err := img.Grow(ctx, grown.Size); err != nil {
		return nil, err
	}
	return grown, nil
}

// growDevice grows the block device with the file system. noCache is the reason why the volume lost its cache.
func growDevice(
	ctx context.Context, run string, here release.Record, cache core.CacheSpec, size uint64, step func(string, ...any),
) (noCache string, err error) {
	limited, cancel := context.WithTimeout(ctx, mappingTimeout)
	defer cancel()
	device := here.Storage.Device
	if here.Storage.Kind == release.KindLoop {
		return "", blockfs.GrowLoop(limited, device, filepath.Join(here.Storage.FuseDir, imagefs.Name), size)
	}
	below := func(kind string) []string {
		found, _ := filepath.Glob(filepath.Join("/sys/class/block", filepath.Base(device), "slaves", kind))
		return found
	}
	images := below("rbd*")
	if len(images) == 0 { // an older version activated it, without a device over it
		return "", krbd.Grown(limited, device, size)
	}
	image := filepath.Join("/dev", filepath.Base(images[0]))
	if err := krbd.Grown(limited, image, size); err != nil {
		return "", err
	}
	if has, err := blockfs.DeviceSize(device); err == nil && has == size && here.Storage.NoCacheReason == "" {
		return "", nil
	}
	over := dmcache.Cache{Service: here.Service, Epoch: here.Epoch, Name: release.DeviceMapperName(here.Service, here.Epoch)}
	if len(below("dm-*")) > 0 || here.Storage.NoCacheReason != "" {
		over.Spec = cache // as the volume was activated. One that was configured since is for the next start
	}
	if over.Spec == (core.CacheSpec{}) {
		return over.Grow(ctx, image, guardDevice)
	}
	step("create the cache again for the larger image")
	if err := noteCache(ctx, run, here, "its volume was growing, and `keepone volume grow` was interrupted"); err != nil {
		return "", err
	}
	if noCache, err = over.Grow(ctx, image, guardDevice); err != nil {
		return noCache, err
	}
	return noCache, noteCache(ctx, run, here, noCache)
}

// noteCache records why the volume is used without its cache. An empty reason means that it has one.
func noteCache(ctx context.Context, run string, of release.Record, reason string) error {
	unlock, err := release.Lock(ctx, run, of.Service)
	if err != nil {
		return err
	}
	defer unlock()
	now, err := release.Load(run, of.Service)
	if err != nil || now.Epoch != of.Epoch || now.Storage.NoCacheReason == reason {
		return err
	}
	now.Storage.NoCacheReason = reason
	return now.Save(run)
}

// guardDevice starts a process that resumes the device if this one dies before it calls done. A device that stays
// suspended would stop the service, and nothing could kill its processes.
func guardDevice(device string) (done func(), err error) {
	order, hold, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("start its guard: %w", err)
	}
	defer order.Close()
	cmd := helper.Command(helper.Self, "resume", device)
	cmd.Stdin, cmd.Stderr = order, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	ctx, cancel := context.WithTimeout(context.Background(), mappingTimeout)
	defer cancel()
	if err := program.Start(ctx, cmd); err != nil {
		return nil, errors.Join(fmt.Errorf("start its guard: %w", err), hold.Close())
	}
	return func() {
		_, _ = hold.Write([]byte("\n"))
		_ = hold.Close()
		_ = cmd.Wait()
	}, nil
}

// runResume resumes a device when standard input is closed. If it reads a line first, it exits without resuming
// the device.
func runResume(_ context.Context, args []string, stdin io.Reader, _, _ io.Writer) error {
	if len(args) != 1 {
		return errors.New("usage: keeponed helper resume DEVICE")
	}
	signal.Ignore(unix.SIGHUP, unix.SIGINT, unix.SIGTERM)
	if n, _ := stdin.Read(make([]byte, 1)); n > 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), resumeTimeout)
	defer cancel()
	for {
		err := dmcache.Resume(ctx, nil, args[0])
		if err == nil || ctx.Err() != nil {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
}
