package restart

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// These tests run the whole loop in a world. n1 is the node that is lost.

const (
	n1 = iota
	n2
	n3
)

// loseN1 starts a Restarter, and cuts the power of n1.
func (w *world) loseN1(then time.Duration) {
	w.start()
	w.pass(time.Second)
	w.change(then, func() { w.cutPower(n1) })
}

func TestVMsOfADeadHostRunElsewhere(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1)
		w.addVM("RUNNING", n1)
		w.addVM("RUNNING", n2)
		w.addVM("POWEROFF", n1)
		w.loseN1(time.Second)
		w.wantSent("disable n1; lose n1; block client of vm0, client of vm1; migrate vm0 to n2; migrate vm1 to n3")
		if want := []string{"2 VMs of n1 run again on n2 and n3 after 1 s"}; !slices.Equal(w.events(), want) {
			t.Errorf("events: %q", w.events())
		}
		passes := w.passes
		w.pass(time.Hour)
		if w.passes > passes+2 || w.hosts[n1].loginChecks != 0 {
			t.Errorf("%d passes and %d checks of logins while nothing was to do", w.passes-passes, w.hosts[n1].loginChecks)
		}
	})
}

func TestVMThatStoppedWithItsHostRunsElsewhere(t *testing.T) {
	inWorld(t, func(w *world) {
		for _, stopped := range []time.Duration{time.Minute, 3 * time.Minute} {
			last := &w.addVM("POWEROFF", n1).Placements[0]
			last.Action, last.RunEnd = oned.ActionMonitor, time.Now().Add(-stopped)
		}
		w.loseN1(time.Second)
		w.wantSent("disable n1; block client of vm0; revive vm0; lose n1; migrate vm0 to n2")
	})
}

func TestVMsOfARebootedHostStartThere(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1)
		newer := w.addVM("RUNNING", n1)
		w.hosts[n1].sshDown = true
		w.start()
		w.change(time.Second, func() {
			w.boot(n1)
			newer.runsOn = []int{n1} // an operator was faster
		})
		w.wantSent("lose n1; block client of vm0; resume vm0")
		w.wantReason("1 VM of n1 runs again on n1, 1 s after the boot")
		if newer.state() != "RUNNING" {
			t.Errorf("the VM that runs is %s", newer.state())
		}
	})
}

func TestTargetOfAFailedMigrationMustRespond(t *testing.T) {
	for name, silence := range map[string]func(*worldHost){
		"its libvirt is down": func(h *worldHost) { h.libvirtDown = true },
		"its libvirt hangs":   func(h *worldHost) { h.libvirtLag = time.Hour },
		"it is not heard":     func(h *worldHost) { h.live = core.LiveSuspect },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				vm := w.addVM("RUNNING", n1)
				w.addVM("RUNNING", n1)
				w.beginMigration(vm, n3)
				w.failMigration(vm)
				vm.runsOn = []int{n3}
				silence(w.hosts[n3])
				w.loseN1(time.Minute)
				w.wantSentAfterCordon("lose n1; block client of vm1; migrate vm1 to n2")
				w.wantReason("*1 waits for an operator. VM vm0: since a migration it may run on n3*")

				w.change(time.Minute, func() { *w.hosts[n3] = worldHost{Offer: w.hosts[n3].Offer, live: core.LiveOnline} })
				w.wantReason("*VM vm0: it runs on n3, but OpenNebula lists it on n1*")
				w.sent = slices.DeleteFunc(w.sent, func(call string) bool { return call == "enable n3" })
				w.change(time.Minute, func() { vm.runsOn = nil })
				w.wantSent("block client of vm0; migrate vm0 to n2")
			})
		})
	}
}

func TestTargetOfAFailedMigrationHoldsBackAStartOnTheSource(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n1)
		w.beginMigration(vm, n3)
		w.failMigration(vm)
		vm.runsOn = []int{n3}
		w.hosts[n3].libvirtDown = true
		w.start()
		w.pass(time.Second)
		w.change(time.Minute, func() { w.boot(n1) })
		w.wantSent("offline n1; enable n1")
		w.change(time.Minute, func() { w.cutPower(n3) })
		w.wantSent("disable n3; lose n1; block client of vm0; resume vm0")
	})
}

