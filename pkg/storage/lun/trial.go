package lun

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

// checkTarget finds out whether the target can give a storage proof, and changes nothing on it. It fails for a
// target on which no second node could start.
func (u *Unit) checkTarget(ctx context.Context) (*storage.Checked, error) {
	canLast, _, err := u.live[0].persistence()
	if errors.Is(err, takeover.ErrNoReservations) {
		return &storage.Checked{NoCutOff: err.Error()}, nil
	}
	if err != nil {
		return nil, err
	}
	r, err := u.live[0].reservation()
	if err != nil {
		return nil, err
	}
	// The test is reliable with a key that this node has. If it has one, that is the key with the reservation.
	own := unusedKey
	if u.isOwn(r.Holder) {
		own = r.Holder
	}
	aborts, err := u.CanAbort(ctx, own)
	if err != nil {
		return nil, err
	}
	if !aborts {
		preempts, err := u.live[0].supports(preempt, own)
		if err != nil {
			return nil, err
		}
		if !preempts {
			return nil, u.unfit("has reservations, but no command to preempt them")
		}
	}
	// keepone requests APTPL with each key. The last registration decides, which may be a stranger's.
	hasStranger := slices.ContainsFunc(r.Keys, func(key takeover.Key) bool { return !u.isOwn(key) })
	ignoresAPTPL := len(r.Keys) > 0 && !hasStranger && !r.Lasting
	var lacks []error
	if !canLast || ignoresAPTPL {
		lacks = append(lacks, takeover.ErrNotLasting)
	}
	if !aborts {
		lacks = append(lacks, takeover.ErrNoAbort)
	}
	return &storage.Checked{NoCutOff: joinReasons(lacks)}, nil
}

func joinReasons(reasons []error) string {
	texts := make([]string, len(reasons))
	for i, reason := range reasons {
		texts[i] = reason.Error()
	}
	return strings.Join(texts, ", and ")
}

func (u *Unit) unfit(what string) error {
	return u.fail(fault.CodeImageFeatures, "is on a target that %s, so no other node could take the volume over. "+
		`Use another target, or disable its persistent reservations and set proofs = ["bmc-off"] in [service.fencing]`, what)
}

// TryTakeover tests the target before a volume is created, and returns why it can give no storage proof. It fails
// for a target on which a takeover does not work. This node must have borrowed the LUN, and must borrow it again
// afterwards, because one of its paths plays the old holder and loses its key.
func (u *Unit) TryTakeover(ctx context.Context) (*storage.Checked, error) {
	checked, err := u.checkTarget(ctx)
	if err != nil || len(u.live) < 2 {
		return checked, err
	}
	before, err := u.live[0].reservation()
	if errors.Is(err, takeover.ErrNoReservations) {
		return checked, nil
	}
	if err != nil {
		return nil, err
	}
	own, old := before.Holder, takeover.NewKey(u.spec.Owner, "", 0, false) // every other key of the service supersedes old
	if err := u.live[1].reserveOut(registerAndIgnore, 0, old, before.Lasting); err != nil {
		return nil, fmt.Errorf("try a takeover: register a second key: %w", err)
	}
	during, err := u.live[0].reservation()
	switch {
	case err != nil:
		return nil, err
	case !slices.Contains(during.Keys, old):
		return nil, u.unfit("does not share reservations between its ports")
	case !slices.Contains(during.Keys, own): // the target keeps one key for all paths of a node
		return checked, nil
	}
	if err := u.Preempt(ctx, own, old); err != nil {
		return nil, fmt.Errorf("try a takeover: preempt the second key: %w", err)
	}
	after, err := u.Reservations(ctx)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(after, func(r takeover.Reservation) bool { return slices.Contains(r.Keys, old) }) {
		return nil, u.unfit("keeps a key that was preempted")
	}
	return checked, nil
}
