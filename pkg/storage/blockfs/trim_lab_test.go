//go:build lab

package blockfs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestTrim: the parts cover the whole file system, so that the device gets back the space of deleted files.
func TestTrim(t *testing.T) {
	for _, fs := range []string{"ext4", "xfs"} {
		t.Run(fs, func(t *testing.T) {
			path, dir := newFile(t, 640<<20), filepath.Join(t.TempDir(), "mnt")
			loop, err := Attach(t.Context(), path)
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = loop.Release() }()
			if err := errors.Join(Format(t.Context(), loop.Device, fs), Mount(t.Context(), loop.Device, dir, fs)); err != nil {
				t.Fatal(err)
			}
			defer func() { _ = Unmount(context.Background(), dir) }()
			allocated := func() int64 {
				var st unix.Stat_t
				if err := unix.Stat(path, &st); err != nil {
					t.Fatal(err)
				}
				return st.Blocks * 512
			}
			const files, size = 9, 50 << 20
			data := bytes.Repeat([]byte{1}, size)
			name := func(i int) string { return filepath.Join(dir, fmt.Sprint(i)) }
			for i := range files {
				if err := os.WriteFile(name(i), data, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			syncAll(t, dir)
			for i := 1; i < files; i++ {
				if err := os.Remove(name(i)); err != nil {
					t.Fatal(err)
				}
			}
			// Both file systems free blocks in the background, and complete that when they are unmounted.
			if err := errors.Join(Unmount(t.Context(), dir), Mount(t.Context(), loop.Device, dir, fs)); err != nil {
				t.Fatal(err)
			}
			before, parts := allocated(), 0
			for offset := uint64(0); parts == 0 || offset > 0; parts++ {
				if offset, err = TrimPart(t.Context(), dir, fs, offset); err != nil {
					t.Fatal(err)
				}
			}
			const expected = (files - 1) * size * 95 / 100
			// XFS returns before its discards have completed.
			for began := time.Now(); before-allocated() < expected && time.Since(began) < 20*time.Second; {
				time.Sleep(10 * time.Millisecond)
			}
			if freed := before - allocated(); parts != 3 || freed < expected {
				t.Errorf("%d parts have freed %d MiB", parts, freed>>20)
			}
			if kept, err := os.ReadFile(name(0)); err != nil || !bytes.Equal(kept, data) {
				t.Errorf("the remaining file has changed: %v", err)
			}
		})
	}
}
