package storagefence

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

const (
	killsFirstVM = "cleaning: kill [1] []"
	releasesN1   = killsFirstVM + "; unblocking: unblock"
)

func TestReleaseDestroysOnlyAffectedVMs(t *testing.T) {
	inWorld(t, "", func(w *world) {
		w.cutOff()
		onCeph := []string{"one/a"}
		w.writers = libvirt.Writers{Deployments: []int{10}, Sessions: []int{20}, Copies: []libvirt.Copy{
			{VM: 1, Images: onCeph, HasTPM: true}, // it may run elsewhere
			{VM: 2, Images: onCeph},
			{VM: 3, Images: onCeph, HasTPM: true},
			{VM: 4},
		}}
		w.survivors = libvirt.Writers{Sessions: []int{21}, UnsentTo: []uint16{22}}
		w.runKeeper("n1", time.Minute)
		w.wantDid("cleaning: kill [1 2] [10 20]; unblocking: unblock", opennebula.FenceReleased)
		if fence := w.fence(); fence.Released == 0 || !slices.Equal(fence.LeftRunning, []int{3}) {
			w.t.Errorf("fence %+v", fence)
		}
	})
}

func TestNoReleaseWhileSomethingCanWrite(t *testing.T) {
	for says, given := range map[string]func(*world){
		"one-1 still runs": func(w *world) { w.survivors.Copies = w.writers.Copies },
		"still deploying":  func(w *world) { w.survivors.Deployments = []int{10} },
		"can't exit":       func(w *world) { w.survivors.Exiting = []int{12} },
		"still sending":    func(w *world) { w.survivors.UnsentTo = []uint16{6800} },
		"broken": func(w *world) {
			w.during["Kill"] = func() error { w.breaks("Writers", errBroken); return nil }
		},
		"process 11": func(w *world) { // it appears a moment after the kill
			time.AfterFunc(time.Second, func() { _ = w.call("", func() { w.writers.Deployments = []int{11} }) })
		},
	} {
		inWorld(t, says, func(w *world) {
			w.cutOff()
			given(w)
			err := w.keeper("n1").releaseHeard(w.t.Context(), "n1", w)
			w.wantDid(killsFirstVM, opennebula.FenceCleaning)
			if err == nil || !strings.Contains(w.fence().Failure, says) {
				w.t.Errorf("error %v, fence %+v", err, w.fence())
			}
		})
	}
}

func TestReleaseThatIsOvertaken(t *testing.T) {
	inWorld(t, "by another release", func(w *world) {
		w.cutOff()
		w.during["Writers"] = func() error { w.setFence(opennebula.FenceReleased, 1); return nil }
		_ = w.keeper("n1").release(w.t.Context(), "n1", w)
		w.wantDid("", opennebula.FenceReleased)
	})
	inWorld(t, "by a new fence", func(w *world) {
		w.cutOff()
		w.during["Kill"] = func() error { w.setFence(opennebula.FenceBlocked, 1, 2); return nil }
		_ = w.keeper("n1").release(w.t.Context(), "n1", w)
		w.wantDid("blocked: kill [1] []", opennebula.FenceBlocked)
	})
}

func TestReleaseOfAnUnfinishedFence(t *testing.T) {
	for name, c := range map[string]struct {
		vms     []int
		blocked []netip.Addr
		did     string
	}{
		"nothing was added":                             {},
		"the entries were added":                        {blocked: []netip.Addr{storageIP}, did: releasesN1},
		"a VM has moved, and the blocklist was cleared": {vms: []int{1}, did: releasesN1},
	} {
		inWorld(t, name, func(w *world) {
			w.setFence(opennebula.FenceBlocking, c.vms...)
			w.runKeeper("n1", commandLifetime-time.Second)
			w.wantDid("", opennebula.FenceBlocking)
			w.blocked = c.blocked
			w.runKeeper("n1", time.Minute)
			w.wantDid(c.did, opennebula.FenceReleased)
		})
	}
}

