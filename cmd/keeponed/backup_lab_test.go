//go:build cgo && lab

package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

// backups backs one image up to one directory, as keeponed does.
type backups struct {
	t   *testing.T
	job volume.BackupJob
}

func newBackups(t *testing.T, v core.VolumeSpec) *backups {
	t.Helper()
	return &backups{t: t, job: volume.BackupJob{
		Ceph: cluster.Client("ha"), Volume: v, Service: "one", Place: core.BackupPlace{To: filepath.Join(t.TempDir(), "backups")}, Prepare: true, FullAfter: 5, Keep: 1,
	}}
}

func (b *backups) rbd(args ...string) string {
	b.t.Helper()
	out, err := cluster.Run(b.t.Context(), "rbd", args...)
	if err != nil {
		b.t.Fatalf("rbd %v: %v", args, err)
	}
	return string(out)
}

// run makes a backup. The image has one snapshot of it afterwards.
func (b *backups) run() (volume.BackupDone, error) {
	b.t.Helper()
	var done volume.BackupDone
	image := b.job.Volume.Name()
	err := volume.RunBackup(b.t.Context(), helpers(b.t), b.job, func(news volume.BackupNews) error {
		if news.Step != "" {
			b.t.Log("backup:", news.Step)
		}
		for _, name := range news.Remove {
			b.rbd("snap", "rm", "--no-progress", image+"@"+name)
		}
		if news.Take != "" {
			b.rbd("snap", "create", "--no-progress", image+"@"+news.Take)
		}
		if news.Done != nil {
			done = *news.Done
		}
		return nil
	})
	if n := strings.Count(b.rbd("snap", "ls", image), "keepone.backup-"); n > 1 {
		b.t.Errorf("%d snapshots are left", n)
	}
	return done, err
}

// change writes to the image as a client without a lock does.
func (b *backups) change(pattern string) {
	b.t.Helper()
	b.rbd("bench", "--io-type", "write", "--io-size", "64K", "--io-total", "1M", "--io-threads", "1", "--io-pattern", pattern, b.job.Volume.Name())
}

// TestBackup makes a full and an incremental backup. Ceph's own tools restore them.
func TestBackup(t *testing.T) {
	b := newBackups(t, newVolume(t))
	image := b.job.Volume.Name()
	b.change("seq") // it overwrites the superblock, by which a destination recognizes its volume
	full, err := b.run()
	if err != nil || !full.Full {
		t.Fatalf("%+v, %v", full, err)
	}
	b.change("seq")
	later, err := b.run()
	if err != nil || later.Full || later.Bytes > 2<<20 {
		t.Fatalf("%+v, %v", later, err)
	}
	b.rbd("create", "--size", "1", "--image-feature", "layering,exclusive-lock", image+"-new")
	for _, done := range []volume.BackupDone{full, later} {
		b.rbd("import-diff", "--no-progress", done.File, image+"-new")
	}
	restored := b.job.Volume
	restored.Image += "-new"
	if digest(t, restored) != digest(t, b.job.Volume) {
		t.Error("the restored image differs")
	}
	b.rbd("snap", "rm", "--no-progress", image+"@"+strings.Fields(lastLine(b.rbd("snap", "ls", image)))[1])
	if again, err := b.run(); err != nil || !again.Full {
		t.Errorf("without its base: %+v, %v", again, err)
	}
	if left, err := filepath.Glob(filepath.Join(b.job.Place.To, "one", "*.json")); err != nil || len(left) != 1 {
		t.Errorf("kept %v, %v", left, err)
	}
}

func lastLine(text string) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return lines[len(lines)-1]
}

