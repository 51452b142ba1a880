package release

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestOrphanedMountIsReported: the FUSE mount of a mapper is reported although no process is left.
func TestOrphanedMountIsReported(t *testing.T) {
	w := fakeHost{fuse: true}
	facts, err := w.host().readFacts(t.TempDir(), exampleRecord())
	if err != nil || facts.Gone() || facts.String() != "the FUSE mount of a dead mapper" {
		t.Errorf("%+v, %v", facts, err)
	}
}

func TestLeftovers(t *testing.T) {
	dir, w := t.TempDir(), &fakeHost{}
	at := Paths{RunDir: dir, CgroupRoot: filepath.Join(dir, "none"), Volumes: "/"}
	if err := exampleRecord().Save(dir); err != nil {
		t.Fatal(err)
	}
	if left := w.host().leftovers(at); len(left) != 0 {
		t.Errorf("got %+v, want none", left)
	}
	w.running = true
	if left := w.host().leftovers(at); len(left) == 0 {
		t.Error("a running process is missing")
	}
	*w = fakeHost{mounted: true}
	if left := w.host().leftovers(at); len(left) == 0 {
		t.Error("a mount is missing")
	}
	*w = fakeHost{cgroupsUnreadable: true}
	if left := w.host().leftovers(at); len(left) == 0 || left[0].Kind != LeftoverUnknown {
		t.Errorf("an unreadable cgroup counts as empty: %+v", left)
	}
}

// TestLeftoversOfJob: a job that fills a volume mounts it in the service's directory, beside the mapper's FUSE mount.
func TestLeftoversOfJob(t *testing.T) {
	dir := t.TempDir()
	mapper, volume := FuseDir(dir, "one"), filepath.Join(Dir(dir, "one"), "adopt-lun", "mnt")
	w := &fakeHost{otherMounts: []Mount{
		{Minor: 45, Path: mapper, Type: "fuse.keepone"},
		{Major: 253, Minor: 1, Path: volume, Type: "ext4"},
	}}
	left := w.host().leftovers(Paths{RunDir: dir, CgroupRoot: filepath.Join(dir, "none")})
	want := []Leftover{{"one", LeftoverFuse, mapper}, {"one", LeftoverMount, volume}}
	if !slices.Equal(left, want) {
		t.Errorf("got %+v, want %+v", left, want)
	}
}

// TestCheckMount: another device may be mounted at the mount point, or the device may belong to
// another image.
func TestCheckMount(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*fakeHost)
		want   string
	}{
		"the volume":           {func(*fakeHost) {}, ""},
		"nothing":              {func(w *fakeHost) { w.mounted = false }, "nothing is mounted at /m"},
		"another device":       {func(w *fakeHost) { w.number = 9 }, "/dev/loop3 (7:3) is mounted at /m, but the volume is /dev/loop3 (7:9)"},
		"another image":        {func(w *fakeHost) { w.mapped = false }, "/dev/loop3 at /m does not belong to the image of one"},
		"another device hangs": {func(w *fakeHost) { w.mapped, w.findErr = false, errors.New("identify /dev/loop8") }, "identify /dev/loop8"},
		"another device hangs, the volume is known": {func(w *fakeHost) { w.findErr = errors.New("identify /dev/loop8") }, ""},
	} {
		w := newFakeHost()
		c.change(w)
		err := w.host().checkMount(t.Context(), t.TempDir(), exampleRecord())
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
