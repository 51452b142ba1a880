package restart

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
)

const guestsAfter = 15 * time.Second

// silenceN1 starts a Restarter, and stops the heartbeats of n1.
func (w *world) silenceN1(power string, then time.Duration) {
	w.start()
	w.pass(time.Second)
	w.change(then, func() { w.silence(n1, power) })
}

func TestHangingNodeIsFencedOnlyAfterVMsAfter(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1)
		w.silenceN1("on", guestsAfter-time.Second)
		w.wantSent("disable n1")
		if w.row().Open {
			t.Errorf("a short silence is a loss: %+v", w.row())
		}
		w.pass(5 * time.Second)
		w.wantSent("fence n1")
		w.wantReason("1 VM of n1 waits for its fence*")
		if row := w.row(); row.Advice != "" || len(w.events()) > 0 {
			t.Errorf("a fence that is under way needs no operator: %+v, events %q", row, w.events())
		}
		w.change(time.Second, func() { w.cutPower(n1) })
		w.wantSent("lose n1; block client of vm0; migrate vm0 to n2")
		w.wantReason("1 VM of n1 runs again on n2 after 19 s")
	})
}

// A fence powers a machine off, so keepone requests one only if that lets VMs run again and nobody works on the machine.
func TestWhichSilentNodeIsFenced(t *testing.T) {
	inState := func(state oned.HostState, byKeepone bool) func(*world) {
		return func(w *world) {
			w.hosts[n1].State, w.hosts[n1].Lost = state, byKeepone
			w.silence(n1, "on") // otherwise keepone would enable it
		}
	}
	const waits = "1 VM of n1 waits for its fence*"
	for name, c := range map[string]struct {
		power        string
		prepare      func(*world)
		sent, reason string
	}{
		"keepone has disabled it": {"on", inState(oned.HostDisabled, true), "fence n1", waits},
		"an operator has disabled it": {
			"on", inState(oned.HostDisabled, false), "", "*not powered off, because it is disabled or offline in OpenNebula. *If it hangs: `keepone fence n1`",
		},
		"it is offline":                 {"on", inState(oned.HostOffline, false), "", "*not powered off, because it is disabled or offline in OpenNebula*"},
		"its VM is powered off":         {"on", func(w *world) { w.vms[0].set("POWEROFF") }, "", "no VM of n1 waits*"},
		"its VM is being migrated away": {"on", func(w *world) { w.beginMigration(w.vms[0], n2) }, "fence n1", waits},
		"a VM of another host is being migrated": {"on", func(w *world) {
			w.vms[0].set("POWEROFF")
			w.beginMigration(w.addVM("RUNNING", n2), n3)
		}, "", "no VM of n1 waits*"},
		"it is not a host":         {"on", func(w *world) { w.hosts[n1].Driver = "lxc" }, "", "no VM of n1 waits*"},
		"the leader proves it off": {"off", func(*world) {}, "", waits},
		"its BMC is still queried": {core.PowerPending, func(*world) {}, "", waits},
		"its BMC does not respond": {"nothing (dead)", func(*world) {}, "", "1 VM of n1 may be down. *its BMC can't be read, and reports nothing (dead). *`keepone fence confirm n1`"},
		"it has no BMC":            {"", func(w *world) { w.state.Spec.Nodes[n1].BMC = nil }, "", "*it has no BMC in the cluster document*"},
		"the request is refused":   {"on", func(w *world) { w.refuses["fence"] = "Ceph would stop." }, "refused: fence n1", "*Ceph would stop. *If it hangs: `keepone fence n1`"},
		"standalone hosts hang too": {"on", func(w *world) {
			w.silence(w.addHost("h1"), "on")
			w.silence(w.addHost("h2"), "on")
		}, "", "*fell silent together with h1, h2*To skip the wait: `keepone fence n1`"},
		"it is drained": {"on", func(w *world) {
			node := w.state.Nodes["n1"]
			node.Standby = true
			w.state.Nodes["n1"] = node
		}, "", "*it is drained, and a reboot gets 15 min*"},
		"no host has room":              {"on", func(w *world) { w.vms[0].Needs.Memory = 200 }, "", "*nothing that runs there could start elsewhere*"},
		"its VM is not to be restarted": {"on", func(w *world) { w.vms[0].Needs.NoRestart = true }, "", "*nothing that runs there could start elsewhere*"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.addVM("RUNNING", n1)
				w.addVM("RUNNING", n2)
				c.prepare(w)
				w.silenceN1(c.power, guestsAfter+5*time.Second)
				w.wantSentAfterCordon(c.sent)
				w.wantReason(c.reason)
			})
		})
	}
}

