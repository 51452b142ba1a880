package takeover

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// Under a reservation of the type "write exclusive, registrants only" every node with a key can write. So:
//
//   - A node registers only while it has no device over the LUN that could write. The caller makes sure of that,
//     and that no other process of the node changes keys meanwhile.
//   - The reservation is never released, also not by a stop: a holder that has hung since before may go on at any
//     time. It passes from key to key.

// Unit executes reservation commands on those paths of one node that respond.
type Unit interface {
	// Reservations returns what each path reports.
	Reservations(ctx context.Context) ([]Reservation, error)
	// Register replaces the key of each path with key. The key 0 removes the registration.
	Register(ctx context.Context, key Key) error
	// Preempt removes another key from all paths of all nodes, and takes their reservation. It also aborts their
	// commands, if the target can.
	Preempt(ctx context.Context, own, other Key) error
	// CanAbort reports whether the target has PREEMPT AND ABORT. After a plain PREEMPT, it still executes the writes that it has
	// already accepted. CanAbort changes nothing, and its result is reliable while own is registered.
	CanAbort(ctx context.Context, own Key) (bool, error)
	Reserve(ctx context.Context, own Key) error
	// Epoch and SetEpoch use the LUN's own area. Only a registered node can write it.
	Epoch(ctx context.Context) (core.Epoch, error)
	SetEpoch(ctx context.Context, epoch core.Epoch) error
}

// Reservation is the state of a LUN.
type Reservation struct {
	Keys    []Key // one for each path of each node
	Holder  Key   // 0 if there is no reservation
	Lasting bool  // the target keeps all that without power (APTPL)
}

var (
	// ErrConflict is SCSI's RESERVATION CONFLICT, which means that the keys have changed.
	ErrConflict = errors.New("reservation conflict")
	// ErrNoReservations is returned by a target that does not support persistent reservations.
	ErrNoReservations = errors.New("the target has no persistent reservations")
	// ErrNotLasting and ErrNoAbort are the reasons why a target with reservations gives no storage proof.
	ErrNotLasting = errors.New("the target loses its reservations without power (no APTPL)")
	ErrNoAbort    = errors.New("the target can't abort the pending writes of a node (no PREEMPT AND ABORT)")
)

// LUN is a Storage that SCSI-3 persistent reservations guard.
type LUN struct {
	Unit Unit
	Node string
	// NodeNumber is unique in the cluster, and below 16. Only Borrow needs it.
	NodeNumber int
	// Claim preempts keys of other services and machines too. An operator has confirmed that.
	Claim bool
}

// CutOff implements Storage. This node keeps the reservation until the next holder takes it.
func (l LUN) CutOff(ctx context.Context, order storage.CutOff) (storage.CutOffDid, error) {
	own := NewKey(order.Volume.Owner, l.Node, order.Epoch, false)
	if err := l.expectProof(ctx, own); err != nil {
		return storage.CutOffDid{}, err
	}
	if err := l.register(ctx, own, always); err != nil {
		return storage.CutOffDid{}, err
	}
	// I6: after a plain PREEMPT, a write of the old holder could still reach the disk. The test is repeated with the
	// key, and the success of preemptOthers shows that the key was registered during the test.
	if err := l.requireAbort(ctx, own); err != nil {
		return storage.CutOffDid{}, err
	}
	did, lasting, err := l.preemptOthers(ctx, own)
	if err == nil && !lasting { // I6: after a power cut of the target the old holder could write again
		return did, noProof(ErrNotLasting)
	}
	return did, err
}

// expectProof fails, and changes nothing, if the target evidently can't give a proof. The holder then keeps its key.
// It may be writing its data back, and without a proof only that lets the service move on.
func (l LUN) expectProof(ctx context.Context, own Key) error {
	seen, err := l.Unit.Reservations(ctx)
	switch {
	case errors.Is(err, ErrNoReservations):
		return noProof(err)
	case err != nil:
		return err
	case seen[0].Holder.Related(own) && !seen[0].Lasting: // the holder has asked for APTPL
		return noProof(ErrNotLasting)
	}
	return l.requireAbort(ctx, own)
}