func TestSlowHypervisorIsHeardAndDelaysOthersOnce(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n1)
		w.addVM("RUNNING", n1)
		w.beginMigration(vm, n3)
		w.failMigration(vm)
		w.hosts[n3].libvirtLag = 9 * time.Second
		w.loseN1(queryWait + time.Second)
		w.wantSent("disable n1; lose n1; block client of vm1; migrate vm1 to n2")
		w.pass(20 * time.Second)
		w.wantReason("2 VMs of n1 run again on *")
	})
}

func TestVMThatNeverStoppedDoesNotCountAsRestarted(t *testing.T) {
	inWorld(t, func(w *world) {
		incoming, outgoing, lost := w.addVM("RUNNING", n2), w.addVM("RUNNING", n1), w.addVM("RUNNING", n1)
		w.beginMigration(incoming, n1)
		w.beginMigration(outgoing, n3)
		w.beginMigration(lost, n3)
		outgoing.runsOn = []int{n3}
		w.loseN1(time.Second)
		w.wantSent("disable n1; fail vm0; succeed vm1; fail vm2; lose n1; block client of vm2; migrate vm2 to n2")
		w.wantReason("1 VM of n1 runs again on n2 after 1 s")
	})
}

func TestLockedVMRunsAgainAndKeepsItsLock(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1).Lock = oned.LockAdmin
		w.loseN1(time.Minute)
		w.wantSent("disable n1; lose n1; block client of vm0; unlock vm0; migrate vm0 to n2; lock vm0 for admin")
		state, _ := w.Watch()
		if row, _ := opennebula.UnlockedVMs.Get(&state, "one"); len(row.Value) > 0 {
			t.Errorf("still recorded: %v", row.Value)
		}
	})
}

func TestNextHolderRestoresALock(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n1)
		vm.Lock = oned.LockUse
		w.afterUnlock = func() { w.refuses["lock"] = "the front-end is gone" }
		w.loseN1(time.Second)
		w.stop()
		w.change(0, func() { clear(w.refuses) })
		w.forgetSent()
		w.start()
		w.pass(15 * time.Second)
		w.wantSent("lock vm0 for use")
	})
}

func TestVMThatDoesNotStartStaysNamedUntilItRuns(t *testing.T) {
	for name, resolve := range map[string]func(*world, *worldVM){
		"it runs":             func(w *world, vm *worldVM) { vm.bootFails = false; w.deploy(vm) },
		"it is deleted":       func(_ *world, vm *worldVM) { vm.set("DONE") },
		"it is to stay off":   func(_ *world, vm *worldVM) { vm.Needs.NoRestart = true },
		"the volume is older": func(w *world, _ *worldVM) { w.turnBack() },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				vm := w.addVM("RUNNING", n1)
				vm.bootFails = true
				w.loseN1(5 * time.Second)
				w.change(10*time.Minute, func() { w.boot(n1) })
				w.wantReason("1 VM of n1 waits for an operator. VM vm0: it does not start on *: the image is missing*")
				if row := w.row(); row.Open || !row.IsUnfinished() {
					t.Fatalf("%+v", row)
				}
				w.change(time.Minute, func() { resolve(w, vm) })
				state, _ := w.Watch()
				if last := state.History[len(state.History)-1]; w.row().IsUnfinished() || history.Decode(last).What == history.VMsStillDown {
					t.Errorf("%+v, and the last event is %q", w.row(), last.Reason)
				}
			})
		})
	}
}

func TestRemainingVMSurvivesASilenceAndJoinsTheNextLoss(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n1)
		vm.Needs.PCI, vm.bootFails = true, true
		w.loseN1(time.Minute)
		w.wantReason("1 VM of n1 waits for n1. VM vm0: it has a PCI device of n1")
		w.change(5*time.Minute, func() { w.boot(n1) })
		w.start()
		w.pass(5 * time.Minute)
		w.wantReason("*VM vm0: it does not start on n1*")
		w.change(time.Minute, func() { w.cutPower(n1) })
		if row := w.row(); !slices.Equal(row.Pending, []int{0}) || len(row.Remaining.VMs) > 0 {
			t.Errorf("%+v", row)
		}
		w.change(time.Minute, func() {
			vm.bootFails = false
			w.boot(n1)
		})
		w.wantReason("1 VM of n1 runs again on n1 after *")
	})
}

