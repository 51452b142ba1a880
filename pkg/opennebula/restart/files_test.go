package restart

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

func (w *world) Copied(_ context.Context, vms []int) (map[int]vmstate.HostFiles, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	copied := map[int]vmstate.HostFiles{}
	for _, vm := range vms {
		copied[vm] = w.vms[vm].copied
	}
	return copied, nil
}

func (w *world) Put(ctx context.Context, vm int, host string) error {
	time.Sleep(3 * putWait)
	w.mu.Lock()
	isRefused := w.hostNamed(host).refusesFiles
	w.mu.Unlock()
	if isRefused {
		return errors.New("no space left on device")
	}
	return w.send(ctx, nil, fmt.Sprintf("put vm%d on %s", vm, host), func() {})
}

func (w *world) Restore(ctx context.Context, vm int, host string) error {
	return w.send(ctx, nil, fmt.Sprintf("restore vm%d on %s", vm, host), func() {})
}

func (w *world) addVMWithUEFI() *worldVM {
	vm := w.addVM("RUNNING", n1)
	vm.Firmware, vm.HostFiles = "/usr/share/OVMF/OVMF_CODE.fd", true
	vm.copied.Variables = true
	return vm
}

func TestFilesArriveBeforeTheStartAndDelayNoOtherVM(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVMWithUEFI()
		w.addVM("RUNNING", n1)
		w.loseN1(10 * time.Second)
		w.wantSent("disable n1; lose n1; block client of vm0, client of vm1; migrate vm1 to n3; put vm0 on n2; migrate vm0 to n2")
	})
}

func TestVMWaitsForItsHostWithoutACopyOfEachFile(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVMWithUEFI()
		vm.Needs.BootFiles = true
		w.loseN1(time.Minute)
		w.wantStarted(vm, false)
		w.wantReason("*VM vm0: its kernel from the files datastore is only on n1")
	})
}

func TestVMStartsOnlyOnAHostThatHasItsFiles(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVMWithUEFI()
		w.hosts[n2].refusesFiles, w.hosts[n3].refusesFiles = true, true
		w.loseN1(30 * time.Second)
		w.wantStarted(vm, false)
		w.wantReason("*VM vm0: keepone can't put its files on n*: no space left on device")
		w.change(2*time.Minute, func() { w.hosts[n3].refusesFiles = false })
		w.wantStarted(vm, true)
		if vm.Last().HostID != n3 {
			t.Errorf("it runs on %s", vm.Last().Host)
		}
	})
}

// With FIRMWARE = "UEFI" libvirt keeps the variables on the host, whatever the datastore is.
func TestWindowsMovesOnlyWithATrustedCopy(t *testing.T) {
	for _, driver := range []string{"ceph", "shared", "qcow2", "fs_lvm"} {
		for reason, copied := range map[string]vmstate.HostFiles{
			"":                      {Variables: true, TPM: true},
			"*UEFI variables are *": {TPM: true},
			"*TPM is only on n1":    {Variables: true},
			"*may be outdated*":     {Variables: true, TPM: true, Doubt: vmstate.CopyIsOutdated},
			"*--drop-copy decides*": {Variables: true, TPM: true, Doubt: vmstate.CopyDiffers},
		} {
			t.Run(driver, func(t *testing.T) {
				inWorld(t, func(w *world) {
					vm := w.addVM("RUNNING", n1)
					vm.Firmware, vm.TPM, vm.copied = "UEFI", "tpm-crb", copied
					vm.Placements[0].Driver = driver
					w.loseN1(time.Minute)
					w.wantStarted(vm, reason == "")
					if reason != "" {
						w.wantReason(reason)
					} else if !slices.Contains(w.sent, "put vm0 on n2") {
						t.Errorf("with %s it has sent %q", driver, w.sent)
					}
				})
			})
		}
	}
}

func TestStateIsRestoredBeforeAStartOnItsOwnHost(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVMWithUEFI()
		w.watchCrashes()
		w.change(time.Minute, func() { w.crash(vm, n1) })
		if at := slices.Index(w.sent, "restore vm0 on n1"); at < 0 || !slices.Contains(w.sent[at:], "resume vm0") {
			t.Errorf("it has sent %q", w.sent)
		}
	})
}
