// Package takeover exports the protocol by which a volume changes holders. The implementation is in
// internal/base/takeover, below the drivers that use it. This package keeps the released path.
package takeover

import (
	"context"

	"github.com/keepone-ha/keepone/internal/base/takeover"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/worker"
)

type (
	// Storage is a volume that a node can cut off or take over. RBD and LUN implement it.
	Storage = takeover.Storage

	// RBD is the Storage for a Ceph image.
	RBD = takeover.RBD
	// Image is an RBD image on a control connection.
	Image = takeover.Image
	// Holder is the new holder's data client.
	Holder = takeover.Holder
	// Clients lists the lock owners and watchers of an image.
	Clients = takeover.Clients
	// Address is the entity address of a Ceph client.
	Address = takeover.Address

	// LUN is the Storage for a LUN with SCSI-3 persistent reservations.
	LUN = takeover.LUN
	// Unit executes reservation commands on the paths of one node.
	Unit = takeover.Unit
	// AbortTester is a Unit whose target may lack PREEMPT AND ABORT.
	AbortTester = takeover.AbortTester
	// Reservation is the reservation state that one path reports.
	Reservation = takeover.Reservation
	// Key is a reservation key.
	Key = takeover.Key
)

// The errors of a Unit, and the reasons why a target gives no storage proof.
var (
	ErrConflict       = takeover.ErrConflict
	ErrNoReservations = takeover.ErrNoReservations
	ErrNotLasting     = takeover.ErrNotLasting
	ErrNoAbort        = takeover.ErrNoAbort
)

// CutOff makes sure that no client of the old holder can write to the image (I6).
func CutOff(ctx context.Context, img Image, order worker.CutOff) (worker.CutOffDid, error) {
	return takeover.CutOff(ctx, img, order)
}

// Clear calls CutOff until no client of the old holder watches the image.
func Clear(ctx context.Context, img Image, order worker.CutOff) error {
	return takeover.Clear(ctx, img, order)
}

// Acquire locks the image for the new holder after CutOff, and checks the epoch again (I1, I2).
func Acquire(ctx context.Context, h Holder, epoch core.Epoch, ready func(context.Context) error) error {
	return takeover.Acquire(ctx, h, epoch, ready)
}

// ParseAddress parses an entity address as Ceph prints it.
func ParseAddress(text string) (Address, bool) { return takeover.ParseAddress(text) }

// NewKey returns the reservation key of a holder or of a fence.
func NewKey(owner, node string, epoch core.Epoch, holder bool) Key {
	return takeover.NewKey(owner, node, epoch, holder)
}

// Stranger returns the message for a reservation key that does not belong to the service.
func Stranger(key Key) string { return takeover.Stranger(key) }