// TestBackupTargetRefuses: a directory that is missing, full or read-only gets no backup, and the
// earlier ones stay.
func TestBackupTargetRefuses(t *testing.T) {
	b := newBackups(t, newVolume(t))
	refused := func(what string) {
		t.Helper()
		_, err := b.run()
		var failure *fault.Failure
		if !errors.As(err, &failure) || failure.Code != fault.CodeBackupTarget || !strings.Contains(err.Error(), what) {
			t.Errorf("got %v, want %q", err, what)
		}
	}
	b.job.Prepare = false
	refused("check that the share is mounted")
	if _, err := os.Stat(b.job.Place.To); err == nil {
		t.Error("it created the directory")
	}
	if err := os.Mkdir(b.job.Place.To, 0o700); err != nil {
		t.Fatal(err)
	}
	refused("check that the share is mounted") // an empty mount point
	if err := unix.Mount("tmpfs", b.job.Place.To, "tmpfs", 0, "size=16m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(b.job.Place.To, unix.MNT_DETACH) })
	b.job.Prepare = true
	if _, err := b.run(); err != nil {
		t.Fatal(err)
	}
	before := files(t, b.job.Place.To)
	if err := os.WriteFile(filepath.Join(b.job.Place.To, "filler"), make([]byte, 15<<20), 0o600); err == nil {
		t.Error("the target is not full")
	}
	b.change("seq")
	refused("is full")
	if err := os.Remove(filepath.Join(b.job.Place.To, "filler")); err != nil {
		t.Fatal(err)
	}
	if after := files(t, b.job.Place.To); !slices.Equal(before, after) {
		t.Errorf("before %v, afterwards %v", before, after)
	}
	if err := unix.Mount("", b.job.Place.To, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""); err != nil {
		t.Fatal(err)
	}
	refused("is read-only")
	if err := unix.Mount("", b.job.Place.To, "", unix.MS_REMOUNT, ""); err != nil {
		t.Fatal(err)
	}
	if done, err := b.run(); err != nil || done.Full {
		t.Errorf("afterwards: %+v, %v", done, err)
	}
}

func files(t *testing.T, dir string) []string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(dir, "*", "*"))
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// TestRestoreVolume creates the image from backups. A service starts on it.
func TestRestoreVolume(t *testing.T) {
	b := newBackups(t, newVolume(t))
	first, err := b.run()
	if err != nil {
		t.Fatal(err)
	}
	was := digest(t, b.job.Volume)
	b.change("seq")
	// A backup's time is in whole seconds, and the test selects the first backup by its time.
	time.Sleep(time.Until(first.Time.Add(time.Second)))
	if _, err := b.run(); err != nil {
		t.Fatal(err)
	}
	image := b.job.Volume.Name()
	restore := func(order backup.Wanted) error {
		job := volume.Job{Volume: storage.Volume{Ceph: cluster.Client("ha"), Spec: b.job.Volume, RunDir: t.TempDir()}, Restore: &order}
		return volume.RunJob(t.Context(), helpers(t), job, func(p volume.JobProgress) { t.Log("restore:", p.Step) })
	}
	newest := backup.Wanted{From: b.job.Place, Service: "one"}
	wantFailure(t, restore(newest), fault.CodeImageExists)
	b.rbd("rename", image, image+"-old")
	if err := restore(newest); err != nil {
		t.Fatal(err)
	}
	old := b.job.Volume
	old.Image += "-old"
	if digest(t, b.job.Volume) != digest(t, old) {
		t.Error("the newest backup differs from the image")
	}
	b.rbd("rm", "--no-progress", image)
	if err := restore(backup.Wanted{From: b.job.Place, Service: "one", At: first.Time}); err != nil {
		t.Fatal(err)
	}
	if digest(t, b.job.Volume) != was {
		t.Error("the first backup differs from the image")
	}
	n := newNode(t)
	mustActivate(t, n.plan(b.job.Volume, 1))
	mustVacate(t, n)

	// A damaged file leaves no image.
	b.rbd("rm", "--no-progress", image)
	path := first.File
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	text[len(text)/2]++
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := restore(newest); err == nil || !strings.Contains(err.Error(), "damaged") {
		t.Errorf("a damaged file: %v", err)
	}
	if list := b.rbd("ls", b.job.Volume.Pool); slices.Contains(strings.Fields(list), b.job.Volume.Image) {
		t.Errorf("an image is left: %s", list)
	}
}

func wantFailure(t *testing.T, err error, code fault.Code) {
	t.Helper()
	var failure *fault.Failure
	if !errors.As(err, &failure) || failure.Code != code {
		t.Errorf("got %v, want %s", err, code)
	}
}
