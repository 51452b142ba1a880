package restart

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// addStopped adds a VM without a process.
func (w *world) addStopped(state string, host int) *worldVM {
	vm := w.addVM(state, host)
	vm.runsOn = nil
	return vm
}

// due returns the row of a shutdown whose VMs are due now. The front-end has run all the time.
func (w *world) due(vms ...int) opennebula.Stopped {
	return opennebula.Stopped{VMs: vms, Since: w.Now().Add(-time.Minute), Due: w.Now(), Until: w.Now().Add(2 * time.Minute)}
}

func (w *world) putStopped(row opennebula.Stopped) {
	w.t.Helper()
	state, _ := w.Watch()
	command, err := opennebula.StoppedVMs.Put(&state, "one", row)
	if err == nil {
		_, err = w.Propose(w.t.Context(), command)
	}
	if err != nil {
		w.t.Fatal(err)
	}
}

// wantStopped checks the VMs of the row, and a part of the reasons for which they wait.
func (w *world) wantStopped(vms, reason string) {
	w.t.Helper()
	state, _ := w.Watch()
	row := opennebula.StoppedOf(&state, "one")
	if fmt.Sprint(row.All()) != vms || !strings.Contains(fmt.Sprint(row.Waits), reason) || (reason == "" && len(row.Waits) > 0) {
		w.t.Errorf("the row is %+v, want %s %q", row, vms, reason)
	}
}

func (w *world) withoutSetup() { delete(w.state.Tables, opennebula.Setups.Name) }

func TestStoppedVMInEachState(t *testing.T) {
	type row = opennebula.Stopped
	byCommand := func(_ *world, vm *worldVM, _ *row) { vm.Placements[0].Action = oned.ActionPoweroff }
	byKeepone := func(w *world, vm *worldVM, r *row) {
		byCommand(w, vm, r)
		r.ByOpenNebula = []int{0}
	}
	afterRestart := func(w *world, vm *worldVM, r *row) {
		byKeepone(w, vm, r)
		r.Since = 1
	}
	doubtful := func(w *world, vm *worldVM, r *row) {
		byCommand(w, vm, r)
		r.Doubtful = []int{0}
	}
	lxc := func(w *world, _ *worldVM, _ *row) { w.hosts[n1].Driver = "lxc" }
	for name, c := range map[string]struct {
		state              string
		change             func(*world, *worldVM, *row)
		sent, left, reason string
	}{
		"monitoring has noticed":        {state: "POWEROFF", sent: "resume vm0"},
		"monitoring has not noticed":    {state: "RUNNING", sent: "lose n1; resume vm0"},
		"a user has powered it off":     {state: "POWEROFF", change: byCommand},
		"a user powers it off":          {state: "SHUTDOWN_POWEROFF", change: byCommand},
		"a user terminates it":          {state: "SHUTDOWN", change: byKeepone},
		"a user has suspended it":       {state: "SUSPENDED"},
		"a user has deleted it":         {state: "DONE"},
		"keepone has powered it off":    {state: "POWEROFF", change: byKeepone, sent: "resume vm0"},
		"the driver still works":        {state: "SHUTDOWN_POWEROFF", change: byKeepone, left: "[0]"},
		"the driver has exited":         {state: "SHUTDOWN_POWEROFF", change: afterRestart, sent: "succeed vm0; resume vm0"},
		"its backup still runs":         {state: "BACKUP", left: "[0]", reason: "has not finished its operation BACKUP"},
		"its backup has lost a driver":  {state: "BACKUP", change: afterRestart, sent: "fail vm0; lose n1; resume vm0"},
		"it gets a backup while off":    {state: "BACKUP_POWEROFF", left: "[0]", reason: "BACKUP_POWEROFF"},
		"its record is doubtful":        {state: "POWEROFF", change: doubtful, left: "[0]", reason: "older than the rollback"},
		"a rollback came after it":      {state: "RUNNING", change: func(_ *world, _ *worldVM, r *row) { r.Turn = 1 }, left: "[0]", reason: "older than the rollback"},
		"it runs on another host":       {state: "POWEROFF", change: func(_ *world, vm *worldVM, _ *row) { vm.runsOn = []int{n3} }, left: "[0]", reason: "it runs on n3"},
		"it is not restarted on a loss": {state: "POWEROFF", change: func(_ *world, vm *worldVM, _ *row) { vm.Needs.NoRestart = true }, sent: "resume vm0"},
		"it is not due":                 {state: "POWEROFF", change: func(_ *world, _ *worldVM, r *row) { r.Due = 0 }, left: "[0]"},
		"there was no setup":            {state: "POWEROFF", change: func(w *world, _ *worldVM, _ *row) { w.withoutSetup() }, sent: "resume vm0"},
		"a container":                   {state: "POWEROFF", change: lxc, sent: "resume vm0"},
		"a container that stops":        {state: "SHUTDOWN_POWEROFF", change: lxc, left: "[0]"},
		"it was found on a host": {state: "POWEROFF", sent: "resume vm0", change: func(_ *world, _ *worldVM, r *row) {
			r.VMs, r.OnNodes = nil, map[core.NodeName][]int{"n1": {0}}
		}},
		"its ID was found on another node": {state: "POWEROFF", change: func(_ *world, _ *worldVM, r *row) {
			r.VMs, r.OnNodes = nil, map[core.NodeName][]int{"n9": {0}}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				vm, stopped := w.addStopped(c.state, n1), w.due(0)
				if c.change != nil {
					c.change(w, vm, &stopped)
				}
				w.putStopped(stopped)
				w.start()
				w.pass(20 * time.Second)
				w.wantSent(c.sent)
				w.wantStopped("["+strings.Trim(c.left, "[]")+"]", c.reason)
			})
		})
	}
}

