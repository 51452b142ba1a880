// Package takeover defines the steps by which a volume changes holders: how the old holder is cut off, and what
// the new one does before its first read. It does no I/O itself. takeover.go contains the steps for an RBD image,
// and lun.go those for a LUN. The packages rbd and lun implement its interfaces.
// storage/takeover/takeovertest contains the tests that they and their fakes must pass.
package takeover

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// Image is an image on a control connection, which never writes the image's data.
type Image interface {
	// RaiseEpoch atomically sets the image's epoch to `to` unless it is higher, and returns the
	// image's epoch. It never lowers it (I2).
	RaiseEpoch(ctx context.Context, to core.Epoch) (core.Epoch, error)
	// Clients lists the owners of the exclusive lock and the watchers of the image, without this
	// connection.
	Clients(ctx context.Context) (Clients, error)
	// Blocklist blocklists the addresses for years. It returns an osdmap epoch that includes them
	// all, when this connection has that osdmap.
	Blocklist(ctx context.Context, addresses []string) (osdmapEpoch uint64, err error)
	// Break breaks an owner's lock. It is not an error if the owner has lost it meanwhile.
	Break(ctx context.Context, owner string) error
}

// Clients lists the lock owners and watchers of an image, as IP:0/NONCE.
type Clients struct {
	Owners   []string
	Watchers []string
	// Job is the client of the last job that copied the image, or "". It is cut off like the old holder, because nothing else
	// frees the lock of a job that was interrupted.
	Job string
}

// Holder is the new holder's data client.
type Holder interface {
	// Barrier returns when this client has the latest osdmap. From then on no OSD that it talks to
	// accepts writes of a client that was blocklisted before the call (I6).
	Barrier(ctx context.Context) error
	// Lock takes the exclusive lock in managed mode, or fails at once if another client has it.
	Lock(ctx context.Context) error
	Unlock(ctx context.Context) error
	RaiseEpoch(ctx context.Context, to core.Epoch) (core.Epoch, error)
}

const (
	// maxRounds limits the rounds of CutOff. Each round cuts off the clients that came since the last one. The old
	// holder can't keep creating new ones.
	maxRounds = 40
	// roundPause is the polling interval when only a watch is left that its OSD has not dropped yet.
	roundPause = 5 * time.Millisecond
	// watchPause is the polling interval of a new holder that waits for a watch to disappear. The OSD drops it
	// immediately, or after 30 s.
	watchPause = 500 * time.Millisecond
	// osdmapPause is the polling interval for a monitor that is behind the others.
	osdmapPause = 20 * time.Millisecond
)

// CutOff makes sure that no client of the old holder can write (I6). The order is essential: raise the epoch;
// blocklist the owners and break their locks until none is left; wait for the barrier; check again. If the
// response has watchers, clients of the old holder are still connected, and there is not a proof. After a Failure
// with CodeImageStranger or CodeEpochAhead no client was cut off.
func CutOff(ctx context.Context, img Image, order storage.CutOff) (storage.CutOffDid, error) {
	var did storage.CutOffDid
	// I2: the epoch is raised first. A client that takes the lock after the last check then reads the epoch, and
	// releases the lock.
	stored, err := img.RaiseEpoch(ctx, order.Epoch)
	if err != nil {
		return did, fmt.Errorf("write epoch into image: %w", err)
	}
	if stored > order.Epoch {
		return did, epochAheadError(order.Epoch, stored)
	}
	theirs := newClientSet(order.Addresses, order.From)
	done := map[string]bool{}
	for round := 1; ; round++ {
		clients, err := img.Clients(ctx)
		if err != nil {
			return did, fmt.Errorf("list clients of image: %w", err)
		}
		if slices.Contains(clients.Owners, clients.Job) {
			theirs.addresses[canonical(clients.Job)] = true
		}
		if stranger := theirs.foreign(clients.Owners); stranger != "" {
			return did, foreignOwnerError(order.Volume, stranger)
		}
		did.Watchers = theirs.among(clients.Watchers)
		if err := cutRound(ctx, img, order.Addresses, clients.Owners, done, &did); err != nil {
			return did, err
		}
		if round > 1 && len(clients.Owners) == 0 && len(did.Watchers) == 0 {
			return did, nil
		}
		if round == maxRounds {
			return did, remainingOwnersError(clients.Owners)
		}
		if round > 2 {
			if err := clock.Pause(ctx, roundPause); err != nil {
				return did, fmt.Errorf("cut off old holder: %w", err)
			}
		}
	}
}

