package sim

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf"
)

// managedWorld returns a cluster of three nodes under Pacemaker that runs its service.
func managedWorld(t *testing.T, one bool) (*World, *node) {
	t.Helper()
	w := New(Shape{Seed: 1, Nodes: 3, Services: 1, Policy: "default", Manager: core.ManagerPacemaker, One: one}, true)
	t.Cleanup(func() {
		w.end()
		if t.Failed() {
			t.Log("\n" + strings.Join(w.trace.lines, "\n"))
		}
	})
	if !w.settle(2 * time.Minute) {
		t.Fatalf("it never came up: %s", w.unsettled())
	}
	return w, w.names[w.raft.newest().Services["one"].Grant.Node]
}

// TestManagedPowerCut: Pacemaker orders one failover, in both styles.
func TestManagedPowerCut(t *testing.T) {
	for _, one := range []bool{false, true} {
		w, holder := managedWorld(t, one)
		w.at(0, holder.cut)
		w.Run(w.now + 30*time.Second)
		if w.checks.failovers != 1 || len(w.checks.broken) > 0 || !w.allServed() {
			t.Errorf("one %t: %d failovers, broken %v, served %t", one, w.checks.failovers, w.checks.broken, w.allServed())
		}
	}
}

// TestPacemakerKilled: after a crash Pacemaker does not know the node's attributes, and must not
// stop the service for that.
func TestPacemakerKilled(t *testing.T) {
	w, holder := managedWorld(t, false)
	before := w.raft.newest().Services["one"]
	w.at(0, func() { holder.endPacemaker(); holder.startPacemaker() })
	w.Run(w.now + time.Minute)
	settled := w.settle(w.bound())
	if now := w.raft.newest().Services["one"]; now.Epoch != before.Epoch || now.Grant == nil || now.Grant.Run != before.Grant.Run || !settled {
		t.Errorf("epoch %d, then %d; %s", before.Epoch, now.Epoch, w.unsettled())
	}
}

// TestOneDC: after a pause that corosync did not notice, two DCs elect one of them.
func TestOneDC(t *testing.T) {
	w, _ := managedWorld(t, false)
	dc := w.where("dc")
	w.at(0, func() {
		dc.pause()
		for _, m := range w.nodes {
			if m != dc {
				m.pcmk.dc = nil
				m.pcmk.elect()
			}
		}
	})
	w.at(500*time.Millisecond, dc.resume)
	w.Run(w.now + 10*time.Second)
	if why := w.pacemakers(); why != "" {
		t.Error(why)
	}
}

// maintenanceMode sets maintenance-mode.
func maintenanceMode(w *World, n *node) {
	n.configure(func(c *conf) { c.maintenance = true })
	w.Run(w.now + time.Second)
}

// acts runs agents on a node one after the other, for a limited time, and returns their exit codes.
func acts(w *World, n *node, most time.Duration, list ...action) []ocf.Code {
	var codes []ocf.Code
	n.agents.run(func(p *process) {
		for _, a := range list {
			codes = append(codes, n.act(p, a, 0, 0))
		}
	})
	w.Run(w.now + most)
	return codes
}

// TestStartRightAfterStop: State still shows a running container that was just stopped. A start
// must not count as done (I7).
func TestStartRightAfterStop(t *testing.T) {
	w, holder := managedWorld(t, false)
	maintenanceMode(w, holder)
	cutOurs(w, func(a, b *node) bool { return a == holder || b == holder })
	box := containerOf("one")
	codes := acts(w, holder, stopLimit+4*time.Second, action{holder, "one", box, ocf.Stop}, action{holder, "one", box, ocf.Start})
	if len(codes) != 1 || codes[0] != ocf.Success || len(w.checks.broken) > 0 {
		t.Errorf("%v, broken %v", codes, w.checks.broken)
	}
}

