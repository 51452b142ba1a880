package restart

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/storagefence"
)

const deadBMC = "nothing (timeout)"

// worldFencer is the StorageFencer of a world. The world's mutex guards its fields.
type worldFencer struct {
	w        *world
	obstacle opennebula.FenceObstacle
	foreign  []int
}

// withStorageFence enables storage fences. It comes before the start of the Restarter.
func (w *world) withStorageFence() *worldFencer {
	fencer := &worldFencer{w: w}
	w.fencer = fencer
	w.state.Tables[opennebula.Setups.Name]["one"] = core.Row{Version: 1, Value: `{"Pools":["one"],"StorageFence":true}`}
	return fencer
}

func (f *worldFencer) Fence(ctx context.Context, request storagefence.Request) opennebula.FenceObstacle {
	_ = clock.Pause(ctx, max(0, request.Due.Sub(f.w.Now())))
	f.w.mu.Lock()
	obstacle, foreign := f.obstacle, f.foreign
	var covered []int
	for _, vm := range request.VMs {
		if vm.CanMove && !slices.Contains(foreign, vm.ID) {
			covered = append(covered, vm.ID)
		}
	}
	if !obstacle.Exists() {
		f.w.sent = append(f.w.sent, fmt.Sprint("cut off ", request.Machine, " for ", covered))
	}
	f.w.mu.Unlock()
	if obstacle.Exists() {
		return obstacle
	}
	f.w.editFence(func(fence *opennebula.StorageFence) {
		if !fence.IsProven() {
			*fence = opennebula.StorageFence{Step: opennebula.FenceBlocked, Heard: request.Heard, Proven: f.w.Now(), Foreign: foreign}
		}
		fence.VMs = opennebula.SortedSet(slices.Concat(fence.VMs, covered))
	})
	return obstacle
}

func (f *worldFencer) Verify(context.Context, core.NodeName, []storagefence.VM) error {
	f.w.mu.Lock()
	defer f.w.mu.Unlock()
	return f.w.failure("Verify")
}

func (w *world) editFence(edit func(*opennebula.StorageFence)) {
	state, _ := w.Watch()
	fence := opennebula.StorageFenceOf(&state, "n1")
	edit(&fence)
	command, _ := opennebula.StorageFences.Put(&state, "n1", fence)
	if _, err := w.Propose(context.Background(), command); err != nil {
		w.t.Error(err)
	}
}

func (w *world) releaseN1() {
	w.editFence(func(fence *opennebula.StorageFence) { fence.Step, fence.Released = opennebula.FenceReleased, w.Now() })
}

// addVMOnCeph adds a running VM to n1. The world does not count its old copy, because that can't write.
func (w *world) addVMOnCeph() *worldVM {
	vm := w.addVM("RUNNING", n1)
	vm.runsOn = nil
	return vm
}

const movesFirstVM = "disable n1; cut off n1 for [0]; lose n1; migrate vm0 to n2"

func TestUnpluggedNodeIsCutOffAtVMsAfter(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withStorageFence()
		w.addVMOnCeph()
		w.silenceN1(deadBMC, guestsAfter-100*time.Millisecond)
		w.wantSent("disable n1")
		w.pass(time.Second)
		w.wantSent(strings.TrimPrefix(movesFirstVM, "disable n1; "))
		if events := w.events(); !slices.Equal(events, []string{"1 VM of n1 runs again on n2 after 15 s"}) || w.row().Proof != core.ProofStorage {
			t.Errorf("events %q, proof %s", events, w.row().Proof)
		}
	})
}

