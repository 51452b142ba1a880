// Package rollback exports the rules by which a volume is rolled back to a snapshot. The implementation
// is in internal/base/rollback, below the drivers that use it. This package keeps the released path.
package rollback

import (
	"context"

	"github.com/keepone-ha/keepone/internal/base/rollback"
	"github.com/keepone-ha/keepone/pkg/base/ceph"
)

// Image is a volume with its snapshots and its stored rollback request.
type Image = rollback.Image

// Order stores a request to roll the image back to snapshot to. The current state is kept as snapshot saved.
func Order(ctx context.Context, img Image, to, saved string) error {
	return rollback.Order(ctx, img, to, saved)
}

// Check returns a failure with CodeRollback if the image must be rolled back before it is used.
func Check(ctx context.Context, img Image, requested bool) error {
	return rollback.Check(ctx, img, requested)
}

// MayKeep returns the stored request, and an error if a rollback in progress forbids a new snapshot.
func MayKeep(ctx context.Context, img Image) (order string, err error) {
	return rollback.MayKeep(ctx, img)
}

// MayRemove returns an error if a rollback in progress needs the snapshot.
func MayRemove(ctx context.Context, img Image, s ceph.Snapshot) error {
	return rollback.MayRemove(ctx, img, s)
}

// Carry executes or resumes the stored request. The caller holds the image's lock.
func Carry(ctx context.Context, img Image) (note string, err error) {
	return rollback.Carry(ctx, img)
}
