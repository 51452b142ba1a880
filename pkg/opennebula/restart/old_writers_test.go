package restart

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/protection"
)

// inspect stores what an inspection finds if libvirt shows a device for the only VM.
func (w *world) inspect(device string) {
	w.t.Helper()
	domain, err := w.vms[0].ReadDomain(0, "<domain><devices>"+device+"</devices></domain>")
	if err != nil {
		w.t.Fatal(err)
	}
	found := protection.Inspected{VMs: map[int]protection.Inspection{0: {WritesOutside: domain.WritesOutside}}}
	w.editWrites(func(writes *opennebula.Writes) {
		*writes = found.UpdateWrites(*writes, protection.Forecast{VMs: []protection.VM{{VM: oned.VM{ID: 0}}}})
	})
}

func (w *world) forgetInspections() {
	w.editWrites(func(writes *opennebula.Writes) { *writes = opennebula.Writes{} })
}

const virtiofs = `<filesystem type='mount'><source dir='/mnt/nas/data'/></filesystem>`

// libvirt shows a part that the template lacks, because vmm_exec_kvm.conf or virsh has added it.
func TestStorageFenceLeavesVMWithAWritablePartOutsideItsTemplate(t *testing.T) {
	for name, device := range map[string]string{
		"a disk on NFS": `<disk type='file' device='disk'><source file='/mnt/nas/data.qcow2'/></disk>`,
		"an iSCSI disk": `<disk type='network' device='disk'><source protocol='iscsi' name='iqn.2020-01.org.example:db/1'/></disk>`,
		"virtiofs":      virtiofs,
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.withStorageFence()
				w.addVM("RUNNING", n1).Needs.Portable = []string{"yes"}
				w.inspect(device)
				w.addVMOnCeph()
				w.silenceN1(deadBMC, 3*time.Minute)
				w.wantSent("disable n1; cut off n1 for [1]; lose n1; migrate vm1 to n2")
				w.wantReason("*VM vm0: it may still run on n1, and libvirt shows a part that may write outside of Ceph*")
				w.change(time.Minute, func() { w.cutPower(n1) })
				w.wantSent("lose n1; block client of vm0; migrate vm0 to n2")
			})
		})
	}
}

func TestStorageFenceLeavesVMThatWasNeverInspected(t *testing.T) {
	for level, sent := range map[int]string{core.LevelSafeDefaults: "disable n1", core.OldestLevel: movesFirstVM} {
		inWorld(t, func(w *world) {
			w.state.Level = level // below LevelSafeDefaults the last holder may not have stored any inspection
			w.withStorageFence()
			w.addVMOnCeph()
			w.forgetInspections()
			w.silenceN1(deadBMC, 3*time.Minute)
			w.wantSent(sent)
		})
	}
}

func TestCrashedVMThatWritesOutsideOfCephLeavesOnlyAfterAReboot(t *testing.T) {
	for name, given := range map[string]func(*world){
		"by its template":  func(w *world) { w.vms[0].Needs.WritesOutsideCeph = true },
		"according to XML": func(w *world) { w.inspect(virtiofs) },
		"not inspected":    (*world).forgetInspections,
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				vm := w.addVM("RUNNING", n1)
				vm.failsOn = []int{n1}
				given(w)
				w.watchCrashes()
				w.change(5*time.Minute, func() { w.crash(vm, n1) })
				w.start()
				w.pass(5 * time.Minute)
				w.wantRunning(vm)
				w.wantCrashWait("It can move only after a reboot or a fence of n1")
				w.change(2*time.Minute, func() { w.boot(n1) })
				w.wantRunning(vm, n2)
			})
		})
	}
}

func TestVMOnNFSLeavesAHostOnWhichItHasNeverRun(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n1)
		vm.Needs.WritesOutsideCeph = true
		vm.failsOn = []int{n2}
		w.loseN1(time.Minute)
		w.wantRunning(vm, n3)
	})
}