func (l LUN) requireAbort(ctx context.Context, own Key) error {
	aborts, err := l.Unit.CanAbort(ctx, own)
	if err == nil && !aborts {
		return noProof(ErrNoAbort)
	}
	return err
}

func noProof(reason error) error {
	return &fault.Failure{Code: fault.CodeNoCap, Message: reason.Error() + ", so only the BMC can prove that the holder is gone"}
}

// Take implements Storage. On a target without reservations only the epoch is checked: the fencing policy then
// has proven that the last holder is off.
func (l LUN) Take(ctx context.Context, order storage.CutOff, ready func(context.Context) error) error {
	return l.take(ctx, NewKey(order.Volume.Owner, l.Node, order.Epoch, true), ready)
}

// Borrow is Take for a job on the volume of a stopped service. The holder of the same epoch, or another job, may
// take the LUN away.
func (l LUN) Borrow(ctx context.Context, order storage.CutOff) error {
	seen, err := l.Unit.Reservations(ctx)
	if err != nil && !errors.Is(err, ErrNoReservations) {
		return err
	}
	return l.take(ctx, jobKey(order.Volume.Owner, l.NodeNumber, order.Epoch, keysOf(seen)), always)
}

func (l LUN) take(ctx context.Context, own Key, ready func(context.Context) error) error {
	err := l.reserve(ctx, own, ready)
	if !errors.Is(err, ErrNoReservations) {
		return err
	}
	if err := ready(ctx); err != nil {
		return err
	}
	return l.raise(ctx, own.Epoch())
}

// Rejoin registers a holder's key again: on a path that was down, or on a target that has lost it. The holder's
// device must be suspended, and may only be resumed if Rejoin returns nil. A holder that was replaced can't write
// then, on any path.
func (l LUN) Rejoin(ctx context.Context, own Key) error {
	err := l.reserve(ctx, own, always)
	if !isRefusal(err) {
		return err
	}
	now, err := l.keyState(ctx, own)
	if err != nil {
		return err
	}
	if now.holder == own && now.stored <= own.Epoch() { // a node that replaces it has yet to preempt this key
		return nil
	}
	if err := l.Unit.Register(ctx, 0); err != nil {
		return fmt.Errorf("remove key %s: %w", own, err)
	}
	now, err = l.keyState(ctx, own)
	switch {
	case err != nil:
		return err
	case now.registered: // I6: the key is on a path that is down, and would let this node write when it is back
		return fmt.Errorf("the key %s is still registered on a path that does not respond", own)
	case now.holder == 0 && now.replaced: // I6: without a reservation the target accepts writes from every node
		return errors.New("another node has taken the LUN over, and the target has lost its reservation")
	}
	return nil
}

// isRefusal reports whether err means that the LUN has a later epoch or a foreign key.
func isRefusal(err error) bool {
	return fault.HasCode(err, fault.CodeEpochAhead, fault.CodeImageStranger)
}

// keyState is the state of the LUN with regard to one key.
type keyState struct {
	holder     Key
	stored     core.Epoch // in the first block
	registered bool       // on any path, also one that is down
	replaced   bool       // the LUN has a later epoch, in its first block or in a key
}

func (l LUN) keyState(ctx context.Context, own Key) (keyState, error) {
	seen, err := l.Unit.Reservations(ctx)
	if err != nil {
		return keyState{}, err
	}
	stored, err := l.Unit.Epoch(ctx)
	if err != nil {
		return keyState{}, err
	}
	keys := keysOf(seen)
	isLater := func(key Key) bool { return key.Related(own) && key.Epoch() > own.Epoch() }
	return keyState{
		holder:     seen[0].Holder,
		stored:     stored,
		registered: slices.Contains(keys, own),
		replaced:   stored > own.Epoch() || slices.ContainsFunc(keys, isLater),
	}, nil
}

