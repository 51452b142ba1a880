package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// This file tests that everything is in use again after an outage or a rollback, without an operator.

// asSoonAs calls do once, as soon as a condition is true after a time.
func asSoonAs(t *testing.T, from time.Duration, is func(*World) bool, do func(*World)) func(*World) {
	done := false
	t.Cleanup(func() {
		if !done {
			t.Error("setup: the moment has never come")
		}
	})
	return func(w *World) {
		var poll func()
		poll = func() {
			if done = is(w); done {
				do(w)
			} else if w.now < from+time.Minute {
				w.at(100*time.Microsecond, poll)
			}
		}
		w.at(from, poll)
	}
}

func repeatedly(d time.Duration, do func(*World)) func(*World) {
	return func(w *World) {
		var poll func()
		poll = func() { do(w); w.at(d, poll) }
		poll()
	}
}

// The leader stalls in the step stop-services. The mains return, and the next leader starts everything again.
func TestStalledLeaderStopsNoServiceAfterTheOutage(t *testing.T) {
	isStopping := func(w *World) bool { return w.order() != nil && len(w.order().Services) > 0 }
	p := play(t, "plans\nservices one two\nprefer one n2\nprefer two n3\nat 20s battery-low for 3s\nrun 6m",
		asSoonAs(t, 20*time.Second, isStopping, func(w *World) { w.strike(Act{Command: "pause", Where: "leader", For: 90 * time.Second}) }))
	for name, svc := range p.raft.newest().Services {
		if svc.Stopped {
			t.Errorf("%s stays stopped, and the report says: %s", name, plan.CurrentPower(p.raft.newest()).Last)
		}
	}
}

func TestStalledLeaderLeavesNoFlagInCeph(t *testing.T) {
	isFlagging := func(w *World) bool { return w.order() != nil && len(w.order().NoOut) > 0 }
	p := play(t, "plans\nconverged\nprefer one n2\nat 20s ask-power-drill\nrun 5m",
		asSoonAs(t, 20*time.Second, isFlagging, func(w *World) {
			w.at(0, func() { w.strike(Act{Command: "daemon-hangs", Where: "leader", For: 25 * time.Second}) })
		}))
	if p.plant.noOut["0"] {
		t.Errorf("the drill is over, and noout stays: %v", p.plant.noOut)
	}
}

// The service never responds on n2 again. start_limit is 5 minutes, and window is the default.
func TestServiceWithALongStartLimitLeavesABadNode(t *testing.T) {
	for name, shape := range map[string]string{"tcp probe": "", "control: front-end": "hosts 1\n"} {
		t.Run(name, func(t *testing.T) {
			p := play(t, shape+"prefer one n2\nat 20s front-end-sick n2\nrun 30m", func(w *World) {
				w.at(10*time.Second, func() {
					w.configure(w.nodes[0], func(spec *core.Spec) {
						spec.Services[0].StartLimit, spec.Services[0].Restart.Window = 5*time.Minute, 10*time.Minute
					})
				})
			}, repeatedly(time.Second, func(w *World) {
				clear(w.checks.down) // its bound is for a start_limit of 20 s
				// After five minutes the status calls for an operator, because keepone can't know that the next node will help.
				w.checks.picture.calls.noteChange(w.now)
			}))
			p.wantServed()
		})
	}
}

// The standalone hosts are on the UPS too. As how-to/ups.md asks, the firmware of one node boots.
func TestStandaloneHostsArePoweredOnAfterAnOutage(t *testing.T) {
	p := play(t, "plans\nguests 1\nhosts 8\nhosts-on-ups\nprefer one n2\nat 20s battery-low for 120s\nrun 15m")
	p.wantServed()
	p.wantEachVMOnce()
}

