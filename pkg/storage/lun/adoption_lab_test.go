//go:build lab

package lun

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

func (n *node) borrower(epoch core.Epoch) func() error {
	return func() error { return n.storage().Borrow(n.t.Context(), n.order(epoch)) }
}

// TestTgtAdoption: no node starts the volume of an adoption before it is complete, or after it was undone (I1).
func TestTgtAdoption(t *testing.T) {
	ctx, tg := t.Context(), startTarget(t, "")
	adopter, other := tg.newNode(2), tg.newNode(2)
	wantStart := func(refusal string) {
		t.Helper()
		if _, err := other.open().Volume(ctx); refusal == "" {
			must(t, err)
		} else {
			wantError(t, err, refusal)
		}
	}
	u := adopter.open()
	must(t, u.SetHeader(u.Own(Header{Size: volumeSize, Making: "2026-01-02T03:04:05Z", Adoption: "1a"})))
	wantStart("`keepone adopt` continues it")
	must(t, u.CheckReplaceable(ctx)) // no service has used it

	wantError(t, u.CompleteAdoption(ctx, "2b", adopter.borrower(1)), "this adoption has not filled it")
	wantStart("`keepone adopt` continues it")
	for range 2 {
		must(t, u.CompleteAdoption(ctx, "1a", adopter.borrower(1)))
		wantStart("")
	}
	wantError(t, u.CheckReplaceable(ctx), "has a volume already")

	other.take(2)
	h, err := other.open().Volume(ctx)
	must(t, err)
	h.Started = 2
	must(t, other.open().SetHeader(h))
	if u.UndoAdoption(ctx, adopter.borrower(2)) == nil {
		t.Error("an undo has taken the LUN from the holder of its epoch")
	}
	other.wantWrites(true)

	must(t, u.UndoAdoption(ctx, adopter.borrower(3)))
	other.wantWrites(false)
	wantStart("adoption that was undone")
	wantError(t, u.CompleteAdoption(ctx, "1a", adopter.borrower(3)), "this adoption has not filled it")
	wantError(t, u.CheckReplaceable(ctx), "with the changes since its switch")
	if seen := other.inspect(); seen.Epoch != 3 || seen.Problem == "" {
		t.Errorf("the LUN is %+v", seen)
	}
}

// TestTgtAdoptionOvertaken: a volume that another job has begun meanwhile is not marked as complete.
func TestTgtAdoptionOvertaken(t *testing.T) {
	tg := startTarget(t, "")
	adopter := tg.newNode(1)
	u := adopter.open()
	h := u.Own(Header{Size: volumeSize, Making: "2026-01-02T03:04:05Z", Adoption: "1a"})
	must(t, u.SetHeader(h))
	err := u.CompleteAdoption(t.Context(), "1a", func() error {
		h.Adoption = ""
		must(t, u.SetHeader(h))
		return adopter.borrower(1)()
	})
	wantError(t, err, "this adoption has not filled it")
}
