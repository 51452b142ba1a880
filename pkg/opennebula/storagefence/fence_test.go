package storagefence

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

var firstVM = VM{ID: 1, Images: []string{"one/a"}, CanMove: true}

const blocksFirstVM = "blocking: block [198.51.100.1] [198.51.100.1:0/7] [one/a]"

func (w *world) requestFence(vms ...VM) opennebula.FenceObstacle {
	return w.fencer().Fence(w.t.Context(), Request{Machine: "n1", Due: w.Now().Add(4 * time.Second), VMs: vms})
}

func TestFenceCoversOnlyVMsInThisCeph(t *testing.T) {
	inWorld(t, "", func(w *world) {
		w.images["one/pci"] = ceph.ImageClients{Watchers: []string{"198.51.100.1:0/2"}}
		w.images["one/migrating"] = ceph.ImageClients{Watchers: []string{clientOfN2}, Responding: []string{clientOfN2}}
		due := w.Now().Add(4 * time.Second)
		obstacle := w.requestFence(firstVM,
			VM{ID: 2, Images: []string{"one/pci"}},
			VM{ID: 3, Images: []string{"one/a", "far/b"}, CanMove: true},
			VM{ID: 4, Images: []string{"one/new"}, CanMove: true, IsNew: true},
			VM{ID: 5, Images: []string{"one/migrating"}, CanMove: true, MayRunOn: onN2})
		w.wantDid("blocking: block [198.51.100.1] [198.51.100.1:0/7] [one/a one/new one/migrating]", opennebula.FenceBlocked)
		fence := w.fence()
		if obstacle.Exists() || !slices.Equal(fence.VMs, []int{1, 4, 5}) || !slices.Equal(fence.Foreign, []int{3}) || fence.Proven != due {
			w.t.Errorf("obstacle %+v, fence %+v", obstacle, fence)
		}
	})
}

func TestNoFenceWithAnObstacle(t *testing.T) {
	life := opennebula.FenceObstacle{Kind: opennebula.FenceSignOfLife}
	withClients := func(clients ceph.ImageClients) func(*world) { return func(w *world) { w.images["one/a"] = clients } }
	for name, c := range map[string]struct {
		given func(*world)
		want  opennebula.FenceObstacleKind
	}{
		"the login works":         {func(w *world) { w.probed = life }, opennebula.FenceSignOfLife},
		"it is heard at the end":  {func(w *world) { w.heardNow = life }, opennebula.FenceSignOfLife},
		"its client responds":     {withClients(ceph.ImageClients{Responding: []string{ownClient}}), opennebula.FenceSignOfLife},
		"an unknown watcher":      {withClients(ceph.ImageClients{Watchers: []string{strangeClient}}), opennebula.FenceUnknownAddress},
		"an unknown lock owner":   {withClients(ceph.ImageClients{Owners: []string{strangeClient}}), opennebula.FenceUnknownAddress},
		"its image is elsewhere":  {func(w *world) { clear(w.images) }, opennebula.FenceOtherCluster},
		"Ceph does not respond":   {func(w *world) { w.breaks("Clients", errBroken) }, opennebula.FenceFailed},
		"no permission to read":   {func(w *world) { w.breaks("Clients", errRefused) }, opennebula.FenceNoPermission},
		"no permission to remove": {func(w *world) { w.breaks("CheckPermissions", errRefused) }, opennebula.FenceNoPermission},
		"no quorum":               {func(w *world) { w.breaks("Propose", errBroken) }, opennebula.FenceFailed},
		"it is disabled":          {func(w *world) { w.state.Spec.Services[0].Guests.NoStorageFence = true }, opennebula.FenceDisabled},
		"an older setup": {
			func(w *world) {
				w.commit(opennebula.Setups.Put(w.current(), "one", opennebula.Setup{Pools: []string{"one"}}))
			}, opennebula.FenceNeedsSetup,
		},
		"the addresses of another boot": {
			func(w *world) {
				w.setAddresses("n1", opennebula.HostAddresses{Boot: "earlier", Addresses: []netip.Addr{storageIP}})
			}, opennebula.FenceUnchecked,
		},
		"another node has its address": {
			func(w *world) { w.setAddresses("n2", opennebula.HostAddresses{Addresses: []netip.Addr{storageIP}}) }, opennebula.FenceSharedAddress,
		},
		"this node was paused": {
			func(w *world) { w.during["CheckSilence"] = func() error { time.Sleep(time.Minute); return nil } }, opennebula.FenceFailed,
		},
	} {
		inWorld(t, name, func(w *world) {
			c.given(w)
			if got := w.requestFence(firstVM); got.Kind != c.want {
				w.t.Errorf("obstacle %+v, want %s", got, c.want)
			}
			w.wantDid("", "")
		})
	}
}

