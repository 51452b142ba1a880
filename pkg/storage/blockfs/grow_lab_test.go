//go:build lab

package blockfs

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestGrow grows the file below a mounted file system, then the loop device, then the file system.
func TestGrow(t *testing.T) {
	for _, fs := range []string{"ext4", "xfs"} {
		t.Run(fs, func(t *testing.T) {
			const larger = 640 << 20
			path, dir := newFile(t, 320<<20), filepath.Join(t.TempDir(), "mnt")
			loop, err := Attach(t.Context(), path)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = loop.Release() }()
			if err := errors.Join(Format(t.Context(), loop.Device, fs), Mount(t.Context(), loop.Device, dir, fs)); err != nil {
				t.Fatal(err)
			}
			defer func() { _ = Unmount(context.Background(), dir) }()
			if grown, err := Grow(t.Context(), loop.Device, dir, fs); grown || err != nil {
				t.Errorf("a file system that fills its device: grown %t, %v", grown, err)
			}
			short, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
			defer cancel()
			if err := GrowLoop(short, loop.Device, path, larger); err == nil {
				t.Error("the device is larger than its file")
			}
			awaitReturn(t, "grow "+loop.Device)
			if err := os.Truncate(path, larger); err != nil {
				t.Fatal(err)
			}
			if err := GrowLoop(t.Context(), loop.Device, path, larger); err != nil {
				t.Fatal(err)
			}
			before, err := UsageOf(t.Context(), dir)
			if err != nil {
				t.Fatal(err)
			}
			if allowed, _ := unix.PrctlRetInt(unix.PR_CAPBSET_READ, unix.CAP_SYS_RESOURCE, 0, 0, 0); fs == "ext4" && allowed == 0 {
				_, err := Grow(t.Context(), loop.Device, dir, fs)
				t.Skipf("ext4 grows only with CAP_SYS_RESOURCE, which this machine does not give: vm/kernel/grow shows it. The kernel said: %v", err)
			}
			for _, want := range []bool{true, false} {
				if grown, err := Grow(t.Context(), loop.Device, dir, fs); grown != want || err != nil {
					t.Errorf("grown %t, %v; want %t", grown, err, want)
				}
				syncAll(t, dir)
			}
			after, err := UsageOf(t.Context(), dir)
			if err != nil || after.Size < before.Size+300<<20 || after.Used+after.Free > after.Size {
				t.Errorf("%+v, then %+v, %v", before, after, err)
			}
		})
	}
}

// awaitReturn waits for a call that was still in the kernel when its context expired.
func awaitReturn(t *testing.T, what string) {
	t.Helper()
	for began := time.Now(); time.Since(began) < 10*time.Second; time.Sleep(10 * time.Millisecond) {
		if _, hangs := hanging.Load(what); !hangs {
			return
		}
	}
	t.Fatalf("%s has not returned", what)
}
