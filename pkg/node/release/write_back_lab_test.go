//go:build lab

package release

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// afterPowerCut returns the content of a file as a node finds it that takes over the volume now.
func (l *lab) afterPowerCut(name string) string {
	l.t.Helper()
	disk := filepath.Join(l.t.TempDir(), "disk")
	l.run("cp", filepath.Join(l.record.Storage.FuseDir, "image"), disk)
	l.run("sh", "-c", `e2fsck -fy "$0" || test $? -lt 4`, disk) // 1: repaired
	return l.run("sh", "-c", `debugfs -R "cat $0" "$1" 2>/dev/null`, name, disk)
}

// TestLabWriteBack: what programs have written without a sync survives a power cut once it was written
// back.
func TestLabWriteBack(t *testing.T) {
	l := newLab(t)
	l.volume()
	if err := os.WriteFile(filepath.Join(l.record.Storage.Mount, "config"), []byte("edited"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := l.afterPowerCut("config"); got != "" {
		t.Errorf("the disk has %q before anything was written back: this test shows nothing", got)
	}
	if err := WriteBack(t.Context(), l.runDir, l.record); err != nil {
		t.Fatal(err)
	}
	if got := l.afterPowerCut("config"); got != "edited" {
		t.Errorf("after a power cut the file has %q", got)
	}
	if res := l.stop(shortTimeouts()); !res.Vacated {
		t.Error("not vacated")
	}
}

// TestLabWriteBackHangs: while the storage hangs, there is one write-back, whatever repeats it, and a stop
// ends in time (I7).
func TestLabWriteBackHangs(t *testing.T) {
	l := newLab(t)
	l.volume()
	l.write()
	if err := unix.Kill(l.mapper.Process.Pid, unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		if err := WriteBack(ctx, l.runDir, l.record); err == nil {
			t.Error("it was written back without the storage")
		}
		cancel()
	}
	if pids := l.callers(callWriteBack); len(pids) != 1 {
		t.Errorf("processes that write back: %v", pids)
	}
	if res := l.stop(shortTimeouts()); !res.Contained || res.Vacated {
		t.Errorf("got %+v", res)
	}
	for began := time.Now(); len(l.callers(callWriteBack)) > 0; time.Sleep(20 * time.Millisecond) {
		if time.Since(began) > 10*time.Second {
			t.Fatal("the process that writes back is left after the stop")
		}
	}
}
