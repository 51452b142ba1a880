package observe

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// TestOnlyReports: a node whose reports arrive is up, also if its heartbeats do not arrive.
func TestOnlyReports(t *testing.T) {
	o, _ := listening()
	beat(o, 10_000*ms, 0, "b1", 1, 0)
	o.Reported("b", 10_200*ms, core.Report{BootID: "b1"})
	if v := b(o, 12_000*ms); v.Live != core.LiveSuspect || v.OnlyReports {
		t.Errorf("silent since its last report: %+v", v)
	}
	o.Reported("b", 12_000*ms, core.Report{BootID: "b1"})
	if v := b(o, 12_500*ms); !v.OnlyReports {
		t.Errorf("it reports, and no heartbeat arrives: %+v", v)
	}
	if v := b(o, 14_600*ms); v.OnlyReports {
		t.Errorf("its last report is old: %+v", v)
	}
	beat(o, 15_000*ms, 0, "b1", 2, 0)
	o.Reported("b", 15_000*ms, core.Report{BootID: "b1"})
	if v := b(o, 15_100*ms); v.OnlyReports || v.Live != core.LiveOnline {
		t.Errorf("heard again: %+v", v)
	}
}

// TestTrustPredecessor: a new leader does not call a node down at once that the last leader heard.
func TestTrustPredecessor(t *testing.T) {
	for is, want := range map[core.NodeState]core.Liveness{core.NodeOnline: core.LiveSuspect, core.NodeSuspect: core.LiveDown} {
		o, _ := listening()
		beat(o, 1000*ms, 0, "b1", 1, 0)
		s := state()
		node := s.Nodes["b"]
		node.State = is
		s.Nodes["b"] = node
		o.BeginTerm(1, 60_000*ms, timing)
		o.TrustPredecessor(s, 60_000*ms)
		if v := b(o, 60_000*ms); v.Live != want {
			t.Errorf("%s for the last leader: %+v", is, v)
		}
		if v := b(o, 62_000*ms); v.Live != core.LiveDown {
			t.Errorf("%s for the last leader, and silent: %+v", is, v)
		}
	}
}

// TestNoReports: a daemon whose reports do not reach the leader counts as silent.
func TestNoReports(t *testing.T) {
	o, _ := listening()
	o.BeginTerm(1, 0, timing)
	for at := 200 * ms; at <= 20_000*ms; at += 200 * ms {
		beat(o, at, 0, "b1", uint64(at), 1)
		if at <= 5000*ms {
			o.Reported("b", at, core.Report{BootID: "b1"})
		}
	}
	if v := b(o, 20_000*ms); !v.Daemon || v.DaemonSilent != 15*time.Second {
		t.Errorf("no report for 15 s: %+v", v)
	}
	o.EndTerm(1)
	if v := b(o, 20_000*ms); v.DaemonSilent != 0 {
		t.Errorf("reports do not matter to a follower: %+v", v)
	}
}