// The node is undrained during the start after an outage, before the front-end runs.
func TestDrainedHostIsEnabledAfterAnOutage(t *testing.T) {
	for name, script := range map[string]string{
		"it has slept":        "prefer one n1\nat 20s on-battery\nat 90s battery-low for 100s\n",
		"it was being rolled": "prefer one n2\nat 20s ask-roll\nat 30s battery-low for 100s\n",
	} {
		t.Run(name, func(t *testing.T) {
			p := play(t, "plans\nguests 1\n"+script+"run 10m")
			p.wantServed()
			for _, h := range p.cloud.hosts {
				if h.State != oned.HostMonitored {
					t.Errorf("%s is %s in OpenNebula, and the status has %d problems", h.n.name, h.State, len(p.status().Problems))
				}
			}
		})
	}
}

// A failing power supply: the host boots, and dies with its BMC before sshd is up. That boot proves that its VMs have stopped.
func TestVMsRestartIfTheirHostDiesRightAfterItsBoot(t *testing.T) {
	play(t, "guests 2\nhosts 1\nprefer one n2\nat 20s pull-plug h1 for 10s\nat 33s pull-plug h1\nrun 8m").wantEachVMOnce()
}

// h1 is dead and cut off, and its VM has moved before the snapshot. After a rollback h2 loses its power. Its BMC works.
func TestHostThatIsCutOffDoesNotSuspendRestartsAfterARollback(t *testing.T) {
	for _, loss := range []string{"pull-plug", "power-cut"} { // the second one is a control
		t.Run(loss, func(t *testing.T) {
			p := play(t, "guests 1\nhosts 2\nprefer one n2\nat 20s "+loss+" h1\nat 100s ask-snapshot one before\nat 120s ask-rollback one before\nat 200s power-cut h2\nrun 8m")
			p.wantEachVMOnce()
		})
	}
}

func TestNodeIsNotRemovedWhileVMsDependOnIt(t *testing.T) {
	var results []error
	p := play(t, "nodes 4\nguests 1\nprefer one n2\nat 20s pull-plug n3\nat 35s ask-confirm n3\nrun 70s", func(w *World) {
		for _, at := range []time.Duration{30 * time.Second, time.Minute} {
			w.at(at, func() {
				w.useAt(w.nodes[0], api.MethodLeave, api.Leave{Node: "n3"}, func(_ any, err error) { results = append(results, err) })
			})
		}
	})
	if len(results) != 2 || !strings.Contains(fmt.Sprint(results[0]), "VMs depend on n3: vm2") || results[1] != nil {
		t.Errorf("got %v, want a refusal that names vm2, and then a removal", results)
	}
	p.wantEachVMOnce()
}

func TestVMsRestartAfterTheDocumentHasExcludedTheHolder(t *testing.T) {
	w := vmWorld(t, "guests-after 15", 10*time.Second)
	w.configure(w.nodes[0], func(spec *core.Spec) { spec.Services[0].Nodes = []core.NodeName{"n1", "n3"} })
	w.Run(w.now + 10*time.Second)
	w.strike(Act{Command: "pull-plug", Where: "n3"})
	w.Run(w.now + time.Minute)
	if g := w.cloud.vms[4]; !w.cloud.runsWell(g) || w.where("holder").name != "n2" {
		t.Errorf("%s, and the front-end is on %s", w.cloud.standing(g), w.where("holder").name)
	}
}

func TestHostThatStaysOffIsAProblemAfterItsVMsHaveMoved(t *testing.T) {
	p := play(t, "guests 1\nhosts 1\nat 60s power-cut h1\nrun 3m")
	p.wantEachVMOnce()
	if !p.isAdvised("keepone power on h1") {
		t.Errorf("the status does not advise the power-on: %+v", p.status().Problems)
	}
}

// A node can win an election after its removal was committed, and before its vote is taken.
func TestRemovedLeaderStepsDown(t *testing.T) {
	w := New(Shape{Seed: 1, Nodes: 3, Services: 1, Policy: "default", Manager: core.ManagerKeepone}, true)
	w.Run(10 * time.Second)
	removed := w.raft.leader
	w.commit(removed, func(core.State) core.Command { return core.Leave{Node: removed.name} })
	w.Run(w.now + 30*time.Second)
	if _, isMember := w.raft.newest().Nodes[removed.name]; isMember || !w.hasLeader() || w.raft.leader == removed {
		t.Errorf("%s is a member: %t. The voters are %v", removed.name, isMember, w.raft.voterNames())
	}
}
