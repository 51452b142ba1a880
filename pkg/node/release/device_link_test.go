package release

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// TestDeviceLink: the link points to the device of the newest mapping, and is removed when the
// volume is unmapped.
func TestDeviceLink(t *testing.T) {
	t.Parallel()
	dir, r := t.TempDir(), exampleRecord()
	saveCleanMapperExit(t, dir)
	for _, device := range []string{"/dev/loop7", "/dev/loop3"} {
		r.Storage.Device = device
		if err := LinkDevice(dir, r); err != nil {
			t.Fatal(err)
		}
		if to, err := os.Readlink(DeviceLink(dir, "one")); err != nil || to != device {
			t.Errorf("the link points to %q, %v: expected %s", to, err, device)
		}
	}
	w := newFakeHost()
	w.after = func() {
		if _, err := os.Readlink(DeviceLink(dir, "one")); err != nil && w.mounted {
			t.Error("the link was removed while the volume is mounted")
		}
	}
	if res := w.host().stop(t.Context(), dir, r, Options{}.withDefaults()); !res.Vacated {
		t.Errorf("not vacated: %v", res.Reasons)
	}
	if left, err := os.ReadDir(filepath.Join(dir, "dev")); err != nil || len(left) > 0 {
		t.Errorf("after the stop there are %v, %v", left, err)
	}
}

// TestDeviceLinkOfLaterRun: a late stop does not remove the link of a later run.
func TestDeviceLinkOfLaterRun(t *testing.T) {
	t.Parallel()
	dir, later := t.TempDir(), exampleRecord()
	later.Run++
	if err := errors.Join(later.Save(dir), LinkDevice(dir, later)); err != nil {
		t.Fatal(err)
	}
	_ = newFakeHost().host().stop(t.Context(), dir, exampleRecord(), Options{}.withDefaults())
	if _, err := os.Readlink(DeviceLink(dir, "one")); err != nil {
		t.Errorf("the link of the later run was removed: %v", err)
	}
}

// TestDeviceLinkSparesFiles: a file that an operator has put in place of the link is neither
// replaced nor removed.
func TestDeviceLinkSparesFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := DeviceLink(dir, "one")
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte("mine"), 0o600)); err != nil {
		t.Fatal(err)
	}
	if err := LinkDevice(dir, exampleRecord()); !errors.Is(err, ErrNotSymlink) {
		t.Errorf("link over a file: %v", err)
	}
	if err := UnlinkDevice(dir, "one"); err != nil {
		t.Error(err)
	}
	if text, err := os.ReadFile(path); err != nil || string(text) != "mine" {
		t.Errorf("the file has %q, %v", text, err)
	}
}
