package restart

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// leaveN2 returns a VM that runs on n3, after its start on n2 has failed.
func (w *world) leaveN2() *worldVM {
	vm := w.addVM("RUNNING", n1)
	vm.failsOn = []int{n2}
	w.loseN1(time.Minute)
	w.wantRunning(vm, n3)
	w.forgetSent()
	return vm
}

func TestLateStartOnTheFirstHostIsDestroyed(t *testing.T) {
	for name, meanwhile := range map[string]func(*world){
		"at once":          func(*world) {},
		"after a failover": (*world).start,
		"much later":       func(w *world) { w.pass(2 * closeWatch) },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				vm := w.leaveN2()
				var other *worldVM
				w.change(0, func() { other = w.addVM("RUNNING", n2) })
				meanwhile(w)
				w.change(lateStartRest+time.Second, func() { vm.runsOn = []int{n3, n2} })
				w.wantSent("kill vm0 on n2")
				w.wantRunning(vm, n3)
				w.wantRunning(other, n2)
				if events := w.events(); !strings.Contains(events[len(events)-1], "VM 0 started on n2 after it had moved to n3") {
					t.Errorf("the events are %q", events)
				}
			})
		})
	}
}

func TestCopyThatMayBeWantedIsNoLateStart(t *testing.T) {
	for name, given := range map[string]func(*world, *worldVM){
		"a user migrates it back": func(w *world, vm *worldVM) { w.beginMigration(vm, n2) },
		"that migration seems to have failed": func(w *world, vm *worldVM) {
			w.beginMigration(vm, n2)
			w.failMigration(vm)
		},
		"it has not left":        func(_ *world, vm *worldVM) { vm.Placements = vm.Placements[:2] },
		"maintenance mode is on": func(w *world, _ *worldVM) { w.state.Maintenance.On = true },
		"the front-end was rolled back": func(w *world, vm *worldVM) {
			service := w.state.Services["one"]
			service.TurnedBack = core.TurnedBack{At: w.Now()}
			w.state.Services["one"] = service
			w.place(vm, oned.Placement{HostID: n3, Run: time.Now()})
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				vm := w.leaveN2()
				w.change(time.Minute, func() {
					given(w, vm)
					vm.runsOn = []int{n2}
				})
				if w.countSent("kill") > 0 {
					t.Errorf("sent %q", w.sent)
				}
			})
		})
	}
}

func TestWatchForALateStartExpires(t *testing.T) {
	inWorld(t, func(w *world) {
		w.leaveN2()
		w.stop()
		w.pass(lateStartWatch)
		w.start()
		w.pass(time.Minute)
		if state, _ := w.Watch(); len(state.Rows(departures.Name)) > 0 {
			t.Errorf("the row is left: %+v", state.Rows(departures.Name))
		}
	})
}
