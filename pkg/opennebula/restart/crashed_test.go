package restart

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

func (w *world) Crashes(_ context.Context, _ core.NodeName, name string) ([]libvirt.Crash, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hostNamed(name).crashPolls++
	return slices.Clone(w.hostNamed(name).crashes), w.failure("Crashes")
}

// watchCrashes starts a Restarter whose setup has enabled the restart of crashed VMs.
func (w *world) watchCrashes() {
	setup, _ := json.Marshal(opennebula.Setup{CrashesSince: time.Now().Add(-time.Minute)})
	w.state.Tables[opennebula.Setups.Name] = map[string]core.Row{"one": {Version: 1, Value: string(setup)}}
	w.start()
	w.pass(time.Second)
}

// crash kills the process of a VM on a host.
func (w *world) crash(vm *worldVM, host int) {
	id := slices.Index(w.vms, vm)
	vm.runsOn = slices.DeleteFunc(vm.runsOn, func(h int) bool { return h == host })
	others := slices.DeleteFunc(w.hosts[host].crashes, func(c libvirt.Crash) bool { return c.VM == id })
	w.hosts[host].crashes = append(others, libvirt.Crash{VM: id, At: time.Now(), Since: libvirt.StillDown})
}

func (w *world) logSequel(vm *worldVM, sequel libvirt.Sequel) {
	crashes := w.hosts[vm.Last().HostID].crashes
	for i := range crashes {
		if w.vms[crashes[i].VM] == vm {
			crashes[i].Since = sequel
		}
	}
}

// missedByMonitoring sets the state that OpenNebula gives a VM without a process.
func (vm *worldVM) missedByMonitoring() {
	vm.set("POWEROFF")
	vm.Placements = slices.Clone(vm.Placements)
	vm.Placements[len(vm.Placements)-1].Action = oned.ActionMonitor
	vm.Placements[len(vm.Placements)-1].RunEnd = time.Now()
}

func (w *world) crashed() opennebula.Crashed {
	state, _ := w.Watch()
	return opennebula.CrashedOf(&state, "one")
}

func (w *world) wantCrashWait(want string) {
	w.t.Helper()
	if waits := w.crashed().Waits; len(waits) != 1 || !strings.Contains(waits[0].Reason, want) {
		w.t.Errorf("the crashed VMs wait for %+v, want %q", waits, want)
	}
}

func TestCrashedVMIsRestartedAndReported(t *testing.T) {
	inWorld(t, func(w *world) {
		vm, neighbour := w.addVM("RUNNING", n1), w.addVM("RUNNING", n1)
		w.watchCrashes()
		w.change(3*time.Second, func() { w.crash(vm, n1) })
		w.wantSent("lose n1; block client of vm0; resume vm0")
		w.pass(time.Minute)
		if want := []string{"VM vm0 crashed on n1, and keepone has restarted it"}; !slices.Equal(w.events(), want) {
			t.Errorf("the events are %q", w.events())
		}
		if neighbour.state() != "RUNNING" || len(w.crashed().Down) > 0 {
			t.Errorf("the other VM is in %s, and the row is %+v", neighbour.state(), w.crashed())
		}
	})
}

func TestNextHolderFindsAnEarlierCrash(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n1)
		w.crash(vm, n1)
		vm.missedByMonitoring()
		w.watchCrashes()
		w.wantSent("block client of vm0; resume vm0")
	})
}

func TestCrashesThatStartNothing(t *testing.T) {
	for name, change := range map[string]func(*world, *worldVM){
		"the VM is excluded":        func(_ *world, vm *worldVM) { vm.Needs.NoRestart = true },
		"its user is stopping it":   func(_ *world, vm *worldVM) { vm.set("SHUTDOWN_POWEROFF") },
		"its user is deleting it":   func(_ *world, vm *worldVM) { vm.set("SHUTDOWN") },
		"monitoring has not missed": func(_ *world, vm *worldVM) { vm.set("POWEROFF") },
		"it has run since":          func(w *world, vm *worldVM) { w.logSequel(vm, libvirt.Ended) },
		"it is older than the setup": func(w *world, _ *worldVM) {
			w.hosts[n1].crashes[0].At = time.Now().Add(-time.Hour)
		},
		"it was an old copy": func(w *world, vm *worldVM) {
			w.place(vm, oned.Placement{HostID: n3, Prolog: time.Now(), Run: time.Now()})
			vm.missedByMonitoring()
		},
		"an earlier state of the database lists it as off": func(w *world, vm *worldVM) {
			vm.missedByMonitoring()
			vm.Placements[0].RunEnd = time.Now().Add(-10 * time.Minute)
			w.turnBack()
			w.storeUnconfirmed()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				vm := w.addVM("RUNNING", n1)
				w.crash(vm, n1)
				change(w, vm)
				w.watchCrashes()
				w.pass(time.Minute)
				w.wantSent("")
				if down := w.crashed().Down; len(down) > 0 || len(w.events()) > 0 {
					t.Errorf("%+v are down, and the events are %q", down, w.events())
				}
			})
		})
	}
}

func TestCrashIsOnlyReportedIfItsRestartIsDisabled(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n1)
		w.state.Spec.Services[0].Guests.NoCrashRestart = true
		w.watchCrashes()
		w.change(time.Minute, func() { w.crash(vm, n1) })
		w.start()
		w.pass(time.Minute)
		w.wantSent("")
		if want := []string{"VM vm0 crashed on n1, and keepone leaves it off because of restart_crashed = false"}; !slices.Equal(w.events(), want) {
			t.Errorf("the events are %q", w.events())
		}
	})
}