func TestVMOfARemovedNodeStaysNamed(t *testing.T) {
	inWorld(t, func(w *world) {
		vm := w.addVM("RUNNING", n1)
		vm.Needs.PCI = true
		w.loseN1(time.Minute)
		w.change(time.Minute, func() {
			w.state.Spec.Nodes = w.state.Spec.Nodes[1:]
			delete(w.state.Nodes, "n1")
		})
		w.wantReason("*VM vm0: libvirt on n1 does not respond*")
		w.change(time.Minute, func() { vm.set("DONE") })
		if row := w.row(); row.IsUnfinished() {
			t.Errorf("%+v", row)
		}
	})
}

func TestRefusalIsTheReason(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1)
		w.refuses["migrate"], w.refuses["resume"] = "not authorized", "quota exceeded"
		w.loseN1(30 * time.Second)
		w.wantSent("disable n1; lose n1; block client of vm0; refused: migrate vm0 to n2; refused: migrate vm0 to n3")
		w.wantReason("1 VM of n1 waits for an operator. VM vm0: OpenNebula refuses to move it: not authorized")
		w.change(30*time.Second, func() { w.boot(n1) })
		w.wantSent("block client of vm0; refused: resume vm0; offline n1; enable n1")
		w.wantReason("*VM vm0: OpenNebula refuses `onevm resume`: quota exceeded")
		w.pass(10 * time.Minute)
		w.change(2*time.Minute, func() { clear(w.refuses) })
		w.wantReason("1 VM of n1 runs again on n1 after *")
	})
}

// turnBack records a rollback whose comparison is over.
func (w *world) turnBack() {
	service := w.state.Services["one"]
	service.TurnedBack = core.TurnedBack{Cause: core.TurnRollback, At: w.Now(), Compared: true}
	w.state.Services["one"] = service
}

func (w *world) storeUnconfirmed(vms ...int) {
	state, _ := w.Watch()
	command, _ := opennebula.UnconfirmedVMs.Put(&state, "one", opennebula.Unconfirmed{Turn: state.Services["one"].TurnedBack.At, VMs: vms})
	if _, err := w.Propose(w.t.Context(), command); err != nil {
		w.t.Fatal(err)
	}
}

func TestUnconfirmedVMIsLeftToTheOperator(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1).runsOn = nil // it was deleted after the snapshot
		w.addVM("RUNNING", n1)
		w.addVM("PROLOG", n1).Placements[0].Run = time.Time{} // it has been running since
		stopped := &w.addVM("POWEROFF", n1).Placements[0]
		stopped.Action, stopped.RunEnd = oned.ActionMonitor, time.Now().Add(-time.Second)
		w.change(time.Second, w.turnBack)
		w.storeUnconfirmed(0)
		w.loseN1(10 * time.Minute)
		w.wantSent("disable n1; lose n1; block client of vm1; migrate vm1 to n2")
		w.wantReason("1 VM of n1 runs again on n2 after 1 s, 2 wait for an operator. VMs vm0, vm2: *no host has confirmed*")
		w.change(10*time.Minute, func() { w.boot(n1) })
		w.wantSent("offline n1; enable n1")
	})
}

func TestNothingOldStartsBeforeTheHostsWereAskedAfterARollback(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1)
		w.change(time.Second, w.turnBack)
		w.addVM("RUNNING", n1).Placements[0].Run = time.Now()
		w.loseN1(time.Minute)
		w.wantSent("disable n1; lose n1; block client of vm1; migrate vm1 to n2")
	})
}

func TestHangingStartMovesOnceItsHostIsQuiet(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("BOOT", n1)
		w.hosts[n1].processes = 1
		w.loseN1(2 * time.Minute)
		w.wantSent("disable n1; block client of vm0")
		w.wantReason("1 VM of n1 is being started. OpenNebula has not started VM vm0 yet")
		w.change(quietTime, func() { w.hosts[n1].processes = 0 })
		w.wantSent("")
		w.pass(2 * quietTime)
		w.wantSent("succeed vm0; lose n1; migrate vm0 to n2")

		// The driver may only have been slow, and its connection would outlast the boot of the host.
		checks := w.hosts[n1].loginChecks
		w.pass(decide.DriverTime - time.Minute)
		if w.hosts[n1].loginChecks < checks+10 {
			t.Error("new connections are not closed any more")
		}
		w.pass(2 * time.Minute)
		checks = w.hosts[n1].loginChecks
		if w.pass(time.Hour); w.hosts[n1].loginChecks != checks {
			t.Error("connections are closed for ever")
		}
	})
}

