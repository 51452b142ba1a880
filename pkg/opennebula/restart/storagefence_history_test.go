package restart

import (
	"fmt"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

func TestStorageFenceGetsTheHistoryOfAVM(t *testing.T) {
	inWorld(t, func(w *world) {
		var s decide.Inventory
		for id, name := range []core.NodeName{"a", "b", "c", "d"} {
			s.Hosts = append(s.Hosts, &decide.Host{Offer: oned.Offer{Host: oned.Host{ID: id}}, Machine: hoststate.Machine{Name: name}})
		}
		for state, want := range map[string]string{"RUNNING": "[c] [a b c]", "MIGRATE": "[b c] [a b c]"} {
			d := w.addVM(state, n1).Details
			d.Placements = nil
			for id := range 3 {
				d.Placements = append(d.Placements, oned.Placement{HostID: id, Run: time.Now(), Action: oned.ActionPoweroff})
			}
			if got := fmt.Sprint(machinesOf(&s, d)); got != want {
				t.Errorf("%s: %s, want %s", state, got, want)
			}
		}
	})
}

func TestVMThatTheStorageFenceMissesWaitsForAProof(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVMOnCeph()
		w.addVM("RUNNING", n1)
		w.withStorageFence().foreign = []int{1}
		w.silenceN1(deadBMC, 5*time.Minute)
		w.editFence(func(fence *opennebula.StorageFence) { fence.Missed = []int{1} })
		w.pass(time.Minute)
		w.wantSent(movesFirstVM)
		w.wantReason("*1 waits for proof that n1 is off*an address that is not blocked*")
	})
}
