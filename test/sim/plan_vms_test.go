package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// eachVM returns a preparation of all VMs.
func eachVM(change func(*simVM)) func(*World) {
	return func(w *World) {
		for _, g := range w.cloud.vms {
			change(g)
		}
	}
}

// wantShutDown fails the test unless each of some VMs has shut down in order before a time. Without IDs it checks all.
func (p played) wantShutDown(before time.Duration, vms ...int) {
	p.t.Helper()
	if len(vms) == 0 {
		for _, g := range p.cloud.vms {
			vms = append(vms, g.ID)
		}
	}
	for _, vm := range vms {
		if e, found := p.first(0, eventVM, fmt.Sprintf("vm%d shuts down", vm)); !found || e.At > before {
			p.t.Errorf("vm%d has not shut down within %s", vm, before)
		}
	}
}

// wantVMsBack fails the test unless all VMs run, and keepone has nothing left to start.
func (p played) wantVMsBack() {
	p.t.Helper()
	p.wantEachVMOnce()
	if left := opennebula.StoppedOf(p.raft.newest(), service(0)); !left.IsEmpty() {
		p.t.Errorf("keepone still lists VMs as stopped: %+v", left)
	}
}

func (p played) wantInReport(text string) {
	p.t.Helper()
	if report := plan.CurrentPower(p.raft.newest()).Last; !strings.Contains(report, text) {
		p.t.Errorf("the report lacks %q: %s", text, report)
	}
}

// With OpenNebula's 15 driver threads, the 16 guests that ignore ACPI would keep all others from being asked.
func TestAllVMsAreAskedAtOnce(t *testing.T) {
	p := play(t, "plans\nhosts 1\nguests 10\nprefer one n2\nat 20s battery-low for 150s\nrun 6m", eachVM(func(g *simVM) {
		g.isSlow, g.ignoresACPI = true, g.ID < 16
	}))
	for vm := 16; vm < len(p.cloud.vms); vm++ {
		p.wantShutDown(25*time.Second+slowShutdown, vm)
	}
	if e, found := p.first(0, eventVM, "is powered off"); !found || e.At < 80*time.Second {
		t.Errorf("a guest that ignores ACPI is powered off at %s, and guests_limit expires at 80 s", e.At)
	}
	p.wantInReport("did not shut down within guests_limit: VM 0, 1, 2, 3, 4 and 11 more")
	p.wantVMsBack()
}

// No battery is running out, so the guest that ignores ACPI keeps its process.
func TestSlowGuestCancelsAShutdownOnMains(t *testing.T) {
	for _, command := range []string{"ask-power-drill", "ask-power-off"} {
		t.Run(command, func(t *testing.T) {
			p := play(t, "plans\nguests 2\nprefer one n2\nat 20s "+command+"\nrun 4m", eachVM(func(g *simVM) { g.ignoresACPI = g.ID == 3 }))
			p.never(0, eventVM, "is powered off", "the mains are fine")
			p.never(0, eventShutdown, "", "a VM still runs")
			p.wantInReport("the shutdown is cancelled")
			p.wantInReport("Still running after guests_limit: VM 3.")
			p.wantVMsBack()
		})
	}
}

// The hosts boot, and OpenNebula has their VMs as RUNNING or as powered off by its monitoring, just as after a crash.
func TestStoppedVMsDoNotCountAsCrashed(t *testing.T) {
	p := play(t, "plans\nguests 2\nprefer one n2\nat 20s battery-low for 90s\nrun 4m", eachVM(func(g *simVM) {
		g.isSlow = g.ID%2 == 0
		if g.ID == 3 {
			g.lock, g.Lock = oned.LockUse, oned.LockUse
		}
	}))
	p.wantShutDown(time.Minute)
	p.never(0, "guests", "", "the restart has reported a loss of VMs")
	p.wantInReport("had stopped: 6")
	p.wantVMsBack()
	if lock := p.cloud.vms[3].Lock; lock != oned.LockUse {
		t.Errorf("vm3 has the lock %s", lock)
	}
}

