package restart

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// A VM that was being shut down stays off after the loss of its host, until somebody starts it. OpenNebula records that
// start in whole seconds, so its time can be before the proof.
func TestStartInTheSecondOfTheProofCounts(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("SHUTDOWN_POWEROFF", n1)
		w.pass(500 * time.Millisecond)
		w.loseN1(200 * time.Millisecond)
		w.change(time.Second, func() {
			if vm.state() != "POWEROFF" {
				w.t.Errorf("the shutdown was not completed: the VM is %s", vm.state())
			}
			w.place(vm, oned.Placement{HostID: n1, Run: time.Now().Truncate(time.Second)})
			vm.set("BOOT")
		})
		w.change(2*connectTime, func() { w.boot(n1) })
		w.change(0, func() {
			if len(vm.runsOn) != 1 {
				w.t.Errorf("the VM is %s after these commands: %q", vm.state(), w.sent)
			}
		})
	})
}

func TestVMThatIsStartedOnItsDeadHostMoves(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("SHUTDOWN_POWEROFF", n1)
		w.loseN1(10 * time.Second)
		w.change(0, func() {
			w.place(vm, oned.Placement{HostID: n1, Run: time.Now()})
			vm.set("BOOT")
		})
		w.start()
		w.pass(time.Minute)
		w.change(0, func() {
			if len(vm.runsOn) != 1 || vm.runsOn[0] == n1 {
				w.t.Errorf("the VM is %s on the hosts %v after these commands: %q", vm.state(), vm.runsOn, w.sent)
			}
		})
	})
}

// The front-end did not run during the boot, and the host's network failed soon after it.
func TestBootBeforeASilenceIsNotForgotten(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n1)
		w.change(2*time.Minute, func() { w.boot(n1) })
		w.change(0, func() { w.hosts[n1].live = core.LiveDown })
		w.start()
		w.pass(10 * time.Second)
		if row := w.row(); !row.Open || row.Down != 0 {
			w.t.Fatalf("the host does not count as silent: %+v", row)
		}
		w.change(time.Minute, func() { w.hosts[n1].live = core.LiveOnline })
		w.change(0, func() {
			if len(vm.runsOn) != 1 {
				w.t.Errorf("the VM is down after these commands: %q", w.sent)
			}
		})
	})
}
