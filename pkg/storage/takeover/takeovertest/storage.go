package takeovertest

import (
	"context"
	"errors"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

// Member is one node at a volume.
type Member struct {
	takeover.Storage
	Address string // that the cluster commits for it
	Write   func() error
}

// members are nodes that have not touched the volume yet.
type members struct{ a, b, c Member }

// after returns the cut-off request for an epoch, after these holders.
func after(epoch core.Epoch, lost ...Member) storage.CutOff {
	order := storage.CutOff{Epoch: epoch}
	for _, m := range lost {
		order.Addresses = append(order.Addresses, m.Address)
	}
	return order
}

func cutOffBy(t *testing.T, m Member, order storage.CutOff) error {
	t.Helper()
	_, err := m.CutOff(t.Context(), order)
	return err
}

func isAhead(err error) bool {
	return fault.HasCode(err, fault.CodeEpochAhead)
}

// RunStorage is the table for every kind of storage. fresh returns a function that adds a node to a new volume. In
// each test a holds epoch 5 at first, and the test reports whether all was as it must be.
func RunStorage(t *testing.T, fresh func(t *testing.T) func() Member) {
	for name, test := range map[string]func(*testing.T, members) bool{
		"a fence ends the holder's writes": func(t *testing.T, m members) bool {
			tookOver := cutOffBy(t, m.b, after(6, m.a)) == nil && m.c.Take(t.Context(), after(6), ready) == nil
			return tookOver && m.c.Write() == nil && m.a.Write() != nil
		},
		"a takeover ends them without a fence": func(t *testing.T, m members) bool {
			return m.b.Take(t.Context(), after(6, m.a), ready) == nil && m.b.Write() == nil && m.a.Write() != nil
		},
		"a fence can be repeated by another node": func(t *testing.T, m members) bool {
			fencedTwice := cutOffBy(t, m.b, after(6, m.a)) == nil && cutOffBy(t, m.c, after(6, m.a)) == nil
			return fencedTwice && m.b.Take(t.Context(), after(6, m.a), ready) == nil && m.b.Write() == nil
		},
		"a late start is refused after a fence": func(t *testing.T, m members) bool {
			return cutOffBy(t, m.b, after(7, m.a)) == nil && isAhead(m.c.Take(t.Context(), after(6, m.a), ready))
		},
		"a late fence leaves the next holder alone": func(t *testing.T, m members) bool {
			return m.b.Take(t.Context(), after(6, m.a), ready) == nil && cutOffBy(t, m.c, after(6, m.a)) != nil && m.b.Write() == nil
		},
		"a restored cluster is refused": func(t *testing.T, m members) bool {
			return isAhead(m.b.Take(t.Context(), after(2, m.a), ready)) && m.a.Write() == nil
		},
		"a start without a lease takes nothing": func(t *testing.T, m members) bool {
			stopped := errors.New("stopped")
			return errors.Is(m.b.Take(t.Context(), after(6, m.a), func(context.Context) error { return stopped }), stopped) &&
				m.c.Take(t.Context(), after(6, m.a), ready) == nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			add := fresh(t)
			m := members{add(), add(), add()}
			if err := errors.Join(m.a.Take(t.Context(), after(5), ready), m.a.Write()); err != nil {
				t.Fatal(err)
			}
			if !test(t, m) {
				t.Error("it is not so")
			}
		})
	}
}

// onRBD returns the nodes of an image.
func onRBD(fresh func(t *testing.T) World) func(t *testing.T) func() Member {
	return func(t *testing.T) func() Member {
		w := fresh(t)
		return func() Member {
			h := w.Holder(t)
			return Member{takeover.RBD{Image: w.Control(t), Holder: h}, h.Address(), func() error { return h.Write(0, "data") }}
		}
	}
}
