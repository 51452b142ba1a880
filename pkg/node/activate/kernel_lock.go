package activate

import (
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// TrackKernelLock calls mapImage, which maps the plan's image with the kernel's client, and returns its
// result. It marks the run for as long as it is unknown who holds the image's lock. inspect reads the
// image's state from Ceph.
//
// The kernel releases the lock of a failed mapping with a request that a fatal signal cancels, and that
// fails if Ceph does not respond. It drops its client in both cases, so that neither a process nor a
// device shows the lock. A stop that finds the mark does not report the volume as vacated (I3), and the
// cluster breaks the lock. Otherwise every later holder would refuse the image as locked by a stranger.
func TrackKernelLock(plan helper.Plan, mapImage func() (helper.Mapped, error), inspect func() (*storage.Image, error)) (helper.Mapped, error) {
	mark := func(kind release.MarkKind) error {
		return release.Mark(plan.Run, plan.Service, plan.Epoch, plan.Attempt, kind, "")
	}
	if err := mark(release.MarkLocking); err != nil {
		return helper.Mapped{}, err
	}
	mapped, err := mapImage()
	if err == nil || isLockReleased(err, inspect) {
		_ = mark(release.MarkLockKnown) // without this mark, the next stop costs a needless blocklist entry
	}
	return mapped, err
}

// isLockReleased reports whether a mapping that has failed with mapErr has certainly left no lock.
func isLockReleased(mapErr error, inspect func() (*storage.Image, error)) bool {
	if fault.HasCode(mapErr, fault.CodeImageStranger) {
		return true // another client has kept the lock
	}
	seen, err := inspect()
	if err != nil {
		return fault.HasCode(err, fault.CodeImageMissing)
	}
	return len(seen.Owners) == 0
}
