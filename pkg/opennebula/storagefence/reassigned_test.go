package storagefence

import (
	"net/netip"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/opennebula"
)

func (w *world) giveAddressToN2() {
	w.setAddresses("n2", opennebula.HostAddresses{Boot: "other", Addresses: []netip.Addr{linkOfN2, storageIP}})
}

func TestFenceSparesTheNextOwnerOfAnAddress(t *testing.T) {
	inWorld(t, "only the other entries are restored", func(w *world) {
		w.commit(opennebula.StorageFences.Put(w.current(), "n1", opennebula.StorageFence{
			Service: "one", Step: opennebula.FenceBlocked, Proven: w.Now(), Addresses: []netip.Addr{linkOfN1, storageIP},
		}))
		w.giveAddressToN2()
		for range 2 {
			if w.fencer().Verify(w.t.Context(), "n1", []VM{firstVM}) == nil {
				w.t.Error("n1 counts as cut off")
			}
		}
		w.wantDid("blocking: block [192.0.2.1] [] []", opennebula.FenceBlocked)
	})
	inWorld(t, "no VM is added", func(w *world) {
		w.setFence(opennebula.FenceBlocked, 7)
		w.giveAddressToN2()
		if obstacle := w.requestFence(firstVM); obstacle.Kind != opennebula.FenceSharedAddress {
			w.t.Errorf("obstacle %+v", obstacle)
		}
		w.wantDid("", opennebula.FenceBlocked)
	})
	inWorld(t, "the next owner's fence is no late entry", func(w *world) {
		w.setFence(opennebula.FenceReleased, 1)
		w.giveAddressToN2()
		w.blocked = []netip.Addr{storageIP}
		w.runKeeper("n1", time.Minute)
		w.wantDid("", opennebula.FenceReleased)
	})
	inWorld(t, "the next owner is found although Ceph refuses it", func(w *world) {
		w.cutOff()
		w.breaks("CheckPermissions", errBroken)
		_ = w.keeper("n2").checkAddresses(w.t.Context(), "n2", w)
		if got := opennebula.ReassignedAddresses(w.current(), "n1"); got[storageIP] != "n2" {
			w.t.Errorf("reassigned %v", got)
		}
	})
}