func TestStoppedVMOfADeadHost(t *testing.T) {
	for name, c := range map[string]struct {
		change             func(*world, *worldVM)
		sent, left, reason string
	}{
		"it starts elsewhere":   {func(*world, *worldVM) {}, "disable n1; block client of vm0; revive vm0; lose n1; migrate vm0 to n2", "[]", ""},
		"it needs its host":     {func(_ *world, vm *worldVM) { vm.Needs.PCI = true }, "disable n1", "[0]", "PCI device"},
		"KEEPONE_RESTART = no":  {func(_ *world, vm *worldVM) { vm.Needs.NoRestart = true }, "disable n1", "[]", ""},
		"the restart is unused": {func(w *world, _ *worldVM) { w.withoutSetup() }, "", "[0]", "n1 is off"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				c.change(w, w.addStopped("POWEROFF", n1))
				w.cutPower(n1)
				w.putStopped(w.due(0))
				w.start()
				w.pass(5 * time.Second)
				w.wantSent(c.sent)
				w.wantStopped(c.left, c.reason)
			})
		})
	}
}

// I3: n1 may have booted and started the VM. OpenNebula lists no active VM there, and n1 still has to be fenced.
func TestStoppedVMOfASilentHostWaitsForItsFence(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addStopped("POWEROFF", n1)
		w.addStopped("POWEROFF", n3)
		w.silence(n1, "on")
		w.putStopped(w.due(0, 1))
		w.start()
		w.pass(20 * time.Second)
		w.wantSent("disable n1; resume vm1; fence n1")
		w.wantStopped("[0]", "sends no heartbeats and is not proven off")
	})
}

// Nothing ends a migration whose source has lost its power, or whose driver has exited with an earlier front-end.
func TestStoppedVMThatWasBeingMigrated(t *testing.T) {
	for name, c := range map[string]struct {
		change     func(*world, *worldVM)
		isFinished bool
	}{
		"its driver may work":         {func(*world, *worldVM) {}, false},
		"its source has booted since": {func(w *world, _ *worldVM) { w.boot(n1) }, true},
		"the front-end has restarted": {func(w *world, vm *worldVM) { vm.Placements[1].Start = w.epoch }, true},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				vm := w.addStopped("RUNNING", n1)
				w.beginMigration(vm, n3)
				w.change(time.Second, func() {})
				w.change(time.Second, func() { c.change(w, vm) })
				w.putStopped(w.due(0))
				w.start()
				w.pass(time.Minute)
				if runs := len(vm.runsOn) == 1; runs != c.isFinished {
					t.Errorf("the VM is %s, and runs on %v. Sent: %q", vm.state(), vm.runsOn, w.sent)
				}
			})
		})
	}
}

