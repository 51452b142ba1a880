package lun

import (
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// An adoption keeps Header.Making set until the old front-end has stopped for good, and sets it again when the
// adoption is undone. No version of keepone starts a volume with that mark (I1).

// IsBegunBy reports whether the LUN has a file system that this adoption has begun to fill. A copy of such a LUN does
// not count, because it may lack files that the adoption has recorded as written.
func (u *Unit) IsBegunBy(h *Header, adoption string) bool {
	isIncomplete := h != nil && h.Making != ""
	return isIncomplete && h.Adoption == adoption && h.WWN == u.id
}

// CheckReplaceable refuses a LUN on which no new volume may be created: one with other data, with a complete volume,
// or with one that a service has used.
func (u *Unit) CheckReplaceable(ctx context.Context) error {
	h, err := u.Content(ctx)
	switch {
	case h == nil:
	case h.Making == "":
		return u.fail(fault.CodeImageExists, "has a volume already. To replace it, give the service another LUN, or see /usr/share/doc/keepone/how-to/luns.md, When keepone refuses a LUN")
	case storage.IsLeft(h.Adoption):
		return u.fail(fault.CodeImageExists, "has a retired volume. %s", u.eraseAdvice())
	case h.Started > 0: // I8: it has the only copy of what changed between the switch and the undo
		return u.fail(fault.CodeImageExists, "has the volume of an undone adoption, with the changes since its switch. %s", u.eraseAdvice())
	}
	return err
}

func (u *Unit) eraseAdvice() string {
	return fmt.Sprintf("To erase it, run on the node of the adoption: `dd if=/dev/zero of=%s bs=1M count=1 oflag=direct`", u.spec.LUN)
}

// incomplete returns why no node starts a volume whose header has Making set.
func (u *Unit) incomplete(h Header) error {
	if storage.IsLeft(h.Adoption) {
		return u.fail(fault.CodeImageUnfinished, "%s", storage.LeftReason(h.Making))
	}
	switch h.Adoption {
	case "":
		return u.fail(fault.CodeImageUnfinished, "is incomplete: a job began to fill it at %s. If that was interrupted, repeat its command", h.Making)
	case storage.AdoptionUndone:
		return u.fail(fault.CodeImageUnfinished, "has the volume of an adoption that was undone at %s, and the old front-end runs again. %s", h.Making, u.eraseAdvice())
	}
	return u.fail(fault.CodeImageUnfinished, "is incomplete: an adoption of a running front-end has been filling it since %s. "+
		"`keepone adopt` continues it, on the node where it began", h.Making)
}

// CompleteAdoption marks the volume that an adoption has filled as complete. borrow must give this node the
// reservation. The caller holds the Lock.
func (u *Unit) CompleteAdoption(ctx context.Context, adoption string, borrow func() error) error {
	return u.changeHeader(ctx, borrow, func(h *Header) (bool, error) {
		if h.Making == "" { // by an earlier attempt
			return false, nil
		}
		if !u.IsBegunBy(h, adoption) {
			return false, u.fail(fault.CodeImageUnfinished, "is incomplete, and this adoption has not filled it")
		}
		h.Making, h.Adoption = "", ""
		return true, nil
	})
}

// UndoAdoption marks the volume as one that no node starts, because the old front-end runs again. It needs what
// CompleteAdoption needs.
func (u *Unit) UndoAdoption(ctx context.Context, borrow func() error) error {
	return u.retire(ctx, borrow, storage.AdoptionUndone)
}

// MarkLeft is UndoAdoption for a volume whose container runs without keepone.
func (u *Unit) MarkLeft(ctx context.Context, copyID string, borrow func() error) error {
	return u.retire(ctx, borrow, storage.LeftMark(copyID))
}

func (u *Unit) retire(ctx context.Context, borrow func() error, reason string) error {
	return u.changeHeader(ctx, borrow, func(h *Header) (bool, error) {
		h.Making, h.Adoption = time.Now().UTC().Format(time.RFC3339), reason
		h.Rollback = "" // no start will execute it, and the block has no room for both
		return true, nil
	})
}

// changeHeader borrows the LUN and writes its header, unless change refuses or finds nothing to do. It reads the
// header again after borrow, because another node may have written it until then.
func (u *Unit) changeHeader(ctx context.Context, borrow func() error, change func(*Header) (changed bool, err error)) error {
	read := func() (h *Header, changed bool, err error) {
		h, err = u.Content(ctx)
		if err != nil {
			return nil, false, err
		}
		if h == nil {
			return nil, false, u.fail(fault.CodeImageMissing, "is empty, so it does not have the volume of the adoption: check its target")
		}
		changed, err = change(h)
		return h, changed, err
	}
	if _, changed, err := read(); err != nil || !changed {
		return err
	}
	if err := borrow(); err != nil {
		return err
	}
	h, changed, err := read()
	if err != nil || !changed {
		return err
	}
	return u.SetHeader(*h)
}