func TestHangingStartWaitsIfItMayBeQueued(t *testing.T) {
	for name, prepare := range map[string]func(*world){
		"the drivers are busy": func(w *world) {
			for range vmstate.BusyDrivers {
				w.addVM("BACKUP", n3)
			}
		},
		"the processes are not counted": func(w *world) { w.hosts[n1].processes = -1 },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.addVM("BOOT", n1)
				prepare(w)
				w.loseN1(decide.DriverTime - time.Second)
				w.wantSent("disable n1; block client of vm0")
				w.pass(10 * time.Second)
				w.wantSent("succeed vm0; lose n1; migrate vm0 to n2")
			})
		})
	}
}

func TestHostReturnsAlthoughAStartHangs(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("BOOT", n1)
		w.hosts[n1].processes = 1
		w.loseN1(time.Second)
		w.change(0, func() { w.boot(n1) })
		checks := w.hosts[n1].loginChecks
		w.pass(10 * time.Second)
		w.wantSent("disable n1; block client of vm0; offline n1; enable n1")
		if w.hosts[n1].loginChecks != checks || !w.row().Open {
			t.Errorf("connections to a host that is up were closed, or the loss is over: %+v", w.row())
		}
		w.pass(untimedBoot)
		w.wantSent("block client of vm0; retry vm0")
		w.change(5*time.Second, func() { w.vms[0].set("BOOT") })
		w.wantSent("")
	})
}

func TestStartOnARebootedHostGetsTheTimeOfItsConnection(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("BOOT", n1)
		w.start()
		w.change(connectTime-time.Second, func() { w.boot(n1) })
		w.wantSent("offline n1; enable n1")
		w.pass(5 * time.Second)
		w.wantSent("block client of vm0; retry vm0")
	})
}

// TestVMThatWasStartedAgainIsNotLeftOff: the VM was being shut down when its host was lost.
func TestVMThatWasStartedAgainIsNotLeftOff(t *testing.T) {
	for name, inMaintenance := range map[string]bool{"the first boot is seen": false, "it is not": true} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				vm := w.addVM("SHUTDOWN_POWEROFF", n1)
				w.hosts[n1].agentFails = true // so the loss stays open
				w.loseN1(time.Minute)
				w.change(10*time.Second, func() {
					w.state.Maintenance.On = inMaintenance
					w.boot(n1)
				})
				w.change(10*time.Second, func() {
					if inMaintenance {
						w.place(vm, oned.Placement{HostID: n1, Run: time.Now()})
					}
					w.deploy(vm)
				})
				w.change(10*time.Second, func() {
					w.state.Maintenance.On = false
					w.boot(n1)
				})
				if !slices.Equal(vm.runsOn, []int{n1}) {
					t.Errorf("it is down: %+v", w.row())
				}
			})
		})
	}
}

func TestNodeThatFallsSilentLaterIsNoticed(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1)
		w.hosts[n1].live = core.LiveUnknown
		w.start()
		w.pass(time.Minute)
		w.change(time.Minute, func() { w.hosts[n1].live = core.LiveDown })
		if row := w.row(); !row.Open || !slices.Equal(row.Names, []string{"vm0"}) {
			t.Errorf("%+v", row)
		}
	})
}

func TestVMsThatAreNotMeantToRunAreNotStarted(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("SHUTDOWN", n1)
		w.addVM("SHUTDOWN_POWEROFF", n1)
		w.addVM("BACKUP", n1).Needs.NoRestart = true
		w.addVM("BOOT", n1).Needs.NoRestart = true
		w.addVM("PROLOG", n1).Placements[0].Run = time.Time{}
		returns := w.addVM("SHUTDOWN", n1)
		w.loseN1(time.Minute)
		w.wantSent("disable n1; succeed vm1; fail vm2; lose n1; succeed vm3; recreate vm4; lose n1")
		w.change(time.Minute, func() {
			returns.set("RUNNING") // its driver has failed
			w.boot(n1)
		})
		w.wantSent("succeed vm0; offline n1; enable n1")
		if row := w.row(); row.IsUnfinished() || len(w.events()) > 0 || len(row.Left) != 6 {
			t.Errorf("%+v, events %q", row, w.events())
		}
	})
}