func TestVMsWithATPMAreShutDownByOpenNebula(t *testing.T) {
	p := play(t, "plans\nguests 2\nprefer one n2\nat 20s ask-power-drill\nrun 1m", eachVM(func(g *simVM) {
		if g.ID%2 == 0 {
			g.giveTPM()
			g.lock, g.Lock = oned.LockUse, oned.LockUse
		}
	}))
	p.wantShutDown(30 * time.Second)
	p.wantVMsBack()
}

// The mains return while the guests shut down. They still run when the start begins.
func TestVMsThatShutDownAfterTheMainsAreBack(t *testing.T) {
	p := play(t, "plans\nguests 2\nprefer one n2\nat 20s battery-low for 12s\nrun 3m", eachVM(func(g *simVM) {
		g.isSlow, g.ignoresACPI = true, g.ID == 0
		if g.ID == 5 {
			g.giveTPM()
		}
	}))
	p.never(0, eventShutdown, "", "the stop was not taken back")
	p.never(0, eventVM, "is powered off", "the mains are back")
	p.wantShutDown(time.Minute, 1, 2, 3, 4, 5)
	p.wantVMsBack()
}

func TestVMsShutDownWithoutTheFrontEnd(t *testing.T) {
	const shape = "plans\nguests 2\nprefer one n2\n"
	t.Run("it restarts", func(t *testing.T) {
		p := play(t, "hosts 1\n"+shape+"at 10s container-stubborn n2 for 25s\nat 19s ask-restart one\nat 20s battery-low for 2m\nrun 5m")
		p.wantShutDown(35*time.Second, 0, 1, 2, 3, 4, 5)
		p.wantShutDown(80*time.Second, 6, 7)
		p.wantVMsBack()
	})
	t.Run("it is stopped, and started much later", func(t *testing.T) {
		p := play(t, shape+"at 10s ask-stop one\nat 20s battery-low for 60s\nat 5m ask-start one\nrun 6m")
		p.wantShutDown(35 * time.Second)
		p.wantInReport("The front-end one did not respond")
		p.wantInReport("The VMs start when you start the front-end")
		p.wantVMsBack()
	})
	t.Run("it is stopped in the middle", func(t *testing.T) {
		p := play(t, shape+"at 20s ask-power-drill\nat 22s ask-stop one\nat 1m ask-start one\nrun 2m")
		p.wantShutDown(30 * time.Second)
		p.wantVMsBack()
	})
	t.Run("its node is lost", func(t *testing.T) {
		p := play(t, shape+"at 20s ask-power-drill\nat 21s power-cut n2\nat 70s boot n2\nrun 4m")
		p.wantShutDown(35*time.Second, 0, 1, 4, 5)
		p.wantVMsBack()
	})
}

// libvirt on n3 hangs until the step is over, so the node has to ask its VMs itself.
func TestNodeShutsItsVMsDownBeforeItGoesOff(t *testing.T) {
	p := play(t, "plans\nguests 2\nprefer one n2\nat 15s libvirt-hangs n3\nat 20s battery-low for 2m\nrun 5m", func(w *World) {
		var watch func()
		watch = func() {
			if stepOf(w.order()) == plan.StepStopServices {
				w.cloud.hosts[2].libvirtHangs = false
				return
			}
			w.at(10*time.Millisecond, watch)
		}
		w.at(20*time.Second, watch)
	})
	p.wantShutDown(2 * time.Minute)
	p.wantInReport("The VMs on n3 were not shut down")
	p.wantVMsBack()
}

// A shutdown that OpenNebula's driver had begun for n2 would continue when n2 is back, and hit the VMs again.
func TestShutdownLeavesTheVMsOfALostHost(t *testing.T) {
	p := play(t, "plans\nguests 2\nprefer one n1\nat 19900ms power-cut n2\nat 20s battery-low for 75s\nat 115s boot n2\nrun 4m")
	p.wantShutDown(time.Minute, 0, 1, 4, 5)
	p.wantVMsBack()
}

