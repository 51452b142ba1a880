package restart

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// OpenNebula's scheduler may try to migrate a VM after its host has rebooted, and before keepone has seen the VM.
func TestFailedMigrationDoesNotHideAVMThatHasStopped(t *testing.T) {
	for _, state := range []string{"RUNNING", "POWEROFF"} {
		t.Run(state, func(t *testing.T) {
			inWorld(t, func(w *world) {
				vm := w.addVM("RUNNING", n1)
				w.change(5*time.Second, func() { w.boot(n1) })
				w.change(time.Second, func() {
					w.beginMigration(vm, n3)
					w.failMigration(vm)
					vm.set(state)
					if state == "POWEROFF" {
						last := &vm.Placements[len(vm.Placements)-1]
						last.Action, last.RunEnd = oned.ActionMonitor, time.Now()
					}
				})
				w.start()
				w.pass(time.Minute)
				w.change(0, func() {
					if len(vm.runsOn) != 1 {
						w.t.Errorf("the VM runs on the hosts %v after these commands: %q", vm.runsOn, w.sent)
					}
				})
			})
		})
	}
}
