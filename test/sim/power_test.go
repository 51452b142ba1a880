package sim

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// These tests are about I9. Nobody boots a node in them, unless the script says so.

// wantBack fails the test unless the front-end responds again between two times, and still does at the end.
func (p played) wantBack(earliest, latest time.Duration) {
	p.t.Helper()
	gone, _ := p.first(0, eventAnswers, "one nowhere")
	back := Event{}
	for _, n := range p.nodes {
		e, found := p.first(gone.At+1, eventAnswers, "one "+string(n.name))
		if found && e.Text != "one nowhere" && (back.At == 0 || e.At < back.At) {
			back = e
		}
	}
	if back.At < earliest || back.At > latest {
		p.t.Errorf("the front-end is back at %s, want %s to %s", back.At, earliest, latest)
	}
	p.wantServed()
	if p.order() != nil {
		p.t.Errorf("the start has not finished: %s", p.order().Doing())
	}
}

// wantEvent fails the test unless there is such an event.
func (p played) wantEvent(kind, text string) Event {
	p.t.Helper()
	e, found := p.first(0, kind, text)
	if !found {
		p.t.Errorf("no event %s contains %q", kind, text)
	}
	return e
}

func TestClusterComesBack(t *testing.T) {
	const second, minute = time.Second, time.Minute
	for name, c := range map[string]struct {
		script           string
		earliest, latest time.Duration
	}{
		"upsd does not come back": {
			"at 20s battery-low for 60s\nat 60s ups-silent\nrun 10m", 80*second + 5*minute, 6*minute + 45*second,
		},
		"the driver repeats its last reading": {
			"at 20s battery-low for 60s\nat 25s ups-stuck\nrun 25m", 80*second + 20*minute, 22 * minute,
		},
		"the charge does not rise": {
			"at 20s battery-low for 60s\nat 81s ups-stuck\nrun 25m", 80*second + 20*minute, 22 * minute,
		},
		"upsd keeps the flag FSD": {
			"at 20s battery-low for 60s\nat 21s ups-shutdown-flag\nrun 5m", 95 * second, 2 * minute,
		},
		"upsd fails on battery, so the last node stays on": {
			"at 20s on-battery for 5s\nat 23s ups-silent\nrun 34m", 30 * minute, 32 * minute,
		},
		"the same with outlets": {
			"devices outlets\nat 20s on-battery for 5s\nat 23s ups-silent\nrun 34m", 30 * minute, 33 * minute,
		},
		"upsd fails after a short outage": {
			"at 20s battery-low for 4s\nat 35s ups-silent\nrun 10m", 5 * minute, 7 * minute,
		},
		"a node does not survive the outage": {
			"converged\nat 20s battery-low for 60s\nat 60s bmc-dead n3\nrun 6m", 95 * second, 100*second + 2*minute,
		},
		"a node sleeps, and another one does not survive the outage": {
			"at 20s on-battery\nat 70s battery-low for 60s\nat 100s bmc-dead n2\nrun 8m", 145 * second, 150*second + 2*minute,
		},
		"the node that boots has missed the shutdown": {
			"at 10s pause n1\nat 20s battery-low for 80s\nat 90s power-cut n1\nrun 5m", 115 * second, 3 * minute,
		},
		"keeponed restarts in the last step": {
			"at 20s battery-low for 60s\nat 29s daemon-down n1 for 5s\nrun 5m", 95 * second, 3 * minute,
		},
		"the holder hangs in a shutdown that is taken back": {
			"at 10s container-stubborn n2 for 30s\nat 20s battery-low for 10s\nat 24s pause n2\nrun 5m", 45 * second, 45*second + 2*minute,
		},
		"the holder is dead, and only its power-off proves that": {
			"devices outlets\npolicy bmc-only\nat 20s battery-low for 60s\nat 21200ms pause n2\nat 80200ms power-cut n2\nrun 6m", 95 * second, 100*second + 2*minute,
		},
		"the nodes have only outlets": {
			"devices outlets\nat 20s battery-low for 60s\nrun 5m", 95 * second, 2 * minute,
		},
		"the nodes have only outlets, and the UPS does not cut them": {
			"devices outlets\nat 20s battery-low for 9s\nrun 5m", 45 * second, 3 * minute,
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := play(t, "plans\nprefer one n2\n"+c.script)
			p.wantBack(c.earliest, c.latest)
			begun := p.wantEvent("power", "the battery is low")
			p.never(begun.At+1, "power", "the battery is low", "the cluster shuts down a second time")
		})
	}
}

// No UPS cuts the outlets here, so the node that hung has no reason to boot.
func TestNodeThatResumesAfterAShutdownStartsTheOthers(t *testing.T) {
	p := play(t, "plans\nprefer one n2\nat 10s pause n1 for 100s\nat 20s ask-power-off\nrun 4m")
	p.wantBack(110*time.Second, 3*time.Minute)
}

// An operator who switches nodes off by hand does not want them back.
func TestNodesThatFailOnMainsAreNotSwitchedOn(t *testing.T) {
	p := play(t, "plans\nprefer one n1\nat 20s power-cut n2\nat 30s power-cut n3\nrun 5m")
	p.never(0, eventPowerOn, "", "there was no outage")
}