// RemoveOldKeys preempts the keys that the holder's key supersedes. A node that was too slow for a takeover may have
// left one, and can't remove it from a path that is down. It registers nothing, so the holder's writes can continue.
func (l LUN) RemoveOldKeys(ctx context.Context, own Key) error {
	seen, err := l.Unit.Reservations(ctx)
	if err != nil {
		return err
	}
	for _, key := range keysOf(seen) {
		if !own.Supersedes(key) {
			continue
		}
		// A conflict means that one of the two keys is gone.
		if err := l.Unit.Preempt(ctx, own, key); err != nil && !errors.Is(err, ErrConflict) {
			return fmt.Errorf("remove the old key %s: %w", key, err)
		}
	}
	return nil
}

func always(context.Context) error { return nil }

// keysOf returns each key that any path reports, once.
func keysOf(seen []Reservation) []Key {
	var keys []Key
	for _, r := range seen {
		keys = append(keys, r.Keys...)
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}

// reserve makes own the only key on every path, takes the reservation, and writes the key's epoch to the LUN.
func (l LUN) reserve(ctx context.Context, own Key, ready func(context.Context) error) error {
	if err := l.register(ctx, own, ready); err != nil {
		return err
	}
	_, _, err := l.preemptOthers(ctx, own)
	return err
}

// register gives each path the key, unless the LUN has a later epoch or a foreign key.
func (l LUN) register(ctx context.Context, own Key, ready func(context.Context) error) error {
	// I2: the new key replaces the one that this node has, which may be that of a later grant.
	if _, _, err := l.otherKeys(ctx, own); err != nil {
		return err
	}
	if err := ready(ctx); err != nil {
		return err
	}
	if err := l.Unit.Register(ctx, own); err != nil {
		return fmt.Errorf("register key %s: %w", own, err)
	}
	return nil
}

// preemptOthers removes all keys but the registered key own, takes the reservation, and writes the epoch.
func (l LUN) preemptOthers(ctx context.Context, own Key) (did storage.CutOffDid, lasting bool, err error) {
	for range maxRounds {
		seen, others, err := l.otherKeys(ctx, own) // I2: again, because another node may have been faster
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
	return did, false, errors.New("after each attempt the LUN has other keys again, or a path does not report the reservation: " +
		"compare `sg_persist -k` and `sg_persist -r` on its paths")
}

// otherKeys returns the other keys. It fails if one of them must stay.
func (l LUN) otherKeys(ctx context.Context, own Key) (seen []Reservation, others []Key, err error) {
	if seen, err = l.Unit.Reservations(ctx); err != nil {
		return nil, nil, err
	}
	others = slices.DeleteFunc(keysOf(seen), func(k Key) bool { return k == own })
	for _, key := range others {
		switch {
		case !key.Related(own) && !l.Claim:
			return nil, nil, &fault.Failure{Code: fault.CodeImageStranger, Message: Stranger(key)}
		case key.Related(own) && !key.yields(own):
			return nil, nil, heldByLaterGrant(own, key)
		}
	}
	stored, err := l.Unit.Epoch(ctx)
	if err != nil {
		return nil, nil, err
	}
	if stored > own.Epoch() { // I2: the target may have lost its keys
		return nil, nil, epochAheadError(own.Epoch(), stored)
	}
	return seen, others, nil
}

func (l LUN) raise(ctx context.Context, to core.Epoch) error {
	stored, err := l.Unit.Epoch(ctx)
	switch {
	case err != nil:
		return err
	case stored > to:
		return epochAheadError(to, stored)
	case stored == to:
		return nil
	}
	return l.Unit.SetEpoch(ctx, to)
}

// heldByLaterGrant returns the failure for a related key that own may not preempt.
func heldByLaterGrant(own, key Key) error {
	if key.Epoch() > own.Epoch() {
		return epochAheadError(own.Epoch(), key.Epoch())
	}
	return &fault.Failure{
		Code: fault.CodeEpochAhead,
		Message: fmt.Sprintf("the LUN has the key %s of a later holder, with epoch %d; a cluster that was recovered "+
			"or restored continues with a higher epoch once the last holder is proven to be off", key, key.Epoch()),
	}
}

// Stranger returns the message for a key that does not belong to the service.
func Stranger(key Key) string {
	return fmt.Sprintf("the LUN has the key %s, which does not belong to this service: find out which machine uses it. If that machine can be cut off safely, run `keepone volume claim`", key)
}
