//go:build lab

package rbd

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/internal/fault"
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