// The source did not respond during the shutdown, so the VM has never stopped.
func TestMigrationThatHasLostItsDriverReturnsToItsSource(t *testing.T) {
	for name, c := range map[string]struct {
		hasDriver bool
		runsOn    []int
		wait      time.Duration
		want      string
	}{
		"only the source runs it":     {false, []int{n1}, time.Minute, "RUNNING"},
		"the transfer may yet begin":  {false, []int{n1}, transferLag - time.Second, "MIGRATE"},
		"the transfer is in progress": {false, []int{n1, n3}, time.Minute, "MIGRATE"},
		"its driver may work":         {true, []int{n1}, 2 * decide.DriverTime, "MIGRATE"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				vm := w.addVM("RUNNING", n1)
				w.beginMigration(vm, n3)
				vm.runsOn = c.runsOn
				if !c.hasDriver {
					vm.Placements[1].Start = w.epoch
				}
				w.putStopped(w.due(0))
				w.start()
				w.pass(c.wait)
				if vm.state() != c.want {
					t.Errorf("the VM is %s, want %s. Sent: %q", vm.state(), c.want, w.sent)
				}
			})
		})
	}
}

func TestLossDoesNotStartAStoppedVM(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addStopped("RUNNING", n1)
		held := w.due(0)
		held.Due = 0
		w.putStopped(held)
		w.loseN1(time.Minute)
		w.wantSent("disable n1")
		if pending := w.row().Pending; len(pending) > 0 {
			t.Errorf("the loss lists %v", pending)
		}
	})
}

func TestStoppedVMsThatStillRunAreWatched(t *testing.T) {
	inWorld(t, func(w *world) {
		w.state.Spec.Services[0].Guests.StartsPerHost = 1
		w.addVM("RUNNING", n1) // its guest ignores the request
		slow := w.addVM("RUNNING", n1)
		w.putStopped(w.due(0, 1))
		w.start()
		w.pass(time.Minute)
		w.wantSent("")
		w.change(5*time.Second, func() { slow.runsOn = nil })
		w.wantSent("lose n1; resume vm1")
		w.wantStopped("[0]", "")
		w.pass(70 * time.Second)
		w.wantStopped("[]", "")
	})
}

// vm1 needs one more command than vm0, and still starts first.
func TestStoppedVMsStartByPriority(t *testing.T) {
	inWorld(t, func(w *world) {
		w.state.Spec.Services[0].Guests.StartsPerHost = 1
		w.addStopped("POWEROFF", n1)
		w.addStopped("RUNNING", n1).Needs.Priority = 1
		w.putStopped(w.due(0, 1))
		w.start()
		w.pass(5 * time.Second)
		w.wantSent("lose n1; resume vm1; resume vm0")
	})
}

// The VM is still watched, because its guest may obey the shutdown request late.
func TestStoppedVMThatHasRunSinceARollbackSurvivesItsHost(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n1)
		row := w.due(0)
		row.Until = w.Now().Add(time.Hour)
		row.Doubtful = []int{0}
		w.putStopped(row)
		w.change(time.Second, func() {})
		w.turnBack()
		w.storeUnconfirmed()
		w.start()
		w.pass(10 * time.Second)
		w.wantStopped("[0]", "")
		w.change(10*time.Second, func() { w.cutPower(n1) })
		if len(vm.runsOn) != 1 {
			t.Errorf("the VM is %s, and runs on %v. Sent: %q", vm.state(), vm.runsOn, w.sent)
		}
	})
}

// The VM got its shutdown request on the source of a migration whose target is lost. Its guest obeys late.
func TestStoppedVMIsWatchedAfterItsMigrationFails(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n2)
		w.beginMigration(vm, n1)
		w.cutPower(n1)
		w.putStopped(w.due(0))
		w.start()
		w.pass(20 * time.Second)
		w.wantStopped("[0]", "")
		w.forgetSent()
		w.change(20*time.Second, func() { vm.runsOn = nil })
		w.wantSent("lose n2; resume vm0")
		w.wantStopped("[]", "")
	})
}

// The first heartbeat of a new member counts as a boot, although its VMs keep running.
func TestStoppedVMIsWatchedAfterItsHostJoins(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n2)
		w.change(2*time.Minute, func() {})
		w.putStopped(w.due(0))
		w.start()
		w.change(20*time.Second, func() {
			w.boot(n2)
			vm.runsOn = []int{n2}
		})
		w.wantStopped("[0]", "")
		w.change(20*time.Second, func() { vm.runsOn = nil })
		if len(vm.runsOn) != 1 {
			t.Errorf("the VM is %s, and runs on %v. Sent: %q", vm.state(), vm.runsOn, w.sent)
		}
	})
}
