package sim

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// worldWithWatchdogs returns a cluster with watchdogs, and the node that runs its service.
func worldWithWatchdogs(t *testing.T, policy string) (*World, *node) {
	t.Helper()
	w := New(Shape{Seed: 1, Nodes: 3, Services: 1, Policy: policy, Manager: core.ManagerKeepone, Watchdog: true}, true)
	t.Cleanup(w.end)
	w.Run(20 * time.Second)
	g := w.raft.newest().Services["one"].Grant
	if g == nil || g.Phase != core.PhaseRunning {
		t.Fatal("the service is not running")
	}
	return w, w.names[g.Node]
}

// TestWatchdogResetsNode: if the guard hangs, or can't stop a container, the watchdog resets the
// node. The service then runs on another one.
func TestWatchdogResetsNode(t *testing.T) {
	for name, do := range map[string]func(w *World, n *node){
		"hangs":         func(_ *World, n *node) { n.hangGuard() },
		"can't contain": func(w *World, n *node) { commandOf("contains-nothing").begin(w, n, Act{}) },
		"paused":        func(_ *World, n *node) { n.pause() },
		"can't contain, isolated": func(w *World, n *node) {
			n.wrong.container.undying = true
			commandOf("isolate").begin(w, n, Act{Much: 1})
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, holder := worldWithWatchdogs(t, "default")
			for _, n := range w.nodes { // otherwise the leader powers the node off first
				n.bmc.dead = true
			}
			w.at(0, func() { do(w, holder) })
			w.Run(w.now + 60*time.Second)
			if holder.watchdogResets == 0 || len(w.checks.broken) > 0 || !w.allServed() {
				t.Errorf("%d resets, broken %v, served %t", holder.watchdogResets, w.checks.broken, w.allServed())
			}
		})
	}
}

// TestNoResetOfHealthyNode: a guard that is restarted, or that loses its links, does not cause a
// reset.
func TestNoResetOfHealthyNode(t *testing.T) {
	w, holder := worldWithWatchdogs(t, "default")
	w.rest(time.Hour)
	w.at(0, holder.killGuard)
	w.Run(w.now + 30*time.Second)
	for _, n := range w.nodes {
		n.bmc.dead = true
	}
	w.at(0, func() { commandOf("isolate").begin(w, holder, Act{Much: 1}) })
	w.Run(w.now + 60*time.Second)
	for _, n := range w.nodes {
		if n.watchdogResets > 0 {
			t.Errorf("%s was reset", n.name)
		}
	}
	if len(w.checks.broken) > 0 {
		t.Error(w.checks.broken)
	}
}

// TestWatchdogProof: if the policy does not accept the proof storage and the BMC is dead, the
// service is started elsewhere when the watchdog must have reset the node.
func TestWatchdogProof(t *testing.T) {
	for name, do := range map[string]func(w *World, n *node){
		"power cut": func(_ *World, n *node) { n.cut() },
		"isolated":  func(w *World, n *node) { commandOf("isolate").begin(w, n, Act{Much: 1}) },
		"paused":    func(_ *World, n *node) { n.pause() },
	} {
		t.Run(name, func(t *testing.T) {
			w, holder := worldWithWatchdogs(t, "strict")
			holder.bmc.dead = true
			w.at(0, func() { do(w, holder) })
			w.Run(w.now + 30*time.Second)
			from := w.raft.newest().Services["one"].LastGrant
			back := from.Proof == core.ProofRebooted && holder.watchdogResets > 0 // the node booted before that
			if len(w.checks.broken) > 0 || !w.allServed() || from.Proof != core.ProofWatchdog && !back {
				t.Errorf("broken %v, served %t, %+v", w.checks.broken, w.allServed(), from)
			}
		})
	}
}

// TestFalseWatchdogProofIsDetected: a watchdog that does not reset the node makes the proof false.
func TestFalseWatchdogProofIsDetected(t *testing.T) {
	w, holder := worldWithWatchdogs(t, "strict")
	holder.bmc.dead = true
	w.at(0, func() { holder.keptAliveAt, holder.wrong.container.undying = time.Hour, true; holder.hangGuard() })
	w.Run(w.now + 60*time.Second)
	wantBroken(t, w, "proven gone by its watchdog")
}

func TestMissingResetIsDetected(t *testing.T) {
	w, holder := worldWithWatchdogs(t, "default")
	for _, n := range w.nodes {
		n.bmc.dead = true
	}
	w.at(0, func() { holder.keptAliveAt, holder.wrong.container.undying = time.Hour, true; holder.hangGuard() })
	w.Run(w.now + 60*time.Second)
	wantBroken(t, w, "the watchdog has not reset the node")
}