func TestTwoHostsWithTheNameOfOneNode(t *testing.T) {
	inWorld(t, func(w *world) {
		w.hosts = append(w.hosts, &worldHost{Offer: oned.Offer{Host: oned.Host{ID: 3, Name: "n1.other.example", State: oned.HostMonitored}}})
		w.addVM("RUNNING", n1)
		w.addVM("RUNNING", 3)
		w.loseN1(time.Minute)
		w.wantSent("")
		w.wantReason("*its name matches several hosts in OpenNebula: n1, n1.other.example. Set host_name*")
		w.change(time.Minute, func() { w.boot(n1) })
		if row := w.row(); row.IsUnfinished() {
			t.Errorf("%+v", row)
		}
	})
}

func TestNothingHappensInMaintenanceMode(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1)
		w.state.Maintenance.On = true
		w.loseN1(time.Minute)
		w.wantSent("")
		w.change(time.Minute, func() { w.state.Maintenance.On = false })
		w.wantSent("disable n1; lose n1; block client of vm0; migrate vm0 to n2")
	})
}

func TestForecastNamesWhatWouldStayDown(t *testing.T) {
	inWorld(t, func(w *world) {
		migrated := w.addVM("RUNNING", n1)
		w.beginMigration(migrated, n3)
		w.failMigration(migrated)
		w.addVM("RUNNING", n1).Lock = oned.LockUse
		w.addVM("RUNNING", n1).TPM = "tpm-crb"
		w.addVM("RUNNING", n1).Needs.Requirements = []string{"ID = "}
		w.addVM("POWEROFF", n1)
		w.addVM("RUNNING", n2)
		forecast, err := w.restarter().Forecast(w.t.Context(), "n1")
		if err != nil || !slices.Equal(forecast.Starts["n2"], []int{0}) || !slices.Equal(forecast.Starts["n3"], []int{1}) || len(forecast.Waits) != 2 {
			t.Fatalf("%+v, %v", forecast, err)
		}
		for i, want := range []string{"VM vm2: the state of its TPM is only on n1", "VM vm3: keepone can't evaluate its requirement ID = : "} {
			if got := forecast.Waits[i].Text(); !strings.HasPrefix(got, want) {
				t.Errorf("%s, want %s", got, want)
			}
		}
		w.wantSent("")
	})
}

func TestStartOrderedIsThatOfThePresentRun(t *testing.T) {
	for _, kind := range []core.EventKind{core.EventRestart, core.EventPromoted} {
		state := core.State{
			Services: map[core.ServiceName]core.Service{"one": {Grant: &core.Grant{Epoch: 2}}},
			History: []core.Event{
				{Kind: core.EventGrant, Service: "one", Epoch: 2, At: 1},
				{Kind: kind, Service: "one", Epoch: 2, At: 2},
				{Kind: core.EventStarted, Service: "one", Epoch: 2, At: 3},
				{Kind: kind, Service: "two", Epoch: 2, At: 4},
				{Kind: kind, Service: "one", Epoch: 1, At: 5},
			},
		}
		if got := StartOrdered(state, "one"); got != 2 {
			t.Errorf("%s: %d", kind, got)
		}
	}
}

func TestStartOrderedAfterAFailure(t *testing.T) {
	const granted, failed = 1, 2
	for name, c := range map[string]struct {
		grant core.Grant
		want  core.Time
	}{
		"Pacemaker has started another run": {core.Grant{Staged: true, Phase: core.PhaseRunning}, failed},
		"Pacemaker has not stopped it yet":  {core.Grant{Staged: true, Phase: core.PhaseFailed}, granted},
		"the failed run has resumed":        {core.Grant{Phase: core.PhaseRunning}, granted},
	} {
		state := core.State{
			Services: map[core.ServiceName]core.Service{"one": {Grant: &c.grant}},
			History: []core.Event{
				{Kind: core.EventGrant, Service: "one", At: granted},
				{Kind: core.EventFailed, Service: "one", At: failed},
			},
		}
		if got := StartOrdered(state, "one"); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