func TestPermissionGrantedSinceTheCheck(t *testing.T) {
	inWorld(t, "", func(w *world) {
		w.setAddresses("n1", opennebula.HostAddresses{Boot: "first", Addresses: []netip.Addr{storageIP}, Obstacle: obstacleOf(errRefused)})
		w.requestFence(firstVM)
		w.wantDid(blocksFirstVM, opennebula.FenceBlocked)
	})
}

func TestFailedBlockProvesNothing(t *testing.T) {
	inWorld(t, "Ceph fails", func(w *world) {
		w.breaks("Block", errBroken)
		if !w.requestFence(firstVM).Exists() || w.fence().IsProven() || w.fence().Covers(1) {
			w.t.Errorf("fence %+v", w.fence())
		}
		w.breaks("Block", nil)
		w.requestFence(firstVM)
		w.wantDid(blocksFirstVM, opennebula.FenceBlocked)
	})
	inWorld(t, "a release comes first", func(w *world) {
		w.during["Block"] = func() error { w.setFence(opennebula.FenceCleaning); return nil }
		if !w.requestFence(firstVM).Exists() || w.fence().Step != opennebula.FenceCleaning {
			w.t.Errorf("fence %+v", w.fence())
		}
	})
}

func TestFenceDuringARelease(t *testing.T) {
	inWorld(t, "waits for the removal of the entries", func(w *world) {
		w.setFence(opennebula.FenceUnblocking, 1)
		w.requestFence(firstVM)
		w.wantDid("", opennebula.FenceUnblocking)
		time.Sleep(commandLifetime)
		w.requestFence(firstVM)
		w.wantDid(blocksFirstVM, opennebula.FenceBlocked)
	})
	inWorld(t, "remembers the addresses and the old copies", func(w *world) {
		w.setAddresses("n1", opennebula.HostAddresses{Boot: "earlier", Addresses: []netip.Addr{storageIP}})
		w.setFence(opennebula.FenceCleaning, 7)
		w.requestFence(firstVM)
		if !slices.Equal(w.fence().VMs, []int{1, 7}) {
			w.t.Errorf("fence %+v", w.fence())
		}
	})
}

func TestFenceIsExtended(t *testing.T) {
	inWorld(t, "", func(w *world) {
		w.setFence(opennebula.FenceBlocked, 7)
		proven := w.fence().Proven
		time.Sleep(time.Minute)
		w.requestFence(firstVM)
		w.wantDid(blocksFirstVM, opennebula.FenceBlocked)
		if fence := w.fence(); !fence.Covers(1) || !fence.Covers(7) || fence.Proven != proven {
			w.t.Errorf("fence %+v", fence)
		}
	})
}

func TestVerify(t *testing.T) {
	for name, c := range map[string]struct {
		given func(*world)
		did   string
		step  opennebula.FenceStep
		fails bool
	}{
		"the entries are there":     {func(*world) {}, "", opennebula.FenceBlocked, false},
		"the blocklist was cleared": {func(w *world) { w.blocked = nil }, blocksFirstVM, opennebula.FenceBlocked, false},
		"Ceph does not respond":     {func(w *world) { w.breaks("Blocked", errBroken) }, "", opennebula.FenceBlocked, true},
		"the release has begun":     {func(w *world) { w.setFence(opennebula.FenceCleaning, 1) }, "", opennebula.FenceCleaning, true},
		"it is released meanwhile": {func(w *world) {
			w.blocked = nil
			w.during["Blocked"] = func() error { w.setFence(opennebula.FenceReleased, 1); return nil }
		}, "", opennebula.FenceReleased, true},
	} {
		inWorld(t, name, func(w *world) {
			w.cutOff()
			c.given(w)
			if err := w.fencer().Verify(w.t.Context(), "n1", []VM{firstVM}); (err != nil) != c.fails {
				w.t.Errorf("error %v", err)
			}
			w.wantDid(c.did, c.step)
		})
	}
}
