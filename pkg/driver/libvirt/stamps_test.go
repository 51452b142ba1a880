package libvirt

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestStampChangesOnlyWithAWrite(t *testing.T) {
	dir := t.TempDir()
	image, disk := filepath.Join(dir, "image"), filepath.Join(dir, "a disk.0")
	stampAfter := func(change error) string {
		t.Helper()
		found, err := Host{Run: Here}.Stamps(t.Context(), []string{filepath.Join(dir, "missing"), "/dev/null", disk})
		if err := errors.Join(change, err); err != nil || len(found) != 1 || found[disk] == "" {
			t.Fatalf("found %v, %v", found, err)
		}
		return found[disk]
	}
	first := stampAfter(errors.Join(os.WriteFile(image, []byte("a"), 0o600), os.Chtimes(image, time.Time{}, time.Unix(1, 0)), os.Symlink(image, disk)))
	if stampAfter(os.Chmod(image, 0o640)) != first {
		t.Error("a new mode counts as a write")
	}
	if stampAfter(os.WriteFile(image, []byte("b"), 0o600)) == first {
		t.Error("a write does not show")
	}
}
