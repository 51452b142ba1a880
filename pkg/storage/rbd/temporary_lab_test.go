//go:build cgo && lab

package rbd

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/fault"
)

// TestTemporary: a temporary image is removed only for the image that it belongs to. An existing image
// is not replaced.
func TestTemporary(t *testing.T) {
	w := world{freshImage(t, ownFeatures...)}
	img := w.Control(t).(*Image)
	volume, name := img.volume, img.volume.Image+".rehearsal"
	made, err := img.conn.CreateTemporary(volume, name)
	if err != nil {
		t.Fatal(err)
	}
	if err := made.img.Resize(1 << 20); err != nil {
		t.Error(err)
	}
	if err := made.Close(); err != nil {
		t.Error(err)
	}
	_, err = img.conn.CreateTemporary(volume, name)
	wantCode(t, err, fault.CodeImageExists)
	_, err = img.conn.CreateTemporary(volume, volume.Image)
	wantCode(t, err, fault.CodeImageExists)
	other := volume
	other.Image = "other"
	wantCode(t, img.conn.RemoveClone(t.Context(), other, name), fault.CodeImageExists)
	for range 2 {
		if err := img.conn.RemoveClone(t.Context(), volume, name); err != nil {
			t.Error(err)
		}
	}
}

// TestRemoveCloneAfterInterruptedCreation: librbd adds the name to the pool's directory, then writes the ID
// object, and then the header. The name is free again wherever a power cut has interrupted that.
func TestRemoveCloneAfterInterruptedCreation(t *testing.T) {
	for _, test := range []struct {
		name        string
		hasIDObject bool
	}{
		{name: "before the ID object"},
		{name: "before the header", hasIDObject: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := world{freshImage(t, ownFeatures...)}
			img := w.Control(t).(*Image)
			volume, name := img.volume, img.volume.Image+".rehearsal"
			id := createTemporary(t, img, name)
			tool(t, "rados", "--pool", volume.Pool, "rm", "rbd_header."+id)
			if !test.hasIDObject {
				tool(t, "rados", "--pool", volume.Pool, "rm", "rbd_id."+name)
			}

			if err := img.conn.RemoveClone(t.Context(), volume, name); err != nil {
				t.Fatal(err)
			}
			if listed := strings.Fields(tool(t, "rbd", "ls", volume.Pool)); slices.Contains(listed, name) {
				t.Errorf("the pool still lists %s", name)
			}
			createTemporary(t, img, name)
		})
	}
}

// createTemporary creates a temporary image for the given one, and returns its ID.
func createTemporary(t *testing.T, of *Image, name string) string {
	t.Helper()
	made, err := of.conn.CreateTemporary(of.volume, name)
	if err != nil {
		t.Fatal(err)
	}
	id, err := made.img.GetId()
	if err := errors.Join(err, made.Close()); err != nil {
		t.Fatal(err)
	}
	return id
}

// TestCreateKeepsImageWithoutHeader: a service's image without a header may still have data, so only the
// operator removes it. The command in the message frees the name.
func TestCreateKeepsImageWithoutHeader(t *testing.T) {
	w := world{freshImage(t, ownFeatures...)}
	img := w.Control(t).(*Image)
	volume := img.volume
	volume.Image += ".other"
	id := createTemporary(t, img, volume.Image)
	tool(t, "rados", "--pool", volume.Pool, "rm", "rbd_header."+id)

	err := img.conn.Create(volume)
	wantCode(t, err, fault.CodeImageUnfinished)
	if advice := "`rbd --id " + img.conn.user + " rm " + volume.Name() + "`"; err == nil || !strings.Contains(err.Error(), advice) {
		t.Errorf("got %v, want the advice %s", err, advice)
	}
	tool(t, "rbd", "rm", "--no-progress", volume.Name())
	if err := img.conn.Create(volume); err != nil {
		t.Error(err)
	}
}
