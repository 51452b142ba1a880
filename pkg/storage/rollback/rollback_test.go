package rollback

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

var errCut = errors.New("the power was cut")

// image is an image whose holder is interrupted after a number of effects.
type image struct {
	order   string
	all     []ceph.Snapshot
	objects []string // the snapshot that each one is as in
	left    int      // effects until the interruption
}

func newImage() *image {
	return &image{objects: []string{"now", "now", "now"}, left: 1000, all: []ceph.Snapshot{{ID: 1, Name: "monday", Own: true}, {ID: 2, Name: "tuesday", Own: true}}}
}

func (i *image) effect() error {
	if i.left--; i.left < 0 {
		return errCut
	}
	return nil
}

func (i *image) Order(context.Context) (string, error) { return i.order, nil }

func (i *image) Replace(_ context.Context, was, is string) error {
	if i.order != was {
		return fail(fault.CodeBusy, "changed")
	}
	if err := i.effect(); err != nil {
		return err
	}
	i.order = is
	return nil
}

func (i *image) Snapshots(context.Context) ([]ceph.Snapshot, error) { return slices.Clone(i.all), nil }

func (i *image) Keep(_ context.Context, name string) error {
	if err := i.effect(); err != nil {
		return err
	}
	i.all = append(i.all, ceph.Snapshot{ID: uint64(len(i.all) + 10), Name: name, Own: true})
	return nil
}

func (i *image) Restore(_ context.Context, to ceph.Snapshot, done uint64, save func(uint64) error) error {
	for ; done < uint64(len(i.objects)); done++ {
		if err := i.effect(); err != nil {
			return err
		}
		i.objects[done] = to.Name
		if err := save(done + 1); err != nil {
			return err
		}
	}
	return nil
}

func (i *image) remove(name string) {
	i.all = slices.DeleteFunc(i.all, func(s ceph.Snapshot) bool { return s.Name == name })
}

// TestInterrupted: however often a rollback is interrupted, the volume ends in one state. It is not used
// and gets no snapshot before that.
func TestInterrupted(t *testing.T) {
	ctx := t.Context()
	for after := range 9 {
		i := newImage()
		if err := Order(ctx, i, "monday", "before"); err != nil {
			t.Fatal(err)
		}
		i.left = after
		_, err := Carry(ctx, i)
		i.left = 1000
		if (err == nil) != (i.order == "") {
			t.Errorf("interrupted after %d effects: %v, order %q", after, err, i.order)
		}
		if _, kept := ceph.FindSnapshot(i.all, "before"); err != nil && kept {
			if err := Check(ctx, i, false); err == nil {
				t.Errorf("interrupted after %d effects: the volume is used", after)
			}
			if _, err := MayKeep(ctx, i); err == nil {
				t.Errorf("interrupted after %d effects: a snapshot is allowed", after)
			}
			if err := Order(ctx, i, "tuesday", "later"); err == nil {
				t.Errorf("interrupted after %d effects: another rollback is accepted", after)
			}
			if err := MayRemove(ctx, i, i.all[0]); err == nil {
				t.Errorf("interrupted after %d effects: its snapshot may be removed", after)
			}
		}
		if _, err := Carry(ctx, i); err != nil || i.order != "" || !slices.Equal(i.objects, []string{"monday", "monday", "monday"}) {
			t.Errorf("interrupted after %d effects, then completed: %v, order %q, objects %q", after, err, i.order, i.objects)
		}
	}
}

// TestSnapshotRemoved: the snapshot of an order was removed by other programs.
func TestSnapshotRemoved(t *testing.T) {
	ctx := t.Context()
	for name, c := range map[string]struct {
		after int // effects until the interruption
		want  []string
	}{
		"before the rollback": {0, []string{"now", "now", "now"}},
		"in its middle":       {4, []string{"before", "before", "before"}},
	} {
		i := newImage()
		if err := Order(ctx, i, "monday", "before"); err != nil {
			t.Fatal(err)
		}
		i.left = c.after
		_, _ = Carry(ctx, i)
		i.left = 1000
		i.remove("monday")
		if note, err := Carry(ctx, i); err != nil || note == "" || i.order != "" || !slices.Equal(i.objects, c.want) {
			t.Errorf("%s: %q, %v, order %q, objects %q", name, note, err, i.order, i.objects)
		}
	}
}

// TestOldOrder: an order without a request does not keep the volume from being used. It is still there for a
// request that is committed just after a start.
func TestOldOrder(t *testing.T) {
	i := newImage()
	if err := Order(t.Context(), i, "monday", "before"); err != nil {
		t.Fatal(err)
	}
	if err := Check(t.Context(), i, false); err != nil {
		t.Errorf("without a request: %v", err)
	}
	if err := Check(t.Context(), i, true); err == nil {
		t.Error("the volume is used before the requested rollback")
	}
}
