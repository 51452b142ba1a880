package takeovertest

import (
	"context"
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

// This file is a fake target with the rules of SPC-4 for reservations of the type "write exclusive, registrants only".
// pkg/storage/lun is tested with tgt, and the lab case vm/lun has the kernel's own target.

type nexus struct {
	node string
	path int
}

// Target is a fake SCSI target with one LUN. It is not safe for concurrent use.
type Target struct {
	Epoch    *core.Epoch // of its first block
	Volatile bool        // it has no APTPL
	NoAbort  bool        // it has only the plain PREEMPT
	Bare     bool        // it has no reservations
	keys     map[nexus]takeover.Key
	holder   nexus // zero if there is no reservation
}

// NewTarget returns a target without keys.
func NewTarget(epoch *core.Epoch) *Target {
	return &Target{Epoch: epoch, keys: map[nexus]takeover.Key{}}
}

// Forget loses all keys, as a power cut of a target without APTPL does.
func (t *Target) Forget() { clear(t.keys); t.holder = nexus{} }

// Keys returns the key of each path of each node.
func (t *Target) Keys() []takeover.Key { return slices.Sorted(maps.Values(t.keys)) }

// Takes reports whether a write on a path of a node succeeds.
func (t *Target) Takes(node string, path int) bool {
	return t.holder == nexus{} || t.keys[nexus{node, path}] != 0
}

// Unit implements takeover.Unit for some paths of a node.
type Unit struct {
	*Target
	Node  string
	Paths []int
	// Before is called before each command, and may fail it.
	Before func(context.Context) error
}

// Reservations implements takeover.Unit.
func (u Unit) Reservations(ctx context.Context) (all []takeover.Reservation, err error) {
	for range u.Paths {
		if err := u.Before(ctx); err != nil {
			return nil, err
		}
		if u.Bare {
			return nil, takeover.ErrNoReservations
		}
		all = append(all, takeover.Reservation{Keys: u.Keys(), Holder: u.keys[u.holder], Lasting: !u.Volatile})
	}
	return all, nil
}

// Register implements takeover.Unit.
func (u Unit) Register(ctx context.Context, key takeover.Key) error {
	for _, path := range u.Paths {
		if err := u.Before(ctx); err != nil {
			return err
		}
		at := nexus{u.Node, path}
		if key != 0 {
			u.keys[at] = key
			continue
		}
		delete(u.keys, at)
		if u.holder == at {
			u.holder = nexus{}
		}
	}
	return nil
}

// as runs a command that needs the key on the first path.
func (u Unit) as(ctx context.Context, own takeover.Key, do func(nexus) bool) error {
	err := u.Before(ctx)
	if at := (nexus{u.Node, u.Paths[0]}); err == nil && (u.keys[at] != own || !do(at)) {
		return takeover.ErrConflict
	}
	return err
}

// Preempt implements takeover.Unit.
func (u Unit) Preempt(ctx context.Context, own, other takeover.Key) error {
	return u.as(ctx, own, func(at nexus) bool {
		if u.keys[u.holder] == other {
			u.holder = at
		}
		had := len(u.keys)
		maps.DeleteFunc(u.keys, func(_ nexus, key takeover.Key) bool { return key == other })
		return len(u.keys) < had
	})
}

// CanAbort implements takeover.AbortTester.
func (u Unit) CanAbort(ctx context.Context, _ takeover.Key) (bool, error) {
	if err := u.Before(ctx); err != nil {
		return false, err
	}
	return !u.NoAbort, nil
}

// Reserve implements takeover.Unit.
func (u Unit) Reserve(ctx context.Context, own takeover.Key) error {
	return u.as(ctx, own, func(at nexus) bool {
		if u.holder == (nexus{}) {
			u.holder = at
		}
		return u.holder == at
	})
}

// Epoch implements takeover.Unit.
func (u Unit) Epoch(ctx context.Context) (core.Epoch, error) {
	err := u.Before(ctx)
	return *u.Target.Epoch, err
}

// SetEpoch implements takeover.Unit.
func (u Unit) SetEpoch(ctx context.Context, epoch core.Epoch) error {
	err := u.Before(ctx)
	if err == nil && !u.Takes(u.Node, u.Paths[0]) {
		err = takeover.ErrConflict
	}
	if err == nil {
		*u.Target.Epoch = epoch
	}
	return err
}