// TestClaimEndsWithItsAgent: a service is not granted for an agent that was killed (I4).
func TestClaimEndsWithItsAgent(t *testing.T) {
	w, holder := managedWorld(t, false)
	maintenanceMode(w, holder)
	codes := acts(w, holder, 10*time.Second, action{holder, "one", containerOf("one"), ocf.Stop},
		action{holder, "one", mountOf("one"), ocf.Stop}, action{holder, "one", volumeOf("one"), ocf.Demote})
	if len(codes) != 3 || w.raft.newest().Services["one"].Grant != nil {
		t.Fatalf("not demoted: %v", codes)
	}
	w.ceph.away = true // no node can get the service now
	w.Run(w.now + 15*time.Second)
	acts(w, holder, 5*time.Second, action{holder, "one", volumeOf("one"), ocf.Promote})
	for _, p := range holder.acting {
		p.kill()
	}
	w.ceph.away = false
	w.Run(w.now + 20*time.Second)
	if g := w.raft.newest().Services["one"].Grant; g != nil {
		t.Errorf("granted at epoch %d although no agent waits", g.Epoch)
	}
}

// TestNoticesFalseAgents: the checks find a false success of a stop, a start and a fence.
func TestNoticesFalseAgents(t *testing.T) {
	w, holder := managedWorld(t, false)
	w.checks.fenced(holder, holder.life, pacemaker.Fenced{Proof: core.ProofBMCOff, Scope: core.ScopeNode})
	wantBroken(t, w, "and "+string(holder.life)+" is on")
	w.checks.fenced(holder, "", pacemaker.Fenced{Proof: core.ProofStorage, Scope: core.ScopeClient})
	wantBroken(t, w, "of client scope")
	w.raft.newest().Spec.ClientScope = true
	w.checks.fenced(holder, holder.life, pacemaker.Fenced{Proof: core.ProofStorage, Scope: core.ScopeClient})
	wantBroken(t, w, "and one can write")
	h := holder.here[0]
	w.checks.acted(holder, action{holder, "one", containerOf("one"), ocf.Stop}, ocf.Success)
	wantBroken(t, w, "and the container runs")
	h.tombstone = tombstone{h.record.Epoch, h.record.Run}
	w.checks.acted(holder, action{holder, "one", containerOf("one"), ocf.Start}, ocf.Success)
	wantBroken(t, w, "is stopped")
}

// TestRequestsWithPacemaker: operators' requests reach Pacemaker, and leave nothing behind in its
// configuration.
func TestRequestsWithPacemaker(t *testing.T) {
	for _, one := range []bool{false, true} {
		w, holder := managedWorld(t, one)
		grant := func() *core.Grant { return w.raft.newest().Services["one"].Grant }
		run := func(c core.AddRequest) {
			w.at(0, func() { w.ask(c) })
			w.Run(w.now + 40*time.Second)
		}
		run(core.AddRequest{RequestKind: core.RequestSwitchover, Service: "one"})
		if g := grant(); g == nil || g.Node == holder.name || g.Phase != core.PhaseRunning || holder.cib.special() {
			t.Errorf("one %t: after the switchover: %+v, %+v", one, g, holder.cib)
		}
		before := *grant()
		run(core.AddRequest{RequestKind: core.RequestRestart, Service: "one"})
		if g := grant(); g == nil || g.Epoch == before.Epoch && g.Run == before.Run || g.Phase != core.PhaseRunning || holder.cib.special() {
			t.Errorf("one %t: after the restart: %+v, before: %+v, %+v", one, g, before, holder.cib)
		}
		run(core.AddRequest{RequestKind: core.RequestMaintenance, For: 30 * time.Minute})
		if !holder.cib.maintenance {
			t.Errorf("one %t: Pacemaker is not in maintenance-mode", one)
		}
		run(core.AddRequest{RequestKind: core.RequestMaintenanceOff})
		if holder.cib.special() || w.raft.newest().Maintenance.ManagerSuspended {
			t.Errorf("one %t: after maintenance: %+v", one, holder.cib)
		}
	}
}

// keeponed crashes while Pacemaker waits for a container that never responds.
func TestStartLimitSurvivesTheDaemon(t *testing.T) {
	for _, style := range []string{"", "one-resource\n"} {
		spoil := func(w *World) {
			w.at(59*time.Second, func() { w.ceph.images[0].spoilt = true })
		}
		p := play(t, "manager pacemaker\n"+style+"at 60s ask-restart one\nat 65s crash holder\nrun 100s", spoil)
		if failed := p.wantEvent("failed", "does not respond within its start limit"); failed.At > 100*time.Second {
			t.Errorf("the start has failed only at %s", failed.At)
		}
	}
}