// Clear is CutOff for the new holder, before it takes the lock. It waits until none of the old
// holder's clients watches the image. Otherwise every candidate would fail in turn because of the
// same watch.
func Clear(ctx context.Context, img Image, order storage.CutOff) error {
	watch := ""
	for {
		did, err := CutOff(ctx, img, order)
		if err == nil && len(did.Watchers) == 0 {
			return nil
		}
		if err == nil {
			watch = fmt.Sprint(did.Watchers)
			err = clock.Pause(ctx, watchPause)
		}
		switch {
		case err != nil && ctx.Err() != nil && watch != "":
			return &fault.Failure{Code: fault.CodeUnknown, Message: "clients of the last holder still watch the image: " + watch}
		case err != nil:
			return err
		}
	}
}

// cutRound blocklists the clients that are not blocklisted yet, and then breaks their locks.
// Breaking a lock alone does not stop writes (I6).
func cutRound(ctx context.Context, img Image, committed, owners []string, done map[string]bool, did *storage.CutOffDid) error {
	var fresh []string
	for _, list := range [][]string{committed, owners, did.Watchers} {
		for _, address := range list {
			if !done[canonical(address)] {
				done[canonical(address)] = true
				fresh = append(fresh, address)
			}
		}
	}
	if len(fresh) > 0 {
		epoch, err := img.Blocklist(ctx, fresh)
		if err != nil {
			return fmt.Errorf("blocklist %v: %w", fresh, err)
		}
		did.Blocklisted = append(did.Blocklisted, fresh...)
		did.OSDMapEpoch = epoch
	}
	for _, owner := range owners {
		if err := img.Break(ctx, owner); err != nil {
			return fmt.Errorf("break lock of %s: %w", owner, err)
		}
		did.Broken = append(did.Broken, owner)
	}
	return nil
}

// AwaitOSDMap polls a client's monitor until it reports an osdmap epoch of at least known (I6).
func AwaitOSDMap(ctx context.Context, known uint64, current func() (uint64, error)) error {
	for {
		epoch, err := current()
		if err != nil {
			return err
		}
		if epoch >= known {
			return nil
		}
		if err := clock.Pause(ctx, osdmapPause); err != nil {
			return err
		}
	}
}

// Acquire takes the image for the new holder after CutOff: barrier, lock, and then a second check
// of the epoch, because a later grant may exist by now (I1, I2). ready checks lease and tombstone
// right before the lock. After an error the lock is not held, or its state is unknown if the error
// says so.
func Acquire(ctx context.Context, h Holder, epoch core.Epoch, ready func(context.Context) error) error {
	if err := h.Barrier(ctx); err != nil {
		return fmt.Errorf("wait for osdmap: %w", err)
	}
	if err := ready(ctx); err != nil {
		return err
	}
	if err := h.Lock(ctx); err != nil {
		return fmt.Errorf("take exclusive lock: %w", err)
	}
	stored, err := h.RaiseEpoch(ctx, epoch)
	if err == nil && stored > epoch {
		err = epochAheadError(epoch, stored)
	}
	if err == nil {
		return nil
	}
	if failed := h.Unlock(ctx); failed != nil {
		return fmt.Errorf("%w; release lock: %w", err, failed)
	}
	return err
}

func epochAheadError(ours, stored core.Epoch) error {
	return &fault.Failure{
		Code: fault.CodeEpochAhead,
		Message: fmt.Sprintf("the image carries epoch %d, but this start has epoch %d: a later holder has taken it over; a cluster that was recovered "+
			"or restored continues with a higher epoch once the last holder is proven to be off", stored, ours),
	}
}

func foreignOwnerError(volume core.VolumeSpec, owner string) error {
	return &fault.Failure{
		Code: fault.CodeImageStranger,
		Message: fmt.Sprintf("image %s/%s is locked by %s, which is not a client of the last holder: nothing was touched; find out "+
			"what runs there, and if it can be cut off safely, run keepone volume claim", volume.Pool, volume.Image, owner),
	}
}

func remainingOwnersError(owners []string) error {
	if len(owners) == 0 {
		return nil // the response names the remaining watchers
	}
	return &fault.Failure{
		Code:    fault.CodeUnknown,
		Message: fmt.Sprintf("the image is locked again by %v after each attempt to break the lock", owners),
	}
}
