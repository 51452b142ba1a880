package sim

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/plan"
)

// when calls do as soon as a condition is true.
func when(is func(*World) bool, do func(*World)) func(*World) {
	return func(w *World) {
		var watch func()
		watch = func() {
			if is(w) {
				do(w)
				return
			}
			w.at(10*time.Millisecond, watch)
		}
		w.at(time.Second, watch)
	}
}

func TestRollEndsNoVMWhileTheFrontEndIsStopped(t *testing.T) {
	const cluster = "plans\nguests 2\nprefer one n2\n"
	for name, c := range map[string]struct{ script, kind string }{
		"before the roll": {"at 10s ask-stop one\nat 20s ask-roll\nrun 40s", eventRefused},
		"during the roll": {"at 20s ask-roll\nat 21s ask-stop one\nrun 2m", "roll"},
	} {
		t.Run(name, func(t *testing.T) {
			p := play(t, cluster+c.script)
			p.wantEvent(c.kind, "the front-end is stopped")
			p.wantEachVMOnce()
		})
	}
}

// A wrong report of the monitoring makes OpenNebula list the VMs as powered off, while they run.
func TestRollEndsNoVMThatOpenNebulaDoesNotList(t *testing.T) {
	p := play(t, `plans
guests 2
prefer one n2
at 60s ask-roll
run 70s`, func(w *World) {
		w.at(59900*time.Millisecond, func() {
			for _, g := range w.cloud.vms {
				w.cloud.db.Reported(&g.VM, false)
			}
		})
	})
	p.wantEvent(eventRefused, "OpenNebula does not list it")
	p.wantEachVMOnce()
}

func TestSecondRollWaitsForANodeThatShutsDown(t *testing.T) {
	p := play(t, "plans\nprefer one n1\nat 20s ask-roll\nrun 70s", when(func(w *World) bool { return w.names["n3"].leaving }, func(w *World) {
		w.strike(Act{Command: "ask-roll-stop"})
		w.at(1200*time.Millisecond, func() { w.strike(Act{Command: "ask-roll"}) })
	}))
	p.wantEvent(eventRefused, "n3 is shutting down")
}

func TestRollGivesItsNodeBackToTheFrontEnd(t *testing.T) {
	for name, battery := range map[string]string{"on mains": "", "after a low battery": "at 22s battery-low for 10s\n"} {
		t.Run(name, func(t *testing.T) {
			p := play(t, "plans\nwitness\nprefer one n2\nat 20s ask-roll-command\n"+battery+"at 22s power-cut n2\nrun 4m")
			p.wantEvent("roll", "so the roll undrains n1")
			p.wantServed()
		})
	}
}

func TestRollWithAnUnmovableVM(t *testing.T) {
	const cluster = "plans\nguests 2\nprefer one n2\nat 10s vm-locked n1 admin\n"
	t.Run("refused", func(t *testing.T) {
		play(t, cluster+"at 20s ask-roll\nrun 30s").wantEvent(eventRefused, "the VM vm0 can't leave n1: it is locked")
	})
	isRebooting := func(w *World) bool { return w.names["n1"].leaving }
	isRecorded := func(w *World) bool { return len(plan.CurrentRoll(w.raft.newest()).StoppedVMs) > 0 }
	strike := func(command string) func(*World) { return func(w *World) { w.strike(Act{Command: command}) } }
	for name, c := range map[string]struct {
		event func(*World)
		ended string
	}{
		"complete":                {func(*World) {}, "is complete"},
		"stopped in the reboot":   {when(isRebooting, strike("ask-roll-stop")), "was stopped"},
		"stopped in the shutdown": {when(isRecorded, func(w *World) { w.at(time.Second, func() { strike("ask-roll-stop")(w) }) }), "was stopped"},
		"another leader": {when(isRecorded, func(w *World) {
			w.strike(Act{Command: "daemon-down", Where: string(w.raft.leader.name), For: 5 * time.Second})
		}), "is complete"},
	} {
		t.Run(name, func(t *testing.T) {
			p := play(t, cluster+"at 20s ask-roll-unmovable\nrun 3m", c.event)
			p.wantEvent("roll", c.ended)
			p.wantEvent(eventVM, "vm0 shuts down on n1")
			p.never(0, eventVM, "vm1 shuts down", "a VM that can migrate was shut down")
			start, _ := p.first(0, eventVM, "vm0 starts on n1")
			p.never(start.At+1, eventVM, "starts on", "a second start")
			p.wantEachVMOnce()
		})
	}
}
