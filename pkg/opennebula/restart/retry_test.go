package restart

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func (w *world) wantRunning(vm *worldVM, hosts ...int) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.Equal(vm.runsOn, hosts) {
		w.t.Errorf("%s is in %s, and runs on %v instead of %v. Sent: %q", vm.name, vm.state(), vm.runsOn, hosts, w.sent)
	}
}

// countSent returns how many commands since the last check begin with a verb.
func (w *world) countSent(verb string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(slices.DeleteFunc(slices.Clone(w.sent), func(command string) bool { return !strings.HasPrefix(command, verb) }))
}

func TestVMThatFailsOnOneHostStartsOnTheNext(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n1)
		vm.failsOn = []int{n2}
		w.loseN1(5 * time.Second)
		w.wantSent("disable n1; lose n1; block client of vm0; migrate vm0 to n2; retry vm0; succeed vm0; lose n2")
		w.pass(15 * time.Second)
		w.wantSent("migrate vm0 to n3")
		w.wantRunning(vm, n3)
		w.wantReason("1 VM of n1 runs again on n3*")
	})
}

// OpenNebula's monitoring sets a VM to POWEROFF whenever it misses the VM.
func TestMonitoringDoesNotKeepAVMOnItsHost(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n1)
		vm.failsOn = []int{n2}
		w.loseN1(time.Second)
		for range 6 {
			w.change(lateStart/2, func() {
				if vm.state() == "UNKNOWN" {
					vm.set("POWEROFF")
				}
			})
		}
		w.wantRunning(vm, n3)
	})
}

// I3: OpenNebula reports a failure if its driver loses the connection, while the deployment continues on the host.
func TestVMDoesNotLeaveAHostThatMayRunIt(t *testing.T) {
	for name, change := range map[string]func(*world, *worldVM){
		"its deployment finishes late":    func(_ *world, vm *worldVM) { vm.runsOn = []int{n2} },
		"its deployment hangs in libvirt": func(_ *world, vm *worldVM) { vm.deploysOn = []int{n2} },
		"libvirt stops responding":        func(w *world, _ *worldVM) { w.hosts[n2].libvirtDown = true },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				vm := w.addVM("RUNNING", n1)
				vm.failsOn = []int{n2}
				w.loseN1(lateStart - 2*time.Second)
				w.forgetSent()
				w.change(10*time.Minute, func() { change(w, vm) })
				w.wantSent("")
			})
		})
	}
}

func TestStatusNamesADeploymentThatKeepsAVM(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n1)
		vm.failsOn = []int{n2}
		w.loseN1(lateStart - 2*time.Second)
		w.change(2*quietHold, func() { vm.deploysOn = []int{n2} })
		w.wantReason("1 VM of n1 waits for an operator. VM vm0: its start has failed, and it can't move yet: " +
			"a deployment is still in progress on n2. Check libvirt and the storage there")
		w.change(time.Minute, func() { vm.deploysOn = nil })
		w.wantRunning(vm, n3)
	})
}

// I3: a driver that keepone has given up on may still start the VM.
func TestVMStaysOnAHostWhoseDriverHasHung(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addStopped("BOOT", n1)
		vm.failsOn = []int{n1}
		w.putStopped(w.due(0))
		w.start()
		w.pass(time.Hour)
		if w.countSent("retry") < 2 || w.countSent("migrate") > 0 {
			t.Errorf("sent %q", w.sent)
		}
	})
}

func TestHistoryGetsTheCauseOnce(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n1)
		vm.bootFails = true
		for i := range 6 { // its way across all hosts takes longer than SlowStart
			w.addHost(fmt.Sprint("kvm", i))
		}
		w.loseN1(30 * time.Minute)
		if events := w.events(); len(events) != 2 || !strings.Contains(events[1], "the image is missing") {
			t.Errorf("the events are %q", events)
		}
	})
}

func TestVMStartsOnItsOwnHostWhenThatReturns(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n1)
		vm.failsOn = []int{n2, n3}
		w.loseN1(30 * time.Minute)
		w.wantReason("1 VM of n1 waits for an operator. VM vm0: it does not start on n3: the image is missing. " +
			"keepone keeps trying")
		w.change(time.Minute, func() { w.boot(n1) })
		w.wantRunning(vm, n1)
	})
}

// An NFS server keeps the locks of a dead client for 90 s.
func TestVMStartsSoonAfterItsCauseOfFailureEnds(t *testing.T) {
	for lasts, within := range map[time.Duration]time.Duration{
		15 * time.Second: 15 * time.Second,
		90 * time.Second: 30 * time.Second,
		5 * time.Hour:    maxRetryPause + time.Minute,
	} {
		t.Run(lasts.String(), func(t *testing.T) {
			inWorld(t, func(w *world) {
				vm := w.addVM("RUNNING", n1)
				vm.bootFails = true
				w.loseN1(lasts)
				w.change(within, func() { vm.bootFails = false })
				if vm.state() != "RUNNING" || len(vm.runsOn) != 1 {
					t.Errorf("it is in %s, and runs on %v", vm.state(), vm.runsOn)
				}
			})
		})
	}
}

func TestAttemptsBecomeRare(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1).bootFails = true
		w.loseN1(2 * time.Hour)
		w.forgetSent()
		w.pass(2 * time.Hour)
		if retries, moves := w.countSent("retry"), w.countSent("migrate"); retries > 15 || moves > 2 || moves == 0 {
			t.Errorf("%d retries and %d moves in two hours", retries, moves)
		}
	})
}

func TestVMThatCannotMoveIsTriedOnlyOnItsHost(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n1)
		vm.Needs.PCI, vm.bootFails = true, true
		w.loseN1(time.Minute)
		w.change(time.Hour, func() { w.boot(n1) })
		if w.countSent("retry") < 10 || w.countSent("migrate") > 0 {
			t.Errorf("sent %q", w.sent)
		}
	})
}

// After an outage, all hosts may lack the same storage for some minutes.
func TestStoppedVMLeavesItsHostOnlyAfterSomeMinutes(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*world)
		runsOn []int
	}{
		"keepone restarts VMs": {func(*world) {}, []int{n2}},
		"without the setup":    {(*world).withoutSetup, nil},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				c.change(w)
				vm := w.addStopped("POWEROFF", n1)
				vm.failsOn = []int{n1}
				w.putStopped(w.due(0))
				w.start()
				w.pass(stayAfterOutage - time.Second)
				w.wantStopped("[0]", "the image is missing")
				w.wantRunning(vm)
				w.pass(time.Minute)
				w.wantRunning(vm, c.runsOn...)
			})
		})
	}
}