func TestCrashDuringAnOperationWaitsForItsDriver(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("BACKUP", n1)
		w.watchCrashes()
		w.change(time.Minute, func() { w.crash(vm, n1) })
		w.wantSent("")
		w.change(5*time.Second, func() { vm.set("RUNNING") })
		w.wantStarted(vm, true)
	})
}

// crashUntilLimit leaves the VM down at its limit of restarts.
func (w *world) crashUntilLimit(vm *worldVM) {
	for range decide.MaxRestarts {
		w.change(time.Minute, func() { w.crash(vm, n1) })
		w.wantStarted(vm, true)
	}
	w.change(time.Minute, func() { w.crash(vm, n1) })
	w.wantStarted(vm, false)
	w.wantCrashWait("limit of 5 restarts in an hour")
}

func TestRestartsAreLimitedForAnHour(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n1)
		w.watchCrashes()
		w.crashUntilLimit(vm)
		w.start()
		w.pass(53 * time.Minute)
		w.wantStarted(vm, false)
		w.pass(2 * time.Minute)
		w.wantStarted(vm, true)
		if len(w.events()) != decide.MaxRestarts-1 {
			t.Errorf("the events are %q", w.events())
		}
	})
}

func TestLostHostsCountForTheLimit(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n1)
		w.watchCrashes()
		for range decide.MaxRestarts - 1 {
			w.change(time.Minute, func() { w.crash(vm, n1) })
		}
		w.pass(opennebula.Probation)
		w.change(time.Minute, func() { w.boot(n1) })
		w.wantStarted(vm, true)
		w.change(time.Minute, func() { w.cutPower(n1) })
		w.wantStarted(vm, false)
		w.wantReason("*VM vm0: it has reached the limit of 5 restarts in an hour*")
	})
}

// While the VM waits, its user starts it and shuts it down from inside. OpenNebula's state is the same as after the crash.
func TestShutdownAfterACrashIsRespected(t *testing.T) {
	for _, isReadable := range []bool{true, false} {
		inWorld(t, func(w *world) {
			vm := w.addVM("RUNNING", n1)
			w.watchCrashes()
			w.crashUntilLimit(vm)
			w.change(time.Hour, func() {
				w.broken["Crashes"] = !isReadable
				w.logSequel(vm, libvirt.Ended)
				vm.missedByMonitoring()
			})
			w.wantStarted(vm, false)
			if !isReadable {
				w.wantCrashWait("can't read why it has stopped on n1")
			}
		})
	}
}

func TestCrashedVMMovesIfItsHostIsLost(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n1)
		w.watchCrashes()
		w.crashUntilLimit(vm)
		w.change(10*time.Minute, vm.missedByMonitoring)
		w.change(time.Hour, func() { w.cutPower(n1) })
		w.wantStarted(vm, true)
	})
}

func TestStandaloneHostIsPolledOnlyAfterACrash(t *testing.T) {
	inWorld(t, func(w *world) {
		host := w.addHost("kvm")
		vm := w.addVM("RUNNING", host)
		w.watchCrashes()
		w.pass(time.Minute)
		wantPolls := func(most int) {
			t.Helper()
			w.change(0, func() {
				if polls := w.hosts[host].crashPolls; polls > most {
					t.Errorf("the host was polled %d times", polls)
				}
			})
		}
		wantPolls(0)
		w.change(10*time.Minute, func() { w.crash(vm, host) })
		w.wantStarted(vm, true)
		wantPolls(3)
	})
}

// libvirt on the target logs a migration that fails as a crash, some seconds before OpenNebula's driver reports the failure.
func TestFailedMigrationIsNoCrash(t *testing.T) {
	for name, meanwhile := range map[string]func(*world, *worldVM){
		"it keeps running":     func(*world, *worldVM) {},
		"its guest shuts down": func(_ *world, vm *worldVM) { vm.runsOn = nil },
		"crashes are only reported": func(w *world, _ *worldVM) {
			w.state.Spec.Services = []core.ServiceSpec{{Name: "one", Guests: core.GuestsSpec{NoCrashRestart: true}}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				vm := w.addVM("RUNNING", n1)
				w.watchCrashes()
				w.change(5*time.Second, func() { w.beginMigration(vm, n2) })
				w.change(3*time.Second, func() {
					meanwhile(w, vm)
					w.crash(vm, n2)
				})
				if down := w.crashed().Down; len(down) > 0 {
					t.Errorf("the status lists as down: %+v", down)
				}
				w.change(time.Minute, func() { w.failMigration(vm) })
				w.wantSent("")
				if events := w.events(); len(events) > 0 {
					t.Errorf("the events are %q", events)
				}
			})
		})
	}
}

func TestCrashAtTheEndOfAMigrationCounts(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n1)
		w.watchCrashes()
		w.change(5*time.Second, func() { w.beginMigration(vm, n2) })
		w.change(3*time.Second, func() {
			vm.runsOn = nil
			w.crash(vm, n2)
		})
		w.change(time.Minute, func() { vm.set("RUNNING") })
		w.wantOn(vm, n2)
	})
}
