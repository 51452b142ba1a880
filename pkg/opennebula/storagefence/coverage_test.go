package storagefence

import (
	"fmt"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

var onN2 = []core.NodeName{"n2"}

// If n2 masquerades n1, Ceph sees the clients of n1 at the address of n2.
func TestClientAtTheAddressOfAnotherMachine(t *testing.T) {
	there, here := []string{clientOfN2}, []string{ownClient}
	writing := ceph.ImageClients{Watchers: there, Owners: there, Responding: there}
	for name, c := range map[string]struct {
		clients         ceph.ImageClients
		mayRunOn, ranOn []core.NodeName
		blocks          string // the single clients; empty: there is no fence
	}{
		"it has the lock and responds":       {clients: writing},
		"it responds on an earlier host":     {clients: writing, ranOn: onN2},
		"its watch has expired":              {clients: ceph.ImageClients{Owners: there}},
		"it has not written yet":             {clients: ceph.ImageClients{Watchers: there}},
		"it has the lock, and n1 only reads": {clients: ceph.ImageClients{Watchers: here, Owners: there}},
		"the VM is migrating":                {clients: writing, mayRunOn: onN2, ranOn: onN2, blocks: "[]"},
		"an earlier run has left the lock":   {clients: ceph.ImageClients{Owners: there}, ranOn: onN2, blocks: fmt.Sprint(there)},
		"it only reads, and n1 has the lock": {clients: ceph.ImageClients{Watchers: there, Owners: here}, blocks: fmt.Sprint(here)},
	} {
		inWorld(t, name, func(w *world) {
			w.images["one/a"] = c.clients
			obstacle := w.requestFence(VM{ID: 1, Images: firstVM.Images, CanMove: true, MayRunOn: c.mayRunOn, RanOn: c.ranOn})
			if c.blocks != "" {
				w.wantDid("blocking: block [198.51.100.1] "+c.blocks+" [one/a]", opennebula.FenceBlocked)
				return
			}
			w.wantDid("", "")
			if obstacle.Kind != opennebula.FenceUnknownAddress {
				w.t.Errorf("obstacle %+v", obstacle)
			}
		})
	}
}

func TestFenceLeavesOutTheVMsThatItMayMiss(t *testing.T) {
	elsewhere := VM{ID: 2, Images: []string{"one/b"}, CanMove: true}
	withoutClient := VM{ID: 3, Images: []string{"one/c"}, CanMove: true}
	for name, requests := range map[string][][]VM{
		"in one request":      {{withoutClient, firstVM, elsewhere}},
		"when it is extended": {{firstVM}, {elsewhere}, {withoutClient}},
	} {
		inWorld(t, name, func(w *world) {
			w.images["one/b"] = ceph.ImageClients{Owners: []string{clientOfN2}}
			w.images["one/c"] = ceph.ImageClients{}
			for _, vms := range requests {
				w.requestFence(vms...)
			}
			if fence := w.fence(); fmt.Sprint(fence.VMs, fence.Missed, fence.Foreign) != "[1] [2 3] [2 3]" {
				w.t.Errorf("fence %+v", fence)
			}
		})
	}
}

func TestRestoredFenceIgnoresTheNewCopy(t *testing.T) {
	inWorld(t, "", func(w *world) {
		w.setFence(opennebula.FenceBlocked, 1)
		w.images["one/a"] = ceph.ImageClients{Owners: []string{clientOfN2}}
		if err := w.fencer().Verify(w.t.Context(), "n1", []VM{firstVM}); err != nil {
			w.t.Error(err)
		}
		w.wantDid("blocking: block [198.51.100.1] [] [one/a]", opennebula.FenceBlocked)
	})
}
