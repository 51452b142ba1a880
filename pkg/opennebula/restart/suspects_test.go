package restart

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// hang lets a node fall silent, and be powered off a minute later.
func (w *world) hang(host int) {
	heard := w.Now()
	w.change(time.Minute, func() { w.silence(host, "on") })
	w.change(10*time.Second, func() {
		name := core.NodeName(w.hosts[host].Name)
		w.cutPower(host)
		machine := w.state.Machines[name]
		machine.Heard = heard
		w.state.Machines[name] = machine
		w.state.PowerOffs = append(w.state.PowerOffs, core.PowerOff{Node: name, At: w.Now()})
	})
}

// restartOnN3 loses n1, whose VM keepone starts on n3. n1 then returns.
func (w *world) restartOnN3() *worldVM {
	vm := w.addVM("RUNNING", n1)
	w.hosts[n3].Free.Memory++
	w.watchCrashes()
	w.change(time.Second, func() { w.cutPower(n1) })
	w.change(time.Minute, func() { w.boot(n1) })
	w.wantOn(vm, n3)
	return vm
}

func (w *world) wantOn(vm *worldVM, hosts ...int) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.Equal(vm.runsOn, hosts) {
		w.t.Errorf("%s runs on %v, want %v. Sent: %q", vm.name, vm.runsOn, hosts, w.sent)
	}
}

func (w *world) suspects() opennebula.Suspects {
	state, _ := w.Watch()
	return opennebula.SuspectsOf(&state, "one", opennebula.Instant{At: w.Now()})
}

func TestVMThatMayHaveHungItsNewHostIsNotStartedAgain(t *testing.T) {
	inWorld(t, func(w *world) {
		bystander := w.addVM("RUNNING", n3)
		vm := w.restartOnN3()
		w.hang(n3)
		w.wantStarted(bystander, true)
		w.start() // the next holder
		w.change(3*time.Hour, func() { w.boot(n3) })
		w.wantOn(vm)
		waits := w.rowOf("n3").AllWaits()
		if len(waits) != 1 || !waits[0].NeedsRequest || !strings.Contains(waits[0].Reason, "n3 was lost soon after") {
			t.Errorf("the waits are %+v", waits)
		}
		w.wantResult(w.request(vm, ""), "started on n3")
		if suspects := w.suspects(); len(suspects) > 0 {
			t.Errorf("%v are still suspects", suspects)
		}
	})
}

func TestLossesThatNoVMHasCaused(t *testing.T) {
	for name, lose := range map[string]func(*world){
		"the VM has run there for long": func(w *world) {
			w.pass(opennebula.Probation)
			w.hang(n3)
		},
		"a power cut": func(w *world) { w.change(time.Second, func() { w.cutPower(n3) }) },
		"a power cut that is over before the next pass": func(w *world) {
			w.change(time.Minute, func() {
				w.cutPower(n3)
				w.boot(n3)
				machine := w.state.Machines["n3"]
				machine.Booted, machine.Proof = w.Now().Add(time.Millisecond), core.Proof{}
				w.state.Machines["n3"] = machine
			})
		},
		"a drill": func(w *world) {
			w.change(time.Second, func() {
				w.cutPower(n3)
				w.state.PowerOffs = []core.PowerOff{{Node: "n3", At: w.Now()}}
			})
		},
		"a blackout": func(w *world) {
			w.change(time.Minute, func() {
				for _, host := range []int{n1, n3} {
					w.boot(host)
					name := core.NodeName(w.hosts[host].Name)
					w.state.Machines[name] = core.Machine{Booted: w.Now()}
				}
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				vm := w.restartOnN3()
				lose(w)
				w.wantStarted(vm, true)
			})
		})
	}
}

func TestSuspectGetsNoOtherVoterWhileOneIsMissing(t *testing.T) {
	inWorld(t, func(w *world) {
		standalone := w.addHost("kvm")
		w.hosts[standalone].State = oned.HostDisabled
		vm := w.restartOnN3()
		w.hang(n3)
		w.wantResult(w.request(vm, ""), "gets no other node while one is missing")
		w.change(0, func() { w.hosts[standalone].State = oned.HostMonitored })
		w.wantResult(w.request(vm, ""), "started on kvm")
	})
}

