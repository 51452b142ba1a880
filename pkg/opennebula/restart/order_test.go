package restart

import (
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/history"
)

var untilReady = oned.StartWait{Time: 10 * time.Minute, ForReady: true}

// addDatabaseAndApp adds two VMs to n1, of which the second waits for the first.
func (w *world) addDatabaseAndApp(wait oned.StartWait) (db, app *worldVM) {
	db, app = w.addVM("RUNNING", n1), w.addVM("RUNNING", n1)
	db.Needs.Priority = 10
	db.Needs.Wait = wait
	return db, app
}

func (w *world) wantStarted(vm *worldVM, want bool) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if started := len(vm.runsOn) > 0; started != want {
		w.t.Errorf("%s is started: %t. Sent: %q", vm.name, started, w.sent)
	}
}

func TestLowerPrioritiesWaitForATime(t *testing.T) {
	inWorld(t, func(w *world) {
		db, app := w.addDatabaseAndApp(oned.StartWait{Time: time.Minute})
		peer := w.addVM("RUNNING", n1)
		peer.Needs.Priority = db.Needs.Priority
		w.loseN1(30 * time.Second)
		w.wantStarted(db, true)
		w.wantStarted(peer, true)
		w.wantReason("2 VMs of n1 run again*, 1 waits for a VM with a higher priority. VM vm1: vm0 gets * to boot first")
		w.start() // the next holder continues the wait
		w.pass(25 * time.Second)
		w.wantStarted(app, false)
		w.pass(10 * time.Second)
		w.wantStarted(app, true)
		state, _ := w.Watch()
		for _, e := range state.History {
			if history.Decode(e).What == history.VMsStillDown {
				t.Errorf("an intended wait is reported: %s", e.Reason)
			}
		}
	})
}

func TestReportOfAnEarlierBootDoesNotEndTheWait(t *testing.T) {
	for _, lock := range []oned.Lock{oned.Unlocked, oned.LockUse} {
		inWorld(t, func(w *world) {
			db, app := w.addDatabaseAndApp(untilReady)
			db.Ready, db.Lock = true, lock
			w.loseN1(time.Minute)
			w.wantStarted(db, true)
			w.wantStarted(app, false)
			w.change(2*time.Second, func() { db.Ready = true })
			w.wantStarted(app, true)
		})
	}
}

func TestEachWaitHasATimeout(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*world, *worldVM)
		timeout time.Duration
	}{
		"the guest never reports": {func(*world, *worldVM) {}, untilReady.Time},
		"READY can't be reset":    {func(w *world, db *worldVM) { db.Ready, w.broken["reset"] = true, true }, untilReady.Time},
		"the VM can't move":       {func(_ *world, db *worldVM) { db.Needs.PCI = true }, startTimeout},
		"its start fails":         {func(_ *world, db *worldVM) { db.bootFails = true }, startTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				db, app := w.addDatabaseAndApp(untilReady)
				c.change(w, db)
				w.loseN1(c.timeout - time.Second)
				w.wantStarted(app, false)
				w.pass(15 * time.Second)
				w.wantStarted(app, true)
			})
		})
	}
}

func TestNoVMWaitsForOneThatKeeponeDoesNotStart(t *testing.T) {
	for name, change := range map[string]func(*world, *worldVM){
		"it is excluded": func(_ *world, db *worldVM) { db.Needs.NoRestart = true },
		"its host is not lost": func(w *world, db *worldVM) {
			w.place(db, oned.Placement{HostID: n2, Run: time.Now()})
			db.runsOn = []int{n2}
		},
		"it has migrated away": func(w *world, db *worldVM) { w.beginMigration(db, n2); db.runsOn = []int{n2} },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				db, app := w.addDatabaseAndApp(untilReady)
				change(w, db)
				w.loseN1(10 * time.Second)
				w.wantStarted(app, true)
			})
		})
	}
}

// The timeout of the second VM must not expire while that VM waits for the first one.
func TestChainOfWaitsAfterAnOutage(t *testing.T) {
	inWorld(t, func(w *world) {
		app, cache, db := w.addStopped("POWEROFF", n1), w.addStopped("POWEROFF", n2), w.addStopped("POWEROFF", n3)
		db.Needs.Priority, db.Needs.Wait = 2, oned.StartWait{Time: 2 * startTimeout}
		cache.Needs.Priority, cache.Needs.Wait = 1, oned.StartWait{Time: time.Minute}
		w.putStopped(w.due(0, 1, 2))
		w.start()
		w.pass(2*startTimeout - time.Second)
		w.wantSent("resume vm2")
		w.wantStopped("[0 1]", "vm2 gets")
		w.pass(time.Minute)
		w.wantSent("resume vm1")
		w.pass(30 * time.Second)
		if !slices.Equal(app.runsOn, []int{n1}) {
			t.Errorf("the last VM runs on %v", app.runsOn)
		}
	})
}
