package restart

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

const alice, bob = 100, 101 // groups

func (w *world) addOf(tenant, host, priority int, wait time.Duration) *worldVM {
	vm := w.addVM("RUNNING", host)
	vm.Tenant = tenant
	vm.Needs.Priority = priority
	vm.Needs.Wait.Time = wait
	return vm
}

func TestOwnersDelayOnlyTheirOwnGroup(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addOf(alice, n1, 1_000_000, time.Hour)
		own, foreign, operators := w.addOf(alice, n1, 0, 0), w.addOf(bob, n1, 0, 0), w.addOf(oned.NoTenant, n1, 0, 0)
		w.loseN1(time.Second)
		w.wantStarted(own, false)
		w.wantStarted(foreign, true)
		w.wantStarted(operators, true)
	})
}

func TestOperatorsVMDelaysTheGroupsBelowIt(t *testing.T) {
	inWorld(t, func(w *world) {
		w.tenants = map[int]oned.Tenant{bob: {Priority: 20}}
		w.addOf(oned.NoTenant, n1, 10, time.Hour)
		below, above := w.addOf(alice, n1, 1_000_000, 0), w.addOf(bob, n1, 0, 0)
		w.loseN1(time.Second)
		w.wantStarted(below, false)
		w.wantStarted(above, true)
	})
}

func TestWaitEndsWithItsVMOrItsAttribute(t *testing.T) {
	for name, end := range map[string]func(*worldVM){
		"deleted":     func(vm *worldVM) { vm.set("DONE") },
		"powered off": func(vm *worldVM) { vm.set("POWEROFF") },
		"no wait":     func(vm *worldVM) { vm.Needs.Wait = oned.StartWait{} },
		"no priority": func(vm *worldVM) { vm.Needs.Priority = 0 },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				db, app := w.addDatabaseAndApp(oned.StartWait{Time: time.Hour})
				w.loseN1(time.Minute)
				w.wantStarted(app, false)
				w.change(3*time.Second, func() { end(db) })
				w.wantStarted(app, true)
			})
		})
	}
}

func TestWaitBelongsToOneLoss(t *testing.T) {
	inWorld(t, func(w *world) {
		_, app := w.addDatabaseAndApp(oned.StartWait{Time: time.Hour})
		later := w.addVM("RUNNING", n3)
		w.loseN1(9 * time.Minute)
		w.change(time.Second, func() { w.cutPower(n3) })
		w.wantStarted(later, true)
		w.wantStarted(app, false)
	})
}
