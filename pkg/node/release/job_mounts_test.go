package release

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

// busyMounts are all in use, so that only a detach removes one.
type busyMounts struct {
	mountTable
	left []Mount
}

func (b *busyMounts) List() ([]Mount, error) { return slices.Clone(b.left), nil }

func (b *busyMounts) Unmount(_ context.Context, path string, detach bool) error {
	if !detach {
		return unix.EBUSY
	}
	b.left = slices.DeleteFunc(b.left, func(m Mount) bool { return m.Path == path })
	return nil
}

type anyLoop struct{ deviceTable }

func (anyLoop) RemoveLoop(context.Context, string) {}

func TestMountsOfAJobStayOnlyWhileItRuns(t *testing.T) {
	run := t.TempDir()
	dir := Dir(run, "one")
	mapper := Mount{Minor: 45, Path: FuseDir(run, "one"), Type: "fuse.keepone"}
	all := []Mount{
		mapper,
		{Minor: 46, Path: filepath.Join(dir, "create-1/fuse"), Type: "fuse.keepone"},
		{Major: loopMajor, Path: filepath.Join(dir, "create-1/mnt"), Type: "ext4"},
	}
	kinds := func() (kinds []LeftoverKind) {
		w := &fakeHost{otherMounts: all}
		for _, l := range w.host().leftovers(Paths{RunDir: run, CgroupRoot: filepath.Join(run, "none")}) {
			kinds = append(kinds, l.Kind)
		}
		return kinds
	}
	mounts := &busyMounts{left: slices.Clone(all)}
	h := &host{mounts: mounts, devices: anyLoop{}}

	unlock, err := LockJob(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := h.removeKilledJob(t.Context(), dir); !errors.Is(err, ErrJobRuns) || len(mounts.left) != len(all) {
		t.Errorf("a running job keeps %v: %v", mounts.left, err)
	}
	if got := kinds(); !slices.Equal(got, []LeftoverKind{LeftoverFuse, LeftoverJob, LeftoverJob}) {
		t.Errorf("while the job runs: %v", got)
	}
	expired, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := LockJob(expired, dir); !errors.Is(err, ErrJobRuns) {
		t.Errorf("a second job: %v", err)
	}

	unlock()
	if got := kinds(); !slices.Equal(got, []LeftoverKind{LeftoverFuse, LeftoverFuse, LeftoverMount}) {
		t.Errorf("after the job was killed: %v", got)
	}
	if found, err := h.removeKilledJob(t.Context(), dir); !found || err != nil || !slices.Equal(mounts.left, []Mount{mapper}) {
		t.Errorf("a killed job leaves %v: %v", mounts.left, err)
	}
}

// I7: a program could still write to the LUN, so the node must keep reporting the mount.
func TestBusyLUNOfAKilledJobIsNotDetached(t *testing.T) {
	dir := t.TempDir()
	mounts := &busyMounts{left: []Mount{{Major: 253, Path: filepath.Join(dir, AdoptionLUNDir, "mnt"), Type: "ext4"}}}
	if _, err := (&host{mounts: mounts}).removeKilledJob(t.Context(), dir); !errors.Is(err, unix.EBUSY) || len(mounts.left) != 1 {
		t.Errorf("%v is left: %v", mounts.left, err)
	}
}
