package takeover

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/storage"
)

// Storage is a volume as one node sees it. takeovertest.RunStorage tests the contract for each kind of storage.
type Storage interface {
	// CutOff returns when no holder below order.Epoch can change what the next one reads or writes (I6).
	CutOff(ctx context.Context, order storage.CutOff) (storage.CutOffDid, error)
	// Take does the same, and then lets this node write. It refuses a volume that has a higher epoch (I2). ready
	// checks lease and tombstone right before the change.
	Take(ctx context.Context, order storage.CutOff, ready func(context.Context) error) error
}

// RBD is an image of Ceph. Holder is only needed for Take.
type RBD struct {
	Image  Image
	Holder Holder
}

// CutOff implements Storage.
func (r RBD) CutOff(ctx context.Context, order storage.CutOff) (storage.CutOffDid, error) {
	return CutOff(ctx, r.Image, order)
}

// Take implements Storage.
func (r RBD) Take(ctx context.Context, order storage.CutOff, ready func(context.Context) error) error {
	if err := Clear(ctx, r.Image, order); err != nil {
		return err
	}
	return Acquire(ctx, r.Holder, order.Epoch, ready)
}
