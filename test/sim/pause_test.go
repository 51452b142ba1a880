package sim

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestServiceLeavesAHolderThatGetsNoAcks(t *testing.T) {
	w, holder := pausingWorld(t)
	holder.guard.dropsAcks = true
	w.Run(w.now + 5*time.Second)
	if !holder.here[0].frozen {
		t.Error("the service is not paused")
	}
	w.Run(w.now + 7*time.Second)
	if holder.here[0].running || !w.allServed() || len(w.checks.broken) > 0 {
		t.Errorf("%s; broken: %v", w.standing(0), w.checks.broken)
	}
}

func TestNoticesConsentBesideALeader(t *testing.T) {
	w, holder := pausingWorld(t)
	for _, n := range w.nodes {
		n.daemon.withholdsConsent = false
	}
	holder.guard.dropsAcks = true
	w.Run(w.now + 5*time.Second)
	w.checks.leasesOver(core.State{Fences: []core.Fence{{
		Node: holder.name, BootID: holder.life, State: core.FenceRequested, Targets: []core.Target{{Service: "one", Epoch: 1, LeaseOver: true}},
	}}})
	wantBroken(t, w, "is counted as over")
}

func TestNoticesAContinuationAfterARelease(t *testing.T) {
	w, holder := pausingWorld(t)
	holder.guard.dropsAcks = true
	w.Run(w.now + 4*time.Second)
	holder.here[0].mustNotContinue, holder.guard.dropsAcks = true, false
	w.Run(w.now + time.Second)
	wantBroken(t, w, "after a fence or a release")
}

// pausingWorld is calmWorld for a cluster of the current level.
func pausingWorld(t *testing.T) (*World, *node) {
	t.Helper()
	w := New(Shape{Seed: 2, Nodes: 3, Services: 1, Policy: "default", Manager: core.ManagerKeepone}, false)
	t.Cleanup(func() { w.end() })
	w.Run(20 * time.Second)
	if !w.allServed() {
		t.Fatal("nothing runs")
	}
	return w, w.names[w.raft.newest().Services["one"].Grant.Node]
}