func TestStorageFenceMovesOnlyVMsOnCeph(t *testing.T) {
	const needsProof = "*1 waits for proof that n1 is off. VM vm1: it may still run on n1*"
	for name, c := range map[string]struct {
		given  func(*worldVM, *worldFencer)
		reason string
	}{
		"a disk on NFS":        {func(vm *worldVM, _ *worldFencer) { vm.Needs.WritesOutsideCeph = true }, needsProof},
		"no writable disk":     {func(vm *worldVM, _ *worldFencer) { vm.Needs.Images = nil }, needsProof},
		"another Ceph cluster": {func(_ *worldVM, f *worldFencer) { f.foreign = []int{1} }, needsProof},
		"a PCI device":         {func(vm *worldVM, _ *worldFencer) { vm.Needs.PCI = true }, "*1 waits for n1. VM vm1: it has a PCI device of n1"},
		"UEFI variables on NFS": {func(vm *worldVM, _ *worldFencer) {
			vm.Firmware, vm.HostFiles = "OVMF.fd", true
			vm.Placements[0].Driver = "shared"
		}, needsProof},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.addVMOnCeph()
				other := w.addVM("RUNNING", n1)
				c.given(other, w.withStorageFence())
				w.silenceN1(deadBMC, 5*time.Minute)
				w.wantSent(movesFirstVM)
				w.wantReason(c.reason)
				if other.state() != "RUNNING" {
					t.Errorf("the VM that may still run is in the state %s", other.state())
				}
			})
		})
	}
}

func TestWhichSilentNodeIsNotCutOff(t *testing.T) {
	refuses := func(kind opennebula.FenceObstacleKind) func(*world, *worldFencer) {
		return func(_ *world, f *worldFencer) { f.obstacle = opennebula.FenceObstacle{Kind: kind, Detail: "DETAIL"} }
	}
	for name, c := range map[string]struct {
		power        string
		given        func(*world, *worldFencer)
		sent, reason string
	}{
		"its BMC responds":         {"on", refuses(""), "fence n1", "*waits for its fence*"},
		"its BMC is still queried": {core.PowerPending, refuses(""), "", "*waits for its fence*"},
		"another node reaches it":  {deadBMC, refuses(opennebula.FenceDeviceResponds), "fence n1", "*waits for its fence*"},
		"it shows life":            {deadBMC, refuses(opennebula.FenceSignOfLife), "", "*not cut off from Ceph, because DETAIL*fence confirm n1`"},
		"no VM would move":         {deadBMC, func(w *world, _ *worldFencer) { w.vms[0].Needs.WritesOutsideCeph = true }, "", "*A switched PDU*"},
		"no VM is to be restarted": {deadBMC, func(w *world, _ *worldFencer) { w.vms[0].Needs.NoRestart = true }, "", "*fence confirm n1*"},
		"it is disabled": {
			deadBMC, func(w *world, _ *worldFencer) { w.state.Spec.Services[0].Guests.NoStorageFence = true }, "", "*because storage_fence is false*",
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.addVM("RUNNING", n1)
				c.given(w, w.withStorageFence())
				w.silenceN1(c.power, guestsAfter+5*time.Second)
				w.wantSentAfterCordon(c.sent)
				w.wantReason(c.reason)
			})
		})
	}
}

func TestHostIsUsedOnlyAfterItsRelease(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withStorageFence()
		w.addVMOnCeph()
		w.addVMOnCeph().Needs.PCI = true
		w.addVM("RUNNING", n1).Needs.Images = nil // it keeps running
		w.silenceN1(deadBMC, time.Minute)
		w.wantSent(movesFirstVM)
		w.change(5*time.Minute, func() { w.hearAgain(n1) })
		w.wantSent("")
		w.releaseN1()
		w.pass(time.Minute)
		w.wantReason("2 VMs of n1 run again on n1 and n2*")
		if w.row().Open || w.hosts[n1].Lost {
			t.Errorf("n1 is not in use again: %+v", w.row())
		}
	})
}

// The release destroys VMs also if the host was back before any pass saw it as cut off.
func TestVMsAreRestartedAfterAnUnnoticedFence(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withStorageFence()
		w.addVMOnCeph()
		w.start()
		w.releaseN1()
		w.pass(time.Minute)
		w.wantReason("1 VM of n1 runs again on n1*")
	})
}

