// Package blockfs attaches, checks and mounts the file system on a volume, and reverses that. Each call that the
// kernel may keep while the storage hangs has a timeout. After that its outcome is Unknown.
package blockfs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
)

func fail(code fault.Code, format string, args ...any) error {
	return &fault.Failure{Code: code, Message: fmt.Sprintf(format, args...)}
}

// hanging tracks the calls that have timed out, until they return.
var hanging sync.Map

// bounded makes a call that may hang in the kernel. If ctx is done first, the call continues and its outcome is
// Unknown. Until it returns, no other call for the same thing is made: its thread can't be killed, and keeponed
// repeats some calls indefinitely.
func bounded(ctx context.Context, what string, call func() error) error {
	if _, hangs := hanging.Load(what); hangs {
		return fail(fault.CodeUnknown, "%s: an earlier call has not returned, so the storage hangs", what)
	}
	done := make(chan error, 1)
	go func() { done <- call() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		hanging.Store(what, true)
		go func() {
			<-done
			hanging.Delete(what)
		}()
		return fail(fault.CodeUnknown, "%s timed out: the storage hangs", what)
	}
}

const (
	loopTries = 64
	loopPause = 5 * time.Millisecond
	// loopBlock is the sector size. RBD and FUSE transfer whole pages, so smaller direct writes
	// would first read a page.
	loopBlock = 512
)

// Loop is a loop device that this process has open. The kernel detaches it when its last user is
// gone. After a mount that is the unmount, by any process, or the end of the mount namespace. So
// neither a helper that is killed nor a node that loses power leaves a device behind.
type Loop struct {
	Device string
	file   *os.File
}

// Attach attaches the file to a new loop device with direct I/O. Without it, a flush of the device
// would not reach the file's owner in order, and pages would be cached twice.
func Attach(ctx context.Context, path string) (*Loop, error) {
	var loop *Loop
	err := bounded(ctx, "attach loop device", func() (err error) {
		loop, err = attach(ctx, path)
		return err
	})
	if err != nil {
		return nil, err
	}
	return loop, nil
}

func attach(ctx context.Context, path string) (*Loop, error) {
	backing, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, fmt.Errorf("open volume: %w", err)
	}
	defer func() { _ = backing.Close() }()
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		return nil, fmt.Errorf("open loop control: %w", err)
	}
	defer func() { _ = control.Close() }()
	for range loopTries {
		n, err := newDevice(control)
		if err != nil {
			return nil, err
		}
		device := fmt.Sprintf("/dev/loop%d", n)
		loop, err := configure(device, backing)
		if err == nil {
			return loop, nil
		}
		removeDevice(device)
		// Another process took the device between the two calls, or udev has not created its node
		// yet.
		if !errors.Is(err, unix.EBUSY) && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ENXIO) {
			return nil, fmt.Errorf("configure loop device: %w", err)
		}
		if err := clock.Pause(ctx, loopPause); err != nil {
			return nil, err
		}
	}
	return nil, fmt.Errorf("configure loop device: other processes took %d", loopTries)
}

// newDevice creates a new loop device. A device that the kernel calls free may be in the middle of being attached
// to hanging storage by another process, and opening it would hang too.
func newDevice(control *os.File) (int, error) {
	const next = ^uintptr(0) // -1: any free number
	n, _, errno := unix.Syscall(unix.SYS_IOCTL, control.Fd(), unix.LOOP_CTL_ADD, next)
	if errno != 0 {
		return 0, fmt.Errorf("create loop device: %w", errno)
	}
	return int(n), nil
}

// removeDevice removes a loop device that is unused. The kernel refuses to remove one in use. A free device that
// stays does no harm.
func removeDevice(device string) {
	n, err := strconv.Atoi(strings.TrimPrefix(device, "/dev/loop"))
	if err != nil {
		return
	}
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		return
	}
	defer func() { _ = control.Close() }()
	_ = unix.IoctlSetInt(int(control.Fd()), unix.LOOP_CTL_REMOVE, n)
}

func configure(device string, backing *os.File) (*Loop, error) {
	file, err := os.OpenFile(device, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	config := unix.LoopConfig{Fd: uint32(backing.Fd()), Size: loopBlock}
	config.Info.Flags = unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO
	copy(config.Info.File_name[:len(config.Info.File_name)-1], backing.Name())
	if err := unix.IoctlLoopConfigure(int(file.Fd()), &config); err != nil {
		_ = file.Close()
		return nil, err
	}
	loop := &Loop{Device: device, file: file}
	info, err := unix.IoctlLoopGetStatus64(int(file.Fd()))
	if err == nil && info.Flags&unix.LO_FLAGS_DIRECT_IO == 0 {
		err = errors.New("the kernel refuses direct I/O on it")
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("set up %s: %w", device, err), loop.Release())
	}
	return loop, nil
}

// ReadAhead sets how far the kernel reads ahead in a file that is read sequentially.
func (l *Loop) ReadAhead(bytes int) error {
	const sectorSize = 512
	return unix.IoctlSetInt(int(l.file.Fd()), unix.BLKRASET, bytes/sectorSize)
}

// Keep keeps the device attached when its last user is gone, until Drop.
func (l *Loop) Keep() error {
	info, err := unix.IoctlLoopGetStatus64(int(l.file.Fd()))
	if err == nil {
		info.Flags &^= unix.LO_FLAGS_AUTOCLEAR
		err = unix.IoctlLoopSetStatus64(int(l.file.Fd()), info)
	}
	if err != nil {
		return fmt.Errorf("keep %s: %w", l.Device, err)
	}
	return nil
}

// Drop detaches the device when its last user is gone.
func (l *Loop) Drop() error {
	if err := unix.IoctlSetInt(int(l.file.Fd()), unix.LOOP_CLR_FD, 0); err != nil && !errors.Is(err, unix.ENXIO) {
		return fmt.Errorf("detach %s: %w", l.Device, err)
	}
	return nil
}

// Release closes the device. If it is not mounted, that detaches it.
func (l *Loop) Release() error {
	if err := l.file.Close(); err != nil {
		return fmt.Errorf("release %s: %w", l.Device, err)
	}
	return nil
}

// Cleared waits until the device is detached from the file, and removes it. Release alone does not
// guarantee that, since udev or another program may have the device open.
func Cleared(ctx context.Context, device, path string) error {
	name := strings.TrimPrefix(device, "/dev/")
	for {
		text, err := os.ReadFile("/sys/block/" + name + "/loop/backing_file")
		if err != nil || strings.TrimSpace(string(text)) != path {
			removeDevice(device)
			return nil
		}
		if err := clock.Pause(ctx, loopPause); err != nil {
			return fmt.Errorf("%s is still attached: %w", device, err)
		}
	}
}