func TestHostThatHangsDuringAStartMakesASuspect(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n1)
		vm.Needs.PCI = true // until the start below, which keepone has no record of
		w.loseN1(time.Minute)
		w.change(0, func() {
			vm.Needs.PCI = false
			w.place(vm, oned.Placement{HostID: n3, Prolog: time.Now(), Run: time.Now()})
			vm.set("BOOT")
		})
		w.pass(2 * time.Second)
		w.hang(n3)
		w.pass(10 * time.Minute)
		w.wantOn(vm)
	})
}

func TestVMWhoseNeighborDiesIsNotRestarted(t *testing.T) {
	for after, isHeld := range map[time.Duration]bool{time.Minute: true, opennebula.SuspicionTime: false} {
		inWorld(t, func(w *world) {
			neighbor := w.addVM("RUNNING", n3)
			vm := w.restartOnN3()
			w.change(time.Minute, func() { w.crash(neighbor, n3) })
			w.wantStarted(neighbor, true)
			if events := strings.Join(w.events(), "\n"); !strings.Contains(events, "VM vm0 died on n3 soon after the restart of VM vm1 there") {
				t.Errorf("the events are %s", events)
			}
			w.pass(after)
			w.change(2*time.Hour, func() { w.crash(vm, n3) })
			w.wantStarted(vm, !isHeld)
		})
	}
}

func TestVMThatDiesBesideASuspectLeavesIfItCan(t *testing.T) {
	for isTied, want := range map[bool]int{false: n1, true: n3} {
		inWorld(t, func(w *world) {
			victim := w.addVM("RUNNING", n3)
			victim.Needs.PCI = isTied
			w.restartOnN3()
			w.change(time.Minute, func() { w.crash(victim, n3) })
			w.wantOn(victim, want)
		})
	}
}

// killForMemory is the kernel of a host that kills a VM.
func (w *world) killForMemory(vm *worldVM, host int) {
	w.crash(vm, host)
	w.hosts[host].crashes[len(w.hosts[host].crashes)-1].LacksMemory = true
}

func (w *world) reportUnusedMemory(host int, kib string) {
	w.hosts[host].Heard = time.Now()
	w.hosts[host].Attributes = map[string][]string{"FREE_MEMORY": {kib}}
}

func TestVMThatWasKilledForMemoryGetsAHostWithRoom(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n1)
		w.reportUnusedMemory(n2, "0") // although OpenNebula has allocated nothing there
		w.watchCrashes()
		w.change(time.Minute, func() { w.killForMemory(vm, n1) })
		w.wantOn(vm, n3)
	})
}

func TestKillForMemoryCountsWhateverTheVMIsWantedFor(t *testing.T) {
	killed := opennebula.Crash{VM: 7, Machine: "n1", LacksMemory: true}
	for _, set := range []decide.CrashSet{{Fresh: []opennebula.Crash{killed}}, {Crashed: opennebula.Crashed{Down: []opennebula.Crash{killed}}}} {
		h := &decide.Host{Machine: hoststate.Machine{Name: "n1"}}
		s := &decide.Inventory{Hosts: []*decide.Host{h}, Crashes: set}
		s.Details = map[int]oned.Details{7: {Placements: []oned.Placement{{}}}}
		s.Stopped.VMs, s.Stopped.Due = []int{7}, 1
		if wanted := listWanted(s, nil, nil); len(wanted) != 1 || wanted[0].Cause != decide.ShutDown || !wanted[0].Crash.LacksMemory {
			t.Errorf("got %+v", wanted)
		}
	}
}

func TestVMThatCannotMoveWaitsForMemory(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n1)
		vm.Needs.PCI = true
		w.watchCrashes()
		w.change(time.Minute, func() { w.killForMemory(vm, n1) })
		w.change(time.Minute, func() { w.reportUnusedMemory(n1, "1") }) // what its own death has freed
		w.wantOn(vm)
		w.change(time.Minute, func() { w.reportUnusedMemory(n1, "2") })
		w.wantOn(vm, n1)
	})
}
