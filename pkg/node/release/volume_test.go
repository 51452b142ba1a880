package release

import (
	"testing"

	"golang.org/x/sys/unix"
)

// TestShutDownXFSIsNotVacated: after its device has refused a write, XFS may be synced and
// unmounted without an error. The volume is still not vacated, also by a second stop (I8).
func TestShutDownXFSIsNotVacated(t *testing.T) {
	t.Parallel()
	r := exampleRecord()
	r.Storage.Kind, r.Storage.Pool, r.Storage.Image = KindKRBD, "rbd", "one"
	for _, err := range []error{nil, unix.EIO} {
		dir, w := t.TempDir(), newFakeHost()
		w.readErr = err
		if err := r.Save(dir); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			res := w.host().stop(t.Context(), dir, r, Options{}.withDefaults())
			if res.Vacated != (err == nil) || !res.Contained || w.mapped {
				t.Errorf("device read returns %v: %+v, mapped %t", err, res, w.mapped)
			}
		}
	}
}