func TestVMOnNFSStaysOnAHostThatHasKilledIt(t *testing.T) {
	for name, kill := range map[string]func(*world) *worldVM{
		"at the release from a storage fence": func(w *world) *worldVM {
			w.withStorageFence()
			vm := w.addVMOnCeph()
			w.editFence(func(fence *opennebula.StorageFence) { fence.Proven = w.Now() })
			w.releaseN1()
			return vm
		},
		"at a shutdown": func(w *world) *worldVM {
			vm := w.addStopped("POWEROFF", n1)
			w.putStopped(w.due(0))
			return vm
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				vm := kill(w)
				vm.Needs.WritesOutsideCeph = true
				vm.failsOn = []int{n1}
				w.start()
				w.pass(time.Hour)
				if w.countSent("retry") < 2 || w.countSent("migrate") > 0 {
					t.Errorf("sent %q", w.sent)
				}
			})
		})
	}
}

func TestCrashedVMLeavesOnlyWithoutOldWriters(t *testing.T) {
	for reason, set := range map[string]func(w *world, isSet bool){
		"add its old clients to Ceph's blocklist": func(w *world, isSet bool) { w.broken["block"] = isSet },
		"a qemu (process 99) can't exit on n1": func(w *world, isSet bool) {
			w.hosts[n1].exiting = nil
			if isSet {
				w.hosts[n1].exiting = []int{99}
			}
		},
		"still sending requests of a dead process": func(w *world, isSet bool) {
			w.hosts[n1].unsentTo = []uint16{22}
			if isSet {
				w.hosts[n1].unsentTo = []uint16{6800}
			}
		},
	} {
		t.Run(reason, func(t *testing.T) {
			inWorld(t, func(w *world) {
				vm := w.addVM("RUNNING", n1)
				vm.failsOn = []int{n1}
				set(w, true)
				w.watchCrashes()
				w.change(5*time.Minute, func() { w.crash(vm, n1) })
				w.wantRunning(vm)
				w.wantCrashWait(reason)
				w.forgetSent()
				w.change(time.Minute, func() { set(w, false) })
				w.wantSent("block client of vm0; migrate vm0 to n2")
			})
		})
	}
}

// libvirt would not refuse a second qemu beside one that it has forgotten.
func TestCrashedVMWaitsForItsOldQemu(t *testing.T) {
	inWorld(t, func(w *world) {
		vm, other := w.addVM("RUNNING", n1), w.addVM("RUNNING", n1)
		vm.forgottenOn = []int{n1}
		w.watchCrashes()
		w.change(5*time.Minute, func() {
			w.crash(vm, n1)
			w.crash(other, n1)
		})
		w.wantRunning(vm)
		w.wantRunning(other, n1)
		w.wantCrashWait("its old qemu (process 4711) still exists on n1")
		w.change(time.Minute, func() { vm.forgottenOn = nil })
		w.wantRunning(vm, n1)
	})
}

func TestQemuWithoutANameDelaysOnlyVMsOutsideOfCeph(t *testing.T) {
	inWorld(t, func(w *world) {
		onNFS, onCeph := w.addVM("RUNNING", n1), w.addVM("RUNNING", n1)
		onNFS.Needs.WritesOutsideCeph = true
		w.hosts[n1].exiting = []int{99}
		w.watchCrashes()
		w.change(5*time.Minute, func() {
			w.crash(onNFS, n1)
			w.crash(onCeph, n1)
		})
		w.wantRunning(onNFS)
		w.wantRunning(onCeph, n1)
	})
}

func TestProofOfANodeDoesNotCountForAForeignHost(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1)
		w.state.Tables[opennebula.ForeignHosts.Name] = map[string]core.Row{"one": {Version: 1, Value: `{"n1":"n1"}`}}
		w.loseN1(5 * time.Minute)
		w.wantSent("")
	})
}
