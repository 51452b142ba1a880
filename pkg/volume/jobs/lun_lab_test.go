//go:build cgo && lab

package jobs

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/storage/blockfs"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

const imageSize = 320 << 20 // XFS needs 300 MiB

func emptyImage(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "image")
	if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, imageSize)); err != nil {
		t.Fatal(err)
	}
	return path
}

// deviceWithSectors returns an empty loop device.
func deviceWithSectors(t *testing.T, size int) string {
	t.Helper()
	loop, err := blockfs.Attach(t.Context(), emptyImage(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = loop.Release() })
	f, err := os.Open(loop.Device)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(unix.IoctlSetInt(int(f.Fd()), unix.LOOP_SET_BLOCK_SIZE, size), f.Close()); err != nil {
		t.Fatal(err)
	}
	return loop.Device
}

// oneBackup is a backup.Source with one file.
type oneBackup struct {
	backup.Source
	file *bytes.Buffer
}

func (b oneBackup) Read(context.Context, backup.Backup) (io.ReadCloser, error) {
	return io.NopCloser(b.file), nil
}

// TestRestoreToLargeSectors: a restore refuses a file system that Linux would not mount from the LUN. The XFS that
// keepone makes on a device with small sectors fits any LUN.
func TestRestoreToLargeSectors(t *testing.T) {
	for name, c := range map[string]struct {
		mkfs    string // empty: keepone's XFS
		sector  int
		refused bool
	}{
		"keepone's XFS":                  {"", 4096, false},
		"XFS with small sectors":         {"mkfs.xfs -q -s size=512", 4096, true},
		"ext4 with small blocks":         {"mkfs.ext4 -q -b 1024", 4096, true},
		"the same on small sectors":      {"mkfs.ext4 -q -b 1024", 512, false},
		"ext4 with its usual block size": {"mkfs.ext4 -q -b 4096", 4096, false},
	} {
		t.Run(name, func(t *testing.T) {
			source, fs := deviceWithSectors(t, 512), "xfs"
			if c.mkfs == "" {
				if err := blockfs.Format(t.Context(), source, fs); err != nil {
					t.Fatal(err)
				}
			} else {
				argv := append(strings.Fields(c.mkfs), source)
				fs = strings.TrimPrefix(argv[0], "mkfs.")
				if out, err := exec.CommandContext(t.Context(), argv[0], argv[1:]...).CombinedOutput(); err != nil {
					t.Fatalf("%v: %s", err, out)
				}
			}
			image, err := os.Open(source)
			if err != nil {
				t.Fatal(err)
			}
			from := oneBackup{file: &bytes.Buffer{}}
			devices := backup.Devices{To: "a", Image: io.NewSectionReader(image, 0, imageSize), Unchanged: func() error { return nil }}
			if err := errors.Join(exportDevices(t.Context(), from.file, devices), image.Close()); err != nil {
				t.Fatal(err)
			}

			device := deviceWithSectors(t, c.sector)
			err = restoreInto(t.Context(), device, from, []backup.Backup{{Snapshot: "a", ImageSize: imageSize}}, t.Logf)
			if c.refused {
				if err == nil || !strings.Contains(err.Error(), "sectors of 4096 bytes") {
					t.Errorf("the restore ends with %v", err)
				}
				return
			}
			if err == nil {
				err = mounted(t.Context(), device, filepath.Join(t.TempDir(), "restored"), fs, t.Logf, func(string) error { return nil })
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
}
