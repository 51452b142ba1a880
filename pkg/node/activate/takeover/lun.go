package takeover

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/worker"
)

// Under a reservation of the type "write exclusive, registrants only" every node with a key can write. So:
//
//   - A node registers only while it has no device over the LUN that could write. The caller makes sure of that,
//     and that no other process of the node changes keys meanwhile.
//   - The reservation is never released, also not by a stop: a holder that has hung since before may go on at any
//     time. It passes from key to key.

// Unit is a LUN on the paths of one node that answer.
type Unit interface {
	// Reservations returns what each path reports.
	Reservations(ctx context.Context) ([]Reservation, error)
	// Register gives each path the key, whichever it had. 0 removes it.
	Register(ctx context.Context, key Key) error
	// Preempt removes another key from all paths of all nodes, aborts their commands, and takes their reservation.
	Preempt(ctx context.Context, own, other Key) error
	Reserve(ctx context.Context, own Key) error
	// Epoch and SetEpoch use the LUN's own area. Only a registered node can write it.
	Epoch(ctx context.Context) (core.Epoch, error)
	SetEpoch(ctx context.Context, epoch core.Epoch) error
}

// Reservation is the state of a LUN.
type Reservation struct {
	Keys    []Key // one for each path of each node
	Holder  Key   // 0: there is no reservation
	Lasting bool  // the target keeps all that without power (APTPL)
}

var (
	// ErrConflict is SCSI's RESERVATION CONFLICT: the keys are not as expected any more.
	ErrConflict = errors.New("reservation conflict")
	// ErrNoReservations is returned by a target that does not have them.
	ErrNoReservations = errors.New("the target has no persistent reservations")
)

// LUN is a Storage that SCSI-3 persistent reservations guard.
type LUN struct {
	Unit Unit
	Node string
	// Claim preempts the keys of strangers too. An operator has confirmed that.
	Claim bool
}

// CutOff implements Storage. This node keeps the reservation until the next holder takes it.
func (l LUN) CutOff(ctx context.Context, order worker.CutOff) (worker.CutOffDid, error) {
	did, lasting, err := l.reserve(ctx, NewKey(order.Volume.Owner, l.Node, order.Epoch, false), always)
	if err == nil && !lasting { // I6: after a power cut of the target the old holder could write again
		err = errors.New("the target does not keep reservations without power")
	} else if !errors.Is(err, ErrNoReservations) {
		return did, err
	}
	return did, &worker.Failure{Code: worker.CodeNoCap, Message: err.Error() + ", so only the BMC can prove that the holder is gone"}
}

// Take implements Storage. On a target without reservations only the epoch is checked: the fencing policy then
// has proven that the last holder is off.
func (l LUN) Take(ctx context.Context, order worker.CutOff, ready func(context.Context) error) error {
	return l.take(ctx, NewKey(order.Volume.Owner, l.Node, order.Epoch, true), ready)
}

// Borrow is Take for a job on the volume of a stopped service. The holder of the same epoch may take it away.
func (l LUN) Borrow(ctx context.Context, order worker.CutOff) error {
	return l.take(ctx, NewKey(order.Volume.Owner, l.Node, order.Epoch, false), always)
}

func (l LUN) take(ctx context.Context, own Key, ready func(context.Context) error) error {
	_, _, err := l.reserve(ctx, own, ready)
	if errors.Is(err, ErrNoReservations) {
		if err = ready(ctx); err == nil {
			err = l.raise(ctx, own.Epoch())
		}
	}
	return err
}

// Rejoin registers a holder's key again: on a path that was away, or on a target that has lost it. The holder's
// device must be suspended, and may only be resumed after nil. A holder that was replaced has no key then.
func (l LUN) Rejoin(ctx context.Context, own Key) error {
	_, _, err := l.reserve(ctx, own, always)
	if failure, is := errors.AsType[*worker.Failure](err); !is || failure.Code != worker.CodeEpochAhead && failure.Code != worker.CodeImageStranger {
		return err
	}
	seen, err := l.Unit.Reservations(ctx)
	if err != nil {
		return err
	}
	carried, err := l.Unit.Epoch(ctx)
	if err != nil || seen[0].Holder == own && carried <= own.Epoch() { // no node has replaced it so far
		return err
	}
	return l.Unit.Register(ctx, 0)
}

func always(context.Context) error { return nil }

// reserve ends with own as the only key on every path, with the reservation, and with its epoch on the LUN.
func (l LUN) reserve(ctx context.Context, own Key, ready func(context.Context) error) (did worker.CutOffDid, lasting bool, err error) {
	// I2: the new key replaces the one that this node has, which may be that of a later grant.
	if _, _, err := l.look(ctx, own); err != nil {
		return did, false, err
	}
	if err := ready(ctx); err != nil {
		return did, false, err
	}
	if err := l.Unit.Register(ctx, own); err != nil {
		return did, false, fmt.Errorf("register key %s: %w", own, err)
	}
	for range maxRounds {
		seen, others, err := l.look(ctx, own) // I2: again, because another node may have been faster
		switch {
		case err != nil:
			return did, false, err
		case slices.ContainsFunc(seen, func(r Reservation) bool { return !slices.Contains(r.Keys, own) }):
			return did, false, fmt.Errorf("another node has removed the key %s", own)
		case len(others) > 0:
			if err = l.Unit.Preempt(ctx, own, others[0]); err == nil {
				did.Preempted = append(did.Preempted, others[0].String())
			}
		case slices.ContainsFunc(seen, func(r Reservation) bool { return r.Holder != own }):
			err = l.Unit.Reserve(ctx, own)
		default:
			did.Reserved = own.String()
			return did, seen[0].Lasting, l.raise(ctx, own.Epoch())
		}
		if err != nil && !errors.Is(err, ErrConflict) {
			return did, false, fmt.Errorf("take the reservation: %w", err)
		}
	}
	return did, false, errors.New("the LUN has other keys again after each attempt to remove them")
}

// look returns the other keys. It fails if one of them must stay.
func (l LUN) look(ctx context.Context, own Key) (seen []Reservation, others []Key, err error) {
	if seen, err = l.Unit.Reservations(ctx); err != nil {
		return nil, nil, err
	}
	for _, r := range seen {
		others = append(others, slices.DeleteFunc(slices.Clone(r.Keys), func(k Key) bool { return k == own })...)
	}
	for _, key := range others {
		switch {
		case !key.Related(own) && !l.Claim:
			return nil, nil, &worker.Failure{Code: worker.CodeImageStranger, Message: Stranger(key)}
		case key.Related(own) && !key.yields(own):
			return nil, nil, aheadOf(own.Epoch(), key.Epoch())
		}
	}
	carried, err := l.Unit.Epoch(ctx)
	if err == nil && carried > own.Epoch() { // I2: the target may have lost its keys
		err = aheadOf(own.Epoch(), carried)
	}
	return seen, others, err
}

func (l LUN) raise(ctx context.Context, to core.Epoch) error {
	carried, err := l.Unit.Epoch(ctx)
	switch {
	case err != nil || carried == to:
		return err
	case carried > to:
		return aheadOf(to, carried)
	}
	return l.Unit.SetEpoch(ctx, to)
}

// Stranger says what to do about a key that is not of the service.
func Stranger(key Key) string {
	return fmt.Sprintf("the LUN has the key %s, which is not of this service: find out which machine uses it. If that may be cut off, run `keepone volume claim`", key)
}
