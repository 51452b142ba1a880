package activate

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage/blockfs"
)

// RunDir implements Records with the node's run directory.
type RunDir string

// Lock implements Records.
func (d RunDir) Lock(ctx context.Context, service core.ServiceName) (unlock func(), err error) {
	return release.Lock(ctx, string(d), service)
}

// Load implements Records.
func (d RunDir) Load(service core.ServiceName) (release.Record, error) {
	return release.Load(string(d), service)
}

// Save implements Records.
func (d RunDir) Save(r release.Record) error { return r.Save(string(d)) }

// Stopped implements Records.
func (d RunDir) Stopped(service core.ServiceName, epoch core.Epoch, attempt int) (bool, string, error) {
	return release.HasTombstone(string(d), service, epoch, attempt)
}

// Running implements Records.
func (d RunDir) Running(r release.Record) (release.Facts, error) {
	return release.ReadFacts(string(d), r)
}

// Mark implements Records.
func (d RunDir) Mark(r release.Record, kind release.MarkKind, why string) error {
	return release.Mark(string(d), r.Service, r.Epoch, r.Run, kind, why)
}

// KernelDisk implements Disk with the kernel.
type KernelDisk struct{}

type kernelLoop struct {
	*blockfs.Loop
	file string
}

func (l kernelLoop) Name() string { return l.Device }

func (l kernelLoop) Cleared(ctx context.Context) error {
	return blockfs.Cleared(ctx, l.Device, l.file)
}

// Attach implements Disk.
func (KernelDisk) Attach(ctx context.Context, file string) (Loop, error) {
	loop, err := blockfs.Attach(ctx, file)
	if err != nil {
		return nil, err
	}
	return kernelLoop{loop, file}, nil
}

// Check implements Disk.
func (KernelDisk) Check(ctx context.Context, device, fs string) error {
	return blockfs.Check(ctx, device, fs)
}

// Mount implements Disk.
func (KernelDisk) Mount(ctx context.Context, device, dir, fs string) error {
	return blockfs.Mount(ctx, device, dir, fs)
}

// Grow implements Disk.
func (KernelDisk) Grow(ctx context.Context, device, dir, fs string) error {
	_, err := blockfs.Grow(ctx, device, dir, fs)
	return err
}

// busyPause is between two attempts to unmount while LXC's monitor of a killed container exits.
const busyPause = 10 * time.Millisecond

// Unmount implements Disk. It waits until nothing uses the volume.
func (KernelDisk) Unmount(ctx context.Context, dir string) error {
	for {
		err := blockfs.Unmount(ctx, dir)
		if !errors.Is(err, unix.EBUSY) {
			return err
		}
		if clock.Pause(ctx, busyPause) != nil {
			return err
		}
	}
}

// Full implements Disk.
func (KernelDisk) Full(ctx context.Context, dir string) bool { return blockfs.Full(ctx, dir) }

// Carries implements Disk.
func (KernelDisk) Carries(ctx context.Context, run string, rec release.Record) error {
	return release.CheckMount(ctx, run, rec)
}

// InitOf returns the container's init, given its process ID right after its start.
func InitOf(pid int) (release.Process, error) {
	init, err := release.ProcessOf(pid)
	if err != nil {
		return init, fail(fault.CodeContainerStart, "the container's init exited immediately: %v", err)
	}
	return init, nil
}

// KillInit kills a container's init, which kills all processes in its PID namespace.
func KillInit(ctx context.Context, init release.Process) error {
	if err := init.Signal(int(unix.SIGKILL)); err != nil {
		return err
	}
	return init.Wait(ctx)
}

// Stream is the Caller on standard input and output.
type Stream struct {
	out  *json.Encoder
	lane chan error
}

// NewStream reads Go lines from in and writes Progress lines to out. Its reading goroutine exits when in is closed.
func NewStream(in io.Reader, out io.Writer) *Stream {
	s := &Stream{out: json.NewEncoder(out), lane: make(chan error, 1)}
	go func() {
		for lines := bufio.NewReader(in); ; {
			err := readGo(lines)
			s.lane <- err
			if err != nil {
				return
			}
		}
	}()
	return s
}

func readGo(lines *bufio.Reader) error {
	var answer helper.Go
	line, err := lines.ReadBytes('\n')
	if err == nil {
		err = json.Unmarshal(line, &answer)
	}
	switch {
	case err != nil:
		return fmt.Errorf("the caller is gone: %w", err)
	case !answer.Go:
		return errors.New("the caller refused to continue")
	}
	return nil
}

// Report implements Caller.
func (s *Stream) Report(p helper.Progress) error {
	if err := s.out.Encode(p); err != nil {
		return fmt.Errorf("write progress: %w", err)
	}
	return nil
}

// AwaitGo implements Caller.
func (s *Stream) AwaitGo(ctx context.Context) error {
	select {
	case err := <-s.lane:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
