//go:build cgo && lab

package rbd

import (
	"context"
	"strings"
	"testing"

	"github.com/ceph/go-ceph/rbd"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

// ownFeatures are the arguments for an image with the features that keepone uses.
var ownFeatures = []string{"--size", "64M", "--image-feature", "layering,exclusive-lock"}

// TestSnapshotBesideHolder: the holder keeps its lock, and the snapshot has what the holder wrote
// before it and nothing that it wrote later.
func TestSnapshotBesideHolder(t *testing.T) {
	w := world{freshImage(t, ownFeatures...)}
	h := w.Holder(t).(holder)
	if err := takeover.Acquire(t.Context(), h, 1, func(context.Context) error { return nil }); err != nil {
		t.Fatal(err)
	}
	img := w.Control(t).(*Image)
	if err := h.Write(0, "before"); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"one", "two"} {
		s, err := img.PrepareSnapshot(name)
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Add(); err != nil {
			t.Fatal(err)
		}
		if err := h.Write(0, "later"); err != nil {
			t.Fatal(err)
		}
	}
	all, err := img.Snapshots()
	if err != nil || len(all) != 2 || all[0].Name != "one" || !all[0].Own || all[0].Size != 64<<20 || all[0].Created.IsZero() || all[1].ID <= all[0].ID {
		t.Fatalf("snapshots: %+v, %v", all, err)
	}
	for name, want := range map[string]string{"one": "before", "two": "later"} {
		if got := readSnapshot(t, img, name, len(want)); got != want {
			t.Errorf("%s begins with %q, want %q", name, got, want)
		}
	}
	_, err = img.PrepareSnapshot("one")
	wantCode(t, err, fault.CodeSnapshot)
	if err := img.RemoveSnapshot("one"); err != nil {
		t.Error(err)
	}
	wantCode(t, img.RemoveSnapshot("one"), fault.CodeSnapshot)
	if err := h.Write(0, "last"); err != nil {
		t.Error(err)
	}
}

// readSnapshot returns the first bytes of a snapshot.
func readSnapshot(t *testing.T, img *Image, name string, length int) string {
	t.Helper()
	ioctx, err := img.conn.pool(img.volume)
	if err != nil {
		t.Fatal(err)
	}
	at, err := rbd.OpenImageReadOnly(ioctx, img.volume.Image, ceph.OwnPrefix+name)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = at.Close() }()
	text := make([]byte, length)
	if _, err := at.ReadAt(text, 0); err != nil {
		t.Error(err)
	}
	return string(text)
}

// TestForeignSnapshot: keepone lists the snapshots of others, and does not remove them.
func TestForeignSnapshot(t *testing.T) {
	w := world{freshImage(t, ownFeatures...)}
	img := w.Control(t).(*Image)
	tool(t, "rbd", "snap", "create", w.volume.Name()+"@monday")
	all, err := img.Snapshots()
	if err != nil || len(all) != 1 || all[0].Name != "monday" || all[0].Own {
		t.Fatalf("snapshots: %+v, %v", all, err)
	}
	wantCode(t, img.RemoveSnapshot("monday"), fault.CodeSnapshot)
	if out := tool(t, "rbd", "snap", "ls", w.volume.Name()); !strings.Contains(out, "monday") {
		t.Errorf("it was removed: %s", out)
	}
}

// TestSnapshotThatIsNotReady: a snapshot can be dropped before and after it was added.
func TestSnapshotThatIsNotReady(t *testing.T) {
	w := world{freshImage(t, ownFeatures...)}
	img := w.Control(t).(*Image)
	for _, added := range []bool{false, true} {
		s, err := img.PrepareSnapshot("x")
		if err == nil && added {
			err = s.Add()
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Drop(); err != nil {
			t.Error(err)
		}
		if all, err := img.Snapshots(); err != nil || len(all) != 0 {
			t.Errorf("added %t: %+v, %v", added, all, err)
		}
	}
}
