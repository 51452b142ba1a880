package app

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/node/release"
)

// TestStopWithoutLease: a service whose lease has ended stops within the usual bound, however slow its
// start was.
func TestStopWithoutLease(t *testing.T) {
	slow := release.Record{Storage: release.Storage{Took: time.Minute}}
	usual := release.Options{ShutdownTimeout: time.Second}.MaxStopTime()
	if got := stopOptions(slow, time.Second).MaxStopTime(); got <= usual {
		t.Errorf("a planned stop of a slow volume: %v, want more than %v", got, usual)
	}
	slow.Marks.Contained = true
	if got := stopOptions(slow, time.Second).MaxStopTime(); got != usual {
		t.Errorf("a stop after the end of the lease: %v, want %v", got, usual)
	}
}

// TestKernelHere: a broken record is an error, not a missing record. A tombstone is reported.
func TestKernelHere(t *testing.T) {
	k := kernel{runDir: t.TempDir()}
	if names, err := k.Services(); err != nil || len(names) != 0 {
		t.Errorf("services %v, %v", names, err)
	}
	if here, err := k.Inspect("one"); err != nil || here.Record != nil {
		t.Errorf("%+v, %v", here, err)
	}
	gone := filepath.Join(cgroup2(t), "no-such-keepone-cgroup")
	rec := release.Record{Service: "one", Epoch: 5, Run: 2, BootID: "boot/a1", Cgroups: release.Cgroups{Container: gone, Mapper: gone}}
	if err := rec.Save(k.runDir); err != nil {
		t.Fatal(err)
	}
	here, err := k.Inspect("one")
	if err != nil || here.Record == nil || here.Record.Epoch != 5 || here.Stopped || !here.Facts.Gone() {
		t.Fatalf("%+v, %v", here, err)
	}
	for attempt := 1; attempt <= 2; attempt++ {
		if err := release.WriteTombstone(k.runDir, "one", 5, attempt, release.LeaseEnded); err != nil {
			t.Fatal(err)
		}
		if here, err := k.Inspect("one"); err != nil || here.Stopped != (attempt == 2) || here.StoppedByGuard != here.Stopped {
			t.Errorf("a tombstone of attempt %d: buried %t, lease %t, %v", attempt, here.Stopped, here.StoppedByGuard, err)
		}
	}
	if names, err := k.Services(); err != nil || len(names) != 1 || names[0] != "one" {
		t.Errorf("services %v, %v", names, err)
	}
	if err := os.WriteFile(filepath.Join(release.Dir(k.runDir, "one"), "record.json"), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := k.Inspect("one"); err == nil {
		t.Error("a broken record was taken for none")
	}
}

// cgroup2 returns the directory of cgroups.
func cgroup2(t *testing.T) string {
	t.Helper()
	for _, at := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified"} {
		var fs unix.Statfs_t
		if unix.Statfs(at, &fs) == nil && fs.Type == unix.CGROUP2_SUPER_MAGIC {
			return at
		}
	}
	t.Skip("no cgroup v2 is mounted: what is here can't be read")
	return ""
}

func TestKernelExited(t *testing.T) {
	child := exec.Command("sleep", "60")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	init, err := release.ProcessOf(child.Process.Pid)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	exited, err := kernel{}.Exited(ctx, release.Record{Init: init})
	if err != nil {
		t.Fatal(err)
	}
	select {
	case <-exited:
		t.Fatal("exited while it runs")
	default:
	}
	_ = child.Process.Kill()
	_ = child.Wait()
	select {
	case <-exited:
	case <-ctx.Done():
		t.Fatal("the end was not seen")
	}
	again, err := kernel{}.Exited(ctx, release.Record{Init: init})
	if err != nil {
		t.Fatal(err)
	}
	select {
	case <-again:
	case <-ctx.Done():
		t.Fatal("one that is gone is not called so")
	}
}
