//go:build lab

package imagefs

import (
	"context"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/nstest"
	"github.com/keepone-ha/keepone/pkg/storage/blockfs"
)

func TestMain(m *testing.M) {
	os.Exit(nstest.Main(m, func() (func(), error) { return func() {}, nil }))
}

const (
	writers  = 16
	diskSize = 1 << 20
)

// heldDisk holds each write until the test lets it return.
type heldDisk struct {
	memory
	arrived chan int64 // the offset of each write
	results [writers]chan error
	flushes atomic.Int32
}

func (d *heldDisk) WriteAt(p []byte, off int64) (int, error) {
	d.arrived <- off
	if err := <-d.results[off/(diskSize/writers)]; err != nil {
		return 0, err
	}
	return d.memory.WriteAt(p, off)
}

func (d *heldDisk) Flush() error {
	d.flushes.Add(1)
	return nil
}

// startWrites attaches a loop device to a heldDisk, and returns when the disk has one write of each writer at the same time.
func startWrites(t *testing.T) (disk *heldDisk, device int, results [writers]chan error) {
	t.Helper()
	disk = &heldDisk{memory: memory{bytes: make([]byte, diskSize)}, arrived: make(chan int64, 2*writers)}
	for i := range writers {
		disk.results[i] = make(chan error, 1)
		results[i] = make(chan error, 1)
	}
	server, err := Serve(t.TempDir(), disk)
	if err != nil {
		t.Fatal(err)
	}
	loop, err := blockfs.Attach(t.Context(), server.Path())
	if err != nil {
		t.Fatal(err)
	}
	if device, err = unix.Open(loop.Device, unix.O_RDWR|unix.O_DIRECT|unix.O_CLOEXEC, 0); err != nil {
		t.Fatal(err)
	}
	var writing sync.WaitGroup
	t.Cleanup(func() {
		for _, result := range disk.results {
			close(result)
		}
		writing.Wait()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := errors.Join(unix.Close(device), loop.Release(), server.Unmount(ctx)); err != nil {
			t.Error(err)
		}
	})
	for i := range writers {
		writing.Go(func() { results[i] <- writePage(device, i) })
	}
	for i := range writers {
		select {
		case <-disk.arrived:
		case <-time.After(20 * time.Second):
			t.Fatalf("the disk has only %d writes at the same time", i)
		}
	}
	return disk, device, results
}

func writePage(device, writer int) error {
	page, err := unix.Mmap(-1, 0, blockSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE) // aligned for O_DIRECT
	if err != nil {
		return err
	}
	defer func() { _ = unix.Munmap(page) }()
	page[0] = byte(writer + 1)
	_, err = unix.Pwrite(device, page, int64(writer)*diskSize/writers)
	return err
}

// I8: a write completes only when the device has it, in any order, and a flush reaches the device.
func TestParallelWritesCompleteWithTheDevice(t *testing.T) {
	disk, device, results := startWrites(t)
	for i := writers - 1; i >= 0; i-- {
		for earlier := range i + 1 {
			if len(results[earlier]) > 0 {
				t.Fatalf("write %d has completed before the device had it", earlier)
			}
		}
		disk.results[i] <- nil
		if err := <-results[i]; err != nil || disk.bytes[i*diskSize/writers] != byte(i+1) {
			t.Fatalf("write %d: %v", i, err)
		}
	}
	before := disk.flushes.Load()
	if err := unix.Fsync(device); err != nil || disk.flushes.Load() == before {
		t.Errorf("the flush has not reached the device: %v", err)
	}
}

// I6, I8: once Ceph has refused one write, no write that was in flight is reported as done, no flush succeeds, and no further
// write reaches the device.
func TestCutOffAmongParallelWrites(t *testing.T) {
	disk, device, results := startWrites(t)
	disk.results[0] <- unix.ESHUTDOWN
	if <-results[0] == nil {
		t.Error("the refused write has succeeded")
	}
	for i := 1; i < writers; i++ {
		disk.results[i] <- nil
		if <-results[i] == nil {
			t.Errorf("write %d has succeeded after the cut-off", i)
		}
	}
	if unix.Fsync(device) == nil || writePage(device, 1) == nil || len(disk.arrived) > 0 {
		t.Error("a flush or a write has succeeded after the cut-off")
	}
}
