package activate

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage"
)

func isLocking(t *testing.T, plan helper.Plan) bool {
	t.Helper()
	marks, err := release.ReadMarks(plan.Run, plan.Service, plan.Epoch, plan.Attempt)
	if err != nil {
		t.Fatal(err)
	}
	return marks.Locking
}

func TestTrackKernelLock(t *testing.T) {
	t.Parallel()
	killed := fail(fault.CodeUnknown, "run rbd: signal: killed")
	missing := fail(fault.CodeImageMissing, "no such image")
	owners := []string{"10.0.0.1:0/7"}
	for name, tt := range map[string]struct {
		mapErr, inspectErr error
		owners             []string
		staysMarked        bool
	}{
		"mapped":                  {owners: owners},
		"killed before the lock":  {mapErr: killed},
		"killed with the lock":    {mapErr: killed, owners: owners, staysMarked: true},
		"Ceph does not respond":   {mapErr: killed, inspectErr: fail(fault.CodeCephAway, "timeout"), staysMarked: true},
		"the image was removed":   {mapErr: missing, inspectErr: missing},
		"another client holds it": {mapErr: fail(fault.CodeImageStranger, "read-only file system"), owners: owners},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			plan := helper.Plan{Run: t.TempDir(), Service: "one", Epoch: 3, Attempt: 1}
			mapImage := func() (helper.Mapped, error) {
				if !isLocking(t, plan) {
					t.Error("the image is mapped before the run is marked")
				}
				return helper.Mapped{Device: "/dev/rbd0"}, tt.mapErr
			}
			inspect := func() (*storage.Image, error) { return &storage.Image{Owners: tt.owners}, tt.inspectErr }
			mapped, err := TrackKernelLock(plan, mapImage, inspect)
			if mapped.Device != "/dev/rbd0" || !errors.Is(err, tt.mapErr) {
				t.Errorf("got device %q and error %v", mapped.Device, err)
			}
			if marked := isLocking(t, plan); marked != tt.staysMarked {
				t.Errorf("marked: %t, want %t", marked, tt.staysMarked)
			}
		})
	}
}

func TestKernelDoesNotLockWithoutTheMark(t *testing.T) {
	t.Parallel()
	plan := helper.Plan{Run: filepath.Join(t.TempDir(), "file"), Service: "one", Epoch: 3, Attempt: 1}
	if err := os.WriteFile(plan.Run, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	mapImage := func() (helper.Mapped, error) {
		t.Error("the image is mapped although the mark can't be written")
		return helper.Mapped{}, nil
	}
	if _, err := TrackKernelLock(plan, mapImage, nil); err == nil {
		t.Error("no error")
	}
}
