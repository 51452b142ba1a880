package storagefence

import (
	"net/netip"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

func TestMachineOnTheBlocklistWithoutAFenceIsReleased(t *testing.T) {
	inWorld(t, "the holder finds a silent machine before its front-end runs", func(w *world) {
		w.blocked = []netip.Addr{storageIP}
		w.state.Services["one"].Grant.Phase = core.PhaseStarting
		w.breaks("Addresses", errBroken)
		w.runKeeper("n2", time.Second)
		w.wantDid("", opennebula.FenceCleaning)
	})
	inWorld(t, "a node of a new cluster finds itself", func(w *world) {
		w.blocked = []netip.Addr{storageIP}
		w.commit(opennebula.CephAddresses.Remove(w.current(), "n1"), nil)
		w.runKeeper("n1", time.Minute)
		w.wantDid("cleaning: kill [1] []; unblocking: unblock", opennebula.FenceReleased)
	})
	inWorld(t, "the entry belongs to the fence of another machine", func(w *world) {
		w.blocked = []netip.Addr{storageIP}
		other := opennebula.StorageFence{Step: opennebula.FenceBlocked, Addresses: w.blocked}
		w.commit(opennebula.StorageFences.Put(w.current(), "removed", other))
		if err := w.keeper("n2").findUnrecordedFences(w.t.Context(), []core.NodeName{"n1"}); err != nil {
			w.t.Error(err)
		}
		w.wantDid("", "")
	})
	inWorld(t, "a whole fence passes during the query", func(w *world) {
		w.blocked = []netip.Addr{storageIP}
		w.during["Blocked"] = func() error {
			w.setFence(opennebula.FenceReleased)
			return nil
		}
		_ = w.keeper("n2").findUnrecordedFences(w.t.Context(), []core.NodeName{"n1"}) // the commit is refused
		w.wantDid("", opennebula.FenceReleased)
	})
}
