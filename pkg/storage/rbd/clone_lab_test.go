//go:build cgo && lab

package rbd

import (
	"context"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

// TestClone: a snapshot is cloned beside the image's holder, which keeps its lock. The clone has the
// data pool of the image. Only a clone of the image is removed.
func TestClone(t *testing.T) {
	newPool(t, "clones")
	w := world{freshImage(t, append(ownFeatures, "--data-pool", "clones")...)}
	h := w.Holder(t).(holder)
	if err := takeover.Acquire(t.Context(), h, 1, func(context.Context) error { return nil }); err != nil {
		t.Fatal(err)
	}
	if err := h.Write(0, "before"); err != nil {
		t.Fatal(err)
	}
	img := w.Control(t).(*Image)
	s, err := img.PrepareSnapshot("monday")
	if err == nil {
		err = s.Add()
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := h.Write(0, "later"); err != nil {
		t.Fatal(err)
	}
	parent := img.volume
	name := parent.Image + ".rehearsal"
	wantCode(t, img.conn.Clone(parent, "friday", name), fault.CodeSnapshot)
	if err := img.conn.Clone(parent, "monday", name); err != nil {
		t.Fatal(err)
	}
	copied := parent
	copied.Image = name
	if info := tool(t, "rbd", "info", copied.Name()); !strings.Contains(info, "data_pool: clones") || !strings.Contains(info, "parent: "+parent.Name()+"@") {
		t.Errorf("the clone: %s", info)
	}
	clone, err := img.conn.Open(copied)
	if err != nil {
		t.Fatal(err)
	}
	text := make([]byte, len("before"))
	if _, err := clone.img.ReadAt(text, 0); err != nil || string(text) != "before" {
		t.Errorf("the clone begins with %q, %v", text, err)
	}
	if err := clone.Close(); err != nil {
		t.Error(err)
	}
	wantCode(t, img.conn.RemoveClone(t.Context(), parent, parent.Image), fault.CodeImageExists)
	for range 2 {
		if err := img.conn.RemoveClone(t.Context(), parent, name); err != nil {
			t.Error(err)
		}
	}
	if err := img.RemoveSnapshot("monday"); err != nil {
		t.Error(err)
	}
	if err := h.Write(0, "last"); err != nil {
		t.Error(err)
	}
}

// TestCloneInTheTrash: the pool moves removed images to its trash, where a clone keeps its snapshot. It
// is deleted there, also if the first attempt was interrupted. Images of others stay.
func TestCloneInTheTrash(t *testing.T) {
	w := world{freshImage(t, ownFeatures...)}
	img := w.Control(t).(*Image)
	if err := img.takeSnapshot("monday"); err != nil {
		t.Fatal(err)
	}
	tool(t, "rbd", "config", "pool", "set", img.volume.Pool, "rbd_move_to_trash_on_remove", "true")
	defer tool(t, "rbd", "config", "pool", "remove", img.volume.Pool, "rbd_move_to_trash_on_remove")
	parent, name := img.volume, img.volume.Image+".rehearsal"
	tool(t, "rbd", "create", "--size", "1M", parent.Pool+"/"+name)
	tool(t, "rbd", "rm", "--no-progress", parent.Pool+"/"+name)
	for _, interrupted := range []bool{false, true} {
		if err := img.conn.Clone(parent, "monday", name); err != nil {
			t.Fatal(err)
		}
		if interrupted {
			tool(t, "rbd", "rm", "--no-progress", parent.Pool+"/"+name)
		}
		if err := img.conn.RemoveClone(t.Context(), parent, name); err != nil {
			t.Error(err)
		}
		if left := strings.Count(tool(t, "rbd", "trash", "ls", parent.Pool), name); left != 1 {
			t.Errorf("interrupted %t: %d images of that name are in the trash, want the other one alone", interrupted, left)
		}
	}
	if err := img.RemoveSnapshot("monday"); err != nil {
		t.Error(err)
	}
}