// n1 reboots, a VM starts there, and n1 hangs in the second for which keepone sets it offline.
func TestNodeThatHangsBeforeItIsBackInUse(t *testing.T) {
	hangWhileOffline := func(w *world, power string) {
		w.start()
		w.pass(time.Second)
		w.change(0, func() { w.boot(n1) })
		for range 100 {
			if w.hosts[n1].State != oned.HostOffline {
				w.pass(100 * time.Millisecond)
			}
		}
		w.wantSent("offline n1")
		w.change(guestsAfter+5*time.Second, func() {
			w.addVM("RUNNING", n1)
			w.silence(n1, power)
		})
	}
	t.Run("it is fenced", func(t *testing.T) {
		inWorld(t, func(w *world) {
			hangWhileOffline(w, "on")
			w.wantSent("fence n1")
		})
	})
	t.Run("its VMs are named if it can't be fenced", func(t *testing.T) {
		inWorld(t, func(w *world) {
			hangWhileOffline(w, "nothing (dead)")
			w.wantReason("1 VM of n1 may be down. *its BMC can't be read*")
			if names := w.row().Names; !slices.Equal(names, []string{"vm0"}) {
				t.Errorf("the row names %q", names)
			}
			w.change(time.Minute, func() { w.hearAgain(n1) })
			if row := w.row(); row.IsUnfinished() || len(row.DownVMs()) > 0 {
				t.Errorf("n1 is heard again: %+v", row)
			}
		})
	})
}

func TestWhichSilentStandaloneHostIsFenced(t *testing.T) {
	for name, c := range map[string]struct {
		power, otherPower string // the other host is heard if that is empty
		after             time.Duration
		sent, advice      string
	}{
		"it hangs":                   {power: "on", after: guestsAfter, sent: "fence h1"},
		"it hangs, but not for long": {power: "on"},
		"it is off":                  {power: "off", sent: "fence h1"},
		"its BMC does not respond":   {power: "dead", after: guestsAfter, advice: "Pull its power cord"},
		"both hosts hang":            {power: "on", otherPower: "on", after: guestsAfter, advice: "Check its network"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				h1, h2 := w.addHost("h1"), w.addHost("h2")
				w.addVM("RUNNING", h1)
				w.start()
				w.pass(time.Second)
				w.change(c.after+3*time.Second, func() {
					w.silence(h1, c.power)
					if c.otherPower != "" {
						w.silence(h2, c.otherPower)
					}
				})
				w.wantSentAfterCordon(c.sent)
				if advice := w.rowOf("h1").Advice; !strings.HasPrefix(advice, c.advice) || (advice == "") != (c.advice == "") {
					t.Errorf("the advice is %q, want %q", advice, c.advice)
				}
			})
		})
	}
}

func TestRefusedFenceIsRepeatedLessAndLessOften(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1)
		w.refuses["fence"] = "no"
		w.silenceN1("on", guestsAfter+firstFencePause-time.Second)
		w.wantSent("disable n1; refused: fence n1")
		w.pass(2 * firstFencePause)
		w.wantSent("refused: fence n1")
		w.pass(5 * time.Second)
		w.wantSent("refused: fence n1")

		// The pause belongs to one silence, so the next one does not wait for it.
		w.change(time.Second, func() { w.hearAgain(n1) })
		w.change(guestsAfter+2*time.Second, func() { w.silence(n1, "on") })
		w.wantSent("enable n1; disable n1; refused: fence n1")
	})
}