func TestRemovalOfTheEntriesIsRepeated(t *testing.T) {
	inWorld(t, "", func(w *world) {
		w.cutOff()
		w.breaks("Unblock", errRefused)
		w.runKeeper("n1", time.Minute)
		w.wantDid(killsFirstVM, opennebula.FenceUnblocking)
		w.breaks("Unblock", nil)
		w.runKeeper("n1", time.Minute)
		w.wantDid("unblocking: unblock", opennebula.FenceReleased)
	})
}

func TestNodeWithoutALeaderLearnsFromCeph(t *testing.T) {
	inWorld(t, "", func(w *world) {
		w.leader = ""
		w.runKeeper("n1", time.Minute)
		w.wantDid("", "")
		w.blocked = []netip.Addr{storageIP}
		w.breaks("Blocked", errBroken)
		w.runKeeper("n1", time.Minute)
		w.wantDid("", "")
		w.breaks("Blocked", nil)
		w.runKeeper("n1", time.Minute)
		w.wantDid(": kill [1] []", "")
	})
	inWorld(t, "its daemon has just started, and has no State", func(w *world) {
		w.leader, w.state = "", core.State{}
		w.blocked = []netip.Addr{storageIP}
		w.runKeeper("n1", time.Minute)
		w.wantDid(": kill [1] []", "")
	})
}

func TestLateEntryIsRemoved(t *testing.T) {
	inWorld(t, "", func(w *world) {
		w.setFence(opennebula.FenceReleased, 1)
		w.runKeeper("n1", time.Minute)
		w.wantDid("", opennebula.FenceReleased)
		w.blocked = []netip.Addr{storageIP}
		w.runKeeper("n1", time.Minute)
		w.wantDid(releasesN1, opennebula.FenceReleased)
	})
}

func TestHolderLooksAfterASilentMachine(t *testing.T) {
	inWorld(t, "", func(w *world) {
		w.cutOff()
		w.blocked = nil
		w.breaks("Writers", errBroken)
		w.runKeeper("n2", 5*time.Minute)
		w.wantDid("blocking: block [198.51.100.1] [] []", opennebula.FenceBlocked)
		w.breaks("Writers", nil)
		w.view.Nodes = map[core.NodeName]core.NodeView{"n1": {Live: core.LiveOnline, Daemon: true}}
		w.runKeeper("n2", 10*time.Second)
		w.wantDid("", opennebula.FenceBlocked)
		w.view.Nodes = nil // only the login works
		w.runKeeper("n2", time.Minute)
		w.wantDid(releasesN1, opennebula.FenceReleased)
	})
}

func TestFenceOutlivesItsMachine(t *testing.T) {
	inWorld(t, "", func(w *world) {
		w.cutOff()
		w.state.Spec.Nodes = w.state.Spec.Nodes[1:]
		delete(w.state.Nodes, "n1")
		w.runKeeper("n2", time.Hour)
		w.wantDid("", opennebula.FenceBlocked)
		w.blocked = nil
		w.runKeeper("n2", time.Hour)
		w.wantDid("", "")
		if _, isLeft := opennebula.CephAddresses.Get(w.current(), "n1"); isLeft {
			w.t.Error("its addresses are left")
		}
	})
}

func TestOldCopyIsKilledWhileLibvirtHangs(t *testing.T) {
	for name, c := range map[string]struct {
		given func(*world)
		did   string
		step  opennebula.FenceStep
	}{
		"the host stays cut off": {(*world).cutOff, "blocked: kill [1] []", opennebula.FenceBlocked},
		"it has no leader":       {func(w *world) { w.leader, w.blocked = "", []netip.Addr{storageIP} }, ": kill [1] []", ""},
		"no entry was added":     {func(w *world) { w.setFence(opennebula.FenceBlocking) }, "", opennebula.FenceBlocking},
		"the fence may be over":  {func(w *world) { w.cutOff(); w.breaks("Propose", errBroken) }, "", opennebula.FenceBlocked},
	} {
		inWorld(t, name, func(w *world) {
			c.given(w)
			w.writers.Copies = append(w.writers.Copies, libvirt.Copy{VM: 2})
			w.during["Writers"] = func() error { return &libvirt.IncompleteListing{Writers: w.writers, Cause: errBroken} }
			w.runKeeper("n1", 5*time.Minute)
			w.wantDid(c.did, c.step)
		})
	}
}
