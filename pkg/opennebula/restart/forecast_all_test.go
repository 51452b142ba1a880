package restart

import (
	"cmp"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/protection"
)

func (w *world) forecastAll() []protection.VM {
	w.t.Helper()
	state, _ := w.Watch()
	forecast, err := w.restarter().ForecastAll(w.t.Context(), &state, w.OwnView(state))
	if err != nil {
		w.t.Fatal(err)
	}
	return forecast.VMs
}

// outcomesOf returns the target or the reason of a VM, after a power-off and after a storage fence.
func outcomesOf(vm protection.VM) string {
	return cmp.Or(vm.IfPoweredOff.Target, string(vm.IfPoweredOff.Kind)) + " " + cmp.Or(vm.IfCutOff.Target, string(vm.IfCutOff.Kind))
}

func TestForecastAllClassifiesEachWait(t *testing.T) {
	otherHosts := func(state oned.HostState) func(*world, *worldVM) {
		return func(w *world, _ *worldVM) {
			w.hosts[n2].State = state
			w.hosts[n3].State = state
		}
	}
	for want, change := range map[string]func(*world, *worldVM){
		"n2 n2":                               func(*world, *worldVM) {},
		"n2 outside-ceph":                     func(_ *world, vm *worldVM) { vm.Needs.WritesOutsideCeph = true },
		"local-disks local-disks":             func(_ *world, vm *worldVM) { vm.Needs.Drivers = []string{"ssh"} },
		"pci-device pci-device":               func(_ *world, vm *worldVM) { vm.Needs.PCI = true },
		"tpm tpm":                             func(_ *world, vm *worldVM) { vm.TPM = "tpm-crb" },
		"uefi-variables uefi-variables":       func(_ *world, vm *worldVM) { vm.Firmware = "UEFI" },
		"no-capacity no-capacity":             func(_ *world, vm *worldVM) { vm.Needs.Memory = 101 },
		"requirements requirements":           func(_ *world, vm *worldVM) { vm.Needs.Requirements = []string{"DISKS = fast"} },
		"needs-operator needs-operator":       func(_ *world, vm *worldVM) { vm.set("PROLOG_MIGRATE") },
		"hosts-unmonitored hosts-unmonitored": otherHosts(oned.HostError),
		"no-other-host no-other-host":         otherHosts(oned.HostDisabled),
		"n1 n1":                               func(w *world, vm *worldVM) { w.beginMigration(vm, n3) },
		"n3 n3": func(w *world, _ *worldVM) {
			w.state.Tables[opennebula.StorageFences.Name] = map[string]core.Row{"n2": {Value: `{"Step":"cleaning"}`}}
		},
	} {
		inWorld(t, func(w *world) {
			change(w, w.addVM("RUNNING", n1))
			if got := outcomesOf(w.forecastAll()[0]); got != want {
				t.Errorf("%q, want %q", got, want)
			}
			w.wantSent("")
		})
	}
}

// Only one host is lost at a time, and a VM that a storage fence does not cover takes no room after one.
func TestForecastAllGivesEachLossAllTheRoom(t *testing.T) {
	inWorld(t, func(w *world) {
		w.hosts[n1].Free.Memory = 0
		w.hosts[n2].Free.Memory = 1
		w.hosts[n3].Free.Memory = 0
		w.addVM("RUNNING", n1).Needs.WritesOutsideCeph = true
		w.addVM("RUNNING", n1)
		w.addVM("RUNNING", n3)
		vms := w.forecastAll()
		for id, want := range []string{"n2 outside-ceph", "no-capacity n2", "n2 n2"} {
			if got := outcomesOf(vms[id]); got != want {
				t.Errorf("VM %d: %q, want %q", id, got, want)
			}
		}
	})
}

func TestEarlierStorageFenceDoesNotChangeTheForecast(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1)
		w.state.Tables[opennebula.StorageFences.Name] = map[string]core.Row{"n1": {Value: `{"Step":"released"}`}}
		if got := outcomesOf(w.forecastAll()[0]); got != "n2 n2" {
			t.Error(got)
		}
	})
}

func TestRequirementAboutOtherVMsIsNotCached(t *testing.T) {
	inWorld(t, func(w *world) {
		w.hosts[n3].State = oned.HostDisabled
		for range 2 {
			w.addVM("RUNNING", n1).Needs.Requirements = []string{"CURRENT_VMS != 0"}
		}
		if got := w.forecastAll()[1].IfPoweredOff; got.Kind != opennebula.ReasonRequirements {
			t.Errorf("the second VM joins the first: %+v", got)
		}
	})
}

func TestRestartChoosesTheForecastHosts(t *testing.T) {
	inWorld(t, func(w *world) {
		for priority := range 4 {
			w.addVM("RUNNING", n1).Needs.Priority = priority
		}
		w.vms[1].Needs.PCI = true
		forecast := w.forecastAll()
		w.start()
		w.change(time.Minute, func() { w.cutPower(n1) })
		w.stop()
		for id, vm := range w.vms {
			if want := cmp.Or(forecast[id].IfPoweredOff.Target, "n1"); vm.Last().Host != want {
				t.Errorf("VM %d is on %s, and the forecast was %s", id, vm.Last().Host, want)
			}
		}
	})
}