func TestRefusalIsNotShownAgainAfterAWait(t *testing.T) {
	inWorld(t, func(w *world) {
		drain := func(isDrained bool) func() {
			return func() {
				node := w.state.Nodes["n1"]
				node.Standby = isDrained
				w.state.Nodes["n1"] = node
			}
		}
		w.addVM("RUNNING", n1)
		w.refuses["fence"] = "no"
		w.silenceN1("on", guestsAfter+5*time.Second)
		w.change(time.Minute, drain(true))
		delete(w.refuses, "fence")
		w.fenceLag = time.Hour
		w.change(5*time.Second, drain(false))
		w.wantReason("1 VM of n1 waits for its fence*")
	})
}

func TestOnlyARefusalThatExpiresMayPassAfterALongSilence(t *testing.T) {
	refusal := rpc.Refuse("not now")
	for name, test := range map[string]struct {
		err     error
		mayPass bool
	}{
		"a wait":    {TooEarlyError{Refusal: refusal}, true},
		"a refusal": {refusal, false},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.addVM("RUNNING", n1)
				w.fenceErr = test.err
				w.silenceN1("on", core.NetworkEventWait+time.Minute)
				if row := w.row(); row.Obstacle == "" || row.MayPass != test.mayPass {
					t.Errorf("obstacle %q, may pass: %t", row.Obstacle, row.MayPass)
				}
			})
		})
	}
}

func TestSlowFenceIsRequestedOnce(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1)
		w.fenceLag = time.Hour
		w.silenceN1("on", time.Minute)
		w.wantSent("disable n1; fence n1")
	})
}

func TestEndOfASilenceIsReportedOnlyIfItsBeginningWas(t *testing.T) {
	for power, want := range map[string]int{"nothing (dead)": 2, core.PowerPending: 0} {
		inWorld(t, func(w *world) {
			w.addVM("RUNNING", n1)
			w.silenceN1(power, guestsAfter+5*time.Second)
			w.change(5*time.Second, func() { w.hearAgain(n1) })
			w.wantSent("disable n1; enable n1")
			events := w.events()
			if len(events) != want || (want > 0 && !strings.Contains(events[1], "heard again without a reboot")) || w.row().IsUnfinished() {
				t.Errorf("%s: events %q, loss %+v", power, events, w.row())
			}
		})
	}
}

// The host runs the VM again, so only its monitoring agent is missing.
func TestBootBeforeASilenceRestartsOnlyTheAgent(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1)
		w.change(time.Second, func() { w.state.Machines["n1"] = core.Machine{Booted: w.Now()} })
		w.change(time.Second, func() { w.silence(n1, core.PowerPending) })
		w.start()
		w.pass(guestsAfter + 5*time.Second)
		w.change(5*time.Second, func() { w.hearAgain(n1) })
		w.wantSent("disable n1; offline n1; enable n1")
	})
}

func TestNodeThatHangsAgainDuringItsLossIsFenced(t *testing.T) {
	inWorld(t, func(w *world) {
		w.hosts[n1].libvirtDown = true // so the loss stays open
		w.addVM("RUNNING", n1).Needs.PCI = true
		w.loseN1(time.Second)
		w.change(time.Second, func() { w.boot(n1) })
		w.forgetSent()
		w.change(guestsAfter-time.Second, func() {
			w.silence(n1, "on")
			w.vms[0].Needs.PCI = false // so the fence has a gain
		})
		w.wantSent("")
		w.pass(3 * time.Second)
		w.wantSent("fence n1")
	})
}

func TestFenceIsPreparedShortlyBeforeItIsDue(t *testing.T) {
	on := hoststate.BMCReading{On: true}
	machines := []hoststate.Machine{
		{Name: "early", State: hoststate.Silent, BMC: on, Silent: guestsAfter - LoginAhead - 1},
		{Name: "soon", State: hoststate.Silent, BMC: on, Silent: guestsAfter - LoginAhead},
		{Name: "due", State: hoststate.Silent, BMC: on, Silent: guestsAfter},
		{Name: "off", State: hoststate.Silent, BMC: hoststate.BMCReading{Off: true}, Silent: guestsAfter - 1},
		{Name: "booting", State: hoststate.Unknown, BMC: on, Silent: guestsAfter - 1},
	}
	inWorld(t, func(w *world) {
		r := w.restarter()
		r.fencer.prepareFences(w.t.Context(), &w.state, machines)
		if !slices.Equal(w.prepared, []core.NodeName{"soon"}) {
			t.Errorf("prepared %q", w.prepared)
		}
	})
}