func TestNodeThatBootsAfterABlackoutStartsTheOthers(t *testing.T) {
	p := play(t, "plans\nat 20s power-cut n1\nat 20s power-cut n2\nat 20s power-cut n3\nat 60s boot n3\nrun 3m")
	p.wantBack(90*time.Second, 2*time.Minute)
}

func TestNodeThatAnOperatorHasShutDownStaysOff(t *testing.T) {
	for _, request := range []string{"ask-drain n3", "ask-maintenance 5m"} {
		p := play(t, "plans\nprefer one n1\nat 5s "+request+"\nat 10s power-cut n3\nat 20s battery-low for 60s\nrun 8m")
		p.wantServed()
		p.never(0, eventPowerOn, "n3", "an operator may be working on it")
	}
}

func TestFencedNodeIsSwitchedOnOnlyForTheQuorum(t *testing.T) {
	const script = "plans\nprefer one n1\nat 10s power-cut n3\nat 20s battery-low for 60s\n"
	play(t, script+"run 8m").never(0, eventPowerOn, "n3", "n1 and n2 are a quorum")
	play(t, script+"at 60s bmc-dead n2\nrun 10m").wantBack(5*time.Minute, 8*time.Minute)
}

func TestSleeperIsWokenWithoutALeader(t *testing.T) {
	for _, devices := range []string{"", "devices outlets\n"} {
		p := play(t, "plans\n"+devices+"prefer one n1\nat 20s on-battery for 200s\nat 70s power-cut n2\nrun 5m")
		if e := p.wantEvent(eventPowerOn, "n3"); e.At > 2*time.Minute {
			t.Errorf("n3 is switched on late: %s", e)
		}
		p.wantServed()
	}
}

func TestSleeperWithOutletsIsWokenWithTheMains(t *testing.T) {
	p := play(t, "plans\ndevices outlets\nprefer one n1\nat 20s on-battery for 100s\nrun 4m")
	p.wantEvent("power", "n3 is in use again")
}

func TestPowerOnAlwaysWorks(t *testing.T) {
	for name, c := range map[string]struct {
		script string
		at     time.Duration
	}{
		"while the services stop":   {"at 10s container-stubborn n2 for 20s\nat 20s battery-low\nat 25s ask-power-on", 25 * time.Second},
		"while the nodes go off":    {"at 20s battery-low\nat 25s ask-power-on", 25 * time.Second},
		"without a leader":          {"at 20s battery-low for 60s\nat 25s ups-stuck\nat 100s ask-power-on", 100 * time.Second},
		"with a UPS that is silent": {"at 20s battery-low for 60s\nat 60s ups-silent\nat 100s ask-power-on", 100 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			p := play(t, "plans\nprefer one n2\n"+c.script+"\nrun 5m")
			p.wantBack(c.at, c.at+45*time.Second)
			p.never(c.at, "power", "the battery is low", "the UPS has reported nothing new")
		})
	}
}

func TestNoRollWhileAnIgnoredUPSReportsNoMains(t *testing.T) {
	play(t, "plans\nat 20s battery-low\nat 25s ask-power-on\nat 100s ask-roll\nrun 2m").wantEvent(eventRefused, "reports no mains")
}

// With this policy a holder that may still be in maintenance mode could only be replaced by an operator.
func TestHolderThatIsLostRightAfterTheStart(t *testing.T) {
	p := play(t, "plans\npolicy both\nprefer one n2\nat 20s ask-power-drill\nrun 2m", func(w *World) {
		var watch func()
		watch = func() {
			if g := w.raft.newest().Services[service(0)].Grant; g != nil && g.Epoch == 2 {
				w.names[g.Node].cut()
				return
			}
			w.at(time.Millisecond, watch)
		}
		w.at(20*time.Second, watch)
	})
	p.wantServed()
}

// The UPS that the first start has ignored counts again in the next outage.
func TestSecondOutageAfterAStuckUPS(t *testing.T) {
	p := play(t, "plans\nat 20s battery-low for 60s\nat 25s ups-stuck for 200s\nat 100s ask-power-on\nat 300s battery-low for 60s\nrun 8m")
	if _, found := p.first(300*time.Second, eventShutdown, "n1"); !found {
		t.Error("the second outage begins no shutdown")
	}
	p.wantServed()
}

// The mains return for a moment, and all nodes boot.
func TestOutageThatContinuesAfterTheBoot(t *testing.T) {
	p := play(t, "plans\ndevices outlets\nat 20s battery-low for 60s\nat 80500ms battery-low for 200s\nrun 8m")
	if _, found := p.first(90*time.Second, eventShutdown, "n1"); !found {
		t.Error("the charge falls, and the nodes stay on")
	}
	p.wantBack(295*time.Second, 6*time.Minute)
}

// A step may come from a later version, because a roll may upgrade keepone and rows need no level.
func TestShutdownWaitsAtAnUnknownStep(t *testing.T) {
	p := play(t, "plans\nrun 15m", func(w *World) {
		w.at(20*time.Second, func() {
			w.putPower(plan.Power{Order: &plan.Shutdown{Step: "stop-hosts", Maintenance: true}})
		})
	})
	if o := p.order(); o == nil || o.Step != "stop-hosts" {
		t.Errorf("the shutdown is at %+v", o)
	}
}

func (w *World) putPower(row plan.Power) {
	w.commit(w.raft.leader, func(s core.State) core.Command {
		command, _ := plan.PowerTable.Put(&s, plan.Key, row)
		return command
	})
}