// The front-end exits together with the drivers that start the VMs.
func TestStartThatLosesItsDriversIsRepeated(t *testing.T) {
	struck := false
	p := play(t, "plans\nguests 2\nprefer one n2\nat 20s ask-power-drill\nrun 3m", func(w *World) {
		var watch func()
		watch = func() {
			if lcm := w.cloud.vms[0].LCM; lcm != onedtest.LCMBootPoweroff && lcm != onedtest.LCMBootUnknown {
				w.at(50*time.Millisecond, watch)
				return
			}
			struck = true
			w.strike(Act{Command: "container-dies", Where: string(w.cloud.front().n.name)})
		}
		w.at(20*time.Second, watch)
	})
	if !struck {
		t.Error("vm0 has never booted")
	}
	p.wantVMsBack()
}

// n3 does not survive the outage. Its BMC reports off, and the other nodes have room for its VMs.
func TestVMsOfANodeThatStaysOff(t *testing.T) {
	for name, prepare := range map[string]func(*simVM){
		"listed as running":     func(*simVM) {},
		"listed as powered off": func(g *simVM) { g.ignoresACPI = g.ID == 0 }, // OpenNebula's monitoring gets the time to notice
	} {
		t.Run(name, func(t *testing.T) {
			p := play(t, "plans\nguests 2\nprefer one n2\nat 20s battery-low for 150s\nat 160s bmc-ignores-orders n3\nrun 6m", eachVM(prepare))
			if e, _ := p.first(0, eventVM, "vm4 starts"); p.names["n3"].power || strings.Contains(e.Text, "n3") {
				t.Errorf("n3 has come back: %s", e)
			}
			p.wantVMsBack()
		})
	}
}

func TestVMsStartInTheOrderOfTheirPriority(t *testing.T) {
	p := play(t, "plans\nguests 9\nprefer one n2\nat 20s ask-power-drill\nrun 1m", eachVM(func(g *simVM) { g.Needs.Priority = g.ID }))
	startOf := func(vm int) time.Duration {
		e, _ := p.first(0, eventVM, fmt.Sprintf("vm%d starts", vm))
		return e.At
	}
	if high, middle, low := startOf(8), startOf(2), startOf(0); high >= middle || middle > low {
		t.Errorf("on n1 the VMs with the priorities 8, 2 and 0 start at %s, %s and %s", high, middle, low)
	}
	p.wantVMsBack()
}

// The simulator's document sheds the VMs with a negative priority after 20 s on battery.
func TestVMsOfALowPriorityAreShedOnBattery(t *testing.T) {
	p := play(t, "plans\nhosts 1\nguests 2\nprefer one n2\nat 20s on-battery for 3m\nrun 5m", eachVM(func(g *simVM) { g.Needs.Priority = -(g.ID % 2) }))
	p.wantShutDown(time.Minute, 1, 3, 7)
	if e, _ := p.first(0, eventVM, "shuts down"); e.At < 40*time.Second {
		t.Errorf("before shed_after: %s", e)
	}
	if e, _ := p.first(0, eventVM, "starts on"); e.At < 200*time.Second {
		t.Errorf("before the mains are back: %s", e)
	}
	for _, vm := range []string{"vm0", "vm2", "vm4", "vm6"} {
		p.never(0, eventVM, vm+" shuts down", "its priority is not low")
	}
	p.wantVMsBack()
}

// The UPS reports that the mains are back, and falls silent before its battery is charged.
func TestShedVMsStartWithoutTheUPS(t *testing.T) {
	p := play(t, "plans\nguests 2\nprefer one n2\nat 20s on-battery for 1m\nat 82s ups-silent\nrun 8m", eachVM(func(g *simVM) { g.Needs.Priority = -(g.ID % 2) }))
	p.wantShutDown(time.Minute, 1, 3)
	if e, _ := p.first(0, eventVM, "starts on"); e.At < silentUPSWait {
		t.Errorf("keepone has not waited for the UPS: %s", e)
	}
	p.wantVMsBack()
}