func TestBlocklistIsVerifiedBeforeALateStart(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withStorageFence()
		w.addVMOnCeph().Needs.Memory = 200
		w.addVMOnCeph().Needs.Memory = 0 // the fence is for this one
		w.silenceN1(deadBMC, time.Minute)
		w.forgetSent()
		w.change(time.Minute, func() {
			w.hosts[n2].Free.Memory = 200
			w.broken["Verify"] = true
		})
		w.wantSent("")
		w.wantReason("*can't confirm that n1 is cut off from Ceph*")
		w.change(time.Minute, func() { w.broken["Verify"] = false })
		w.wantSent("migrate vm0 to n2")
	})
}

func TestFenceIsExtendedToALaterVM(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withStorageFence()
		w.addVMOnCeph()
		w.silenceN1(deadBMC, time.Minute)
		w.forgetSent()
		w.change(0, func() { w.addVMOnCeph() })
		w.start()
		w.pass(time.Minute)
		w.wantSent("cut off n1 for [1]; lose n1; migrate vm1 to n2")
	})
}

func TestCutOffHostGetsTimeToBoot(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withStorageFence()
		w.addVMOnCeph()
		w.addVM("RUNNING", n1).Needs.WritesOutsideCeph = true
		w.silenceN1(deadBMC, time.Minute)
		w.forgetSent()
		w.change(pluggedInTime-time.Second, func() { w.hosts[n1].power = "on" })
		w.wantSent("")
		w.pass(15 * time.Second)
		w.wantSent("fence n1")
		w.change(time.Second, func() { w.cutPower(n1) })
		w.wantSent("lose n1; block client of vm1; migrate vm1 to n2")
	})
}

// A failed migration may have left a VM on a host. Neither that host's storage fence nor its release stops a VM on NFS.
func TestStorageFenceDoesNotEndAPossibleCopy(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withStorageFence()
		w.addVMOnCeph()
		vm := w.addVM("RUNNING", n3)
		vm.Needs.WritesOutsideCeph = true
		w.beginMigration(vm, n1)
		w.failMigration(vm)
		w.pass(time.Hour)
		w.silenceN1(deadBMC, time.Minute)
		w.change(time.Minute, func() { w.cutPower(n3) })
		w.change(0, func() {
			w.hosts[n1].libvirtDown = true
			w.hearAgain(n1)
		})
		w.releaseN1()
		w.pass(time.Minute)
		if len(vm.runsOn) > 0 {
			t.Errorf("the VM was started on %v", vm.runsOn)
		}
	})
}

func TestVMsMoveIfTheReleaseCannotBegin(t *testing.T) {
	inWorld(t, func(w *world) {
		w.withStorageFence()
		w.addVMOnCeph().Needs.Memory = 200
		w.addVMOnCeph().Needs.WritesOutsideCeph = true
		w.addVMOnCeph().Needs.Memory = 0 // the fence is for this one
		w.silenceN1(deadBMC, time.Minute)
		w.forgetSent()
		w.change(time.Second, func() { w.hearAgain(n1) })
		w.change(time.Minute, func() { w.hosts[n2].Free.Memory = 300 })
		w.wantSent("")
		w.editFence(func(fence *opennebula.StorageFence) { fence.Failure = "libvirt hangs" })
		w.pass(time.Minute)
		w.wantSent("migrate vm0 to n2")
	})
}

// OpenNebula has moved a VM on NFS away from n1 without stopping it, and its start on n3 has failed. A boot of n1 would have
// stopped the first copy, and a release has not.
func TestReleaseIsNoBoot(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("BOOT_FAILURE", n1)
		vm.Needs.Images = nil
		vm.Placements[0].Action = oned.ActionMigrate
		w.place(vm, oned.Placement{HostID: n3, Prolog: time.Now(), Run: time.Now()})
		w.hosts[n1].libvirtDown = true
		w.releaseN1()
		w.start()
		w.pass(time.Minute)
		w.change(time.Minute, func() { w.boot(n3) })
		if waits := w.rowOf("n3").AllWaits(); len(vm.runsOn) > 1 || len(waits) != 1 {
			t.Errorf("the VM runs on %v, and waits for %+v", vm.runsOn, waits)
		}
	})
}
