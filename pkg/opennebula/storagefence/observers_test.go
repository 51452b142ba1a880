package storagefence

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

func (w *world) predictedObstacle() opennebula.FenceObstacle {
	return opennebula.FenceObstacles(w.current(), "one")["n1"]
}

// rbd-mirror or a backup server watches an image without its lock.
func TestCheckAndFenceAgreeAboutAForeignClient(t *testing.T) {
	alone := ceph.ImageClients{Watchers: []string{ownClient}, Owners: []string{ownClient}}
	mirrored := ceph.ImageClients{Watchers: []string{ownClient, strangeClient}, Owners: []string{ownClient}, Responding: []string{strangeClient}}
	locked := ceph.ImageClients{Watchers: []string{ownClient, strangeClient}, Owners: []string{strangeClient}}
	for name, c := range map[string]struct {
		atCheck, atFence ceph.ImageClients
		isPromised       bool
		covered          []int
	}{
		"it only watches":                         {mirrored, mirrored, true, []int{1, 2}},
		"the VM has no lock, and its watch ends":  {mirrored, ceph.ImageClients{Watchers: []string{strangeClient}}, true, []int{1, 2}},
		"it has come since the check":             {alone, mirrored, true, []int{2}},
		"it has taken the lock since":             {mirrored, locked, true, []int{2}},
		"it has the lock, and is the only client": {mirrored, ceph.ImageClients{Owners: []string{strangeClient}}, true, []int{2}},
		"it has the lock":                         {locked, locked, false, nil},
	} {
		inWorld(t, name, func(w *world) {
			const second = "198.51.100.1:0/2"
			w.images["one/a"] = c.atCheck
			w.images["one/b"] = ceph.ImageClients{Watchers: []string{second}, Owners: []string{second}}
			w.runKeeper("n1", time.Minute)
			isPromised := !w.predictedObstacle().Exists()
			w.images["one/a"] = c.atFence
			w.requestFence(firstVM, VM{ID: 2, Images: []string{"one/b"}, CanMove: true})
			if got := w.fence().VMs; isPromised != c.isPromised || !slices.Equal(got, c.covered) {
				w.t.Errorf("promised: %t, covered: %v; want %t and %v", isPromised, got, c.isPromised, c.covered)
			}
		})
	}
}

func TestKnownNATStaysUntilItIsDisproved(t *testing.T) {
	for name, c := range map[string]struct {
		then  func(*world)
		stays bool
	}{
		"a boot without VMs": {func(w *world) {
			w.writers.Copies = nil
			w.state.Nodes["n1"] = core.Node{Name: "n1", BootID: "second"}
		}, true},
		"libvirt fails": {func(w *world) { w.breaks("Copies", errBroken) }, true},
		"it is removed": {func(w *world) { w.images["one/a"] = ceph.ImageClients{Watchers: []string{ownClient}} }, false},
	} {
		inWorld(t, name, func(w *world) {
			w.images["one/a"] = ceph.ImageClients{Watchers: []string{strangeClient}, Owners: []string{strangeClient}}
			w.runKeeper("n1", time.Minute)
			c.then(w)
			w.runKeeper("n1", 10*time.Minute)
			if got := w.predictedObstacle(); got.Exists() != c.stays {
				w.t.Errorf("got the obstacle %+v", got)
			}
		})
	}
}

func TestAddressesOfAnEarlierBootCountOnlyForVMsThatEndedWithIt(t *testing.T) {
	for _, hasEnded := range []bool{true, false} {
		inWorld(t, fmt.Sprint(hasEnded), func(w *world) {
			w.state.Nodes["n1"] = core.Node{Name: "n1", BootID: "second"}
			vm := firstVM
			vm.EndedWithBoot = hasEnded
			if obstacle := w.requestFence(vm); w.fence().Covers(vm.ID) != hasEnded {
				w.t.Errorf("covered: %v, obstacle: %+v", w.fence().VMs, obstacle)
			}
		})
	}
}
