package collect

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// TestLeaseEndIsRemembered: the end of a lease is known after the next run has replaced its record.
func TestLeaseEndIsRemembered(t *testing.T) {
	run := t.TempDir()
	var e EndedLeases
	look := func(epoch core.Epoch, reason string) {
		t.Helper()
		if err := (release.Record{Service: "one", Epoch: epoch, Run: 1}).Save(run); err != nil {
			t.Fatal(err)
		}
		if reason != "" {
			if err := release.WriteTombstone(run, "one", epoch, 1, reason); err != nil {
				t.Fatal(err)
			}
		}
		e.Read(run, time.Now())
	}
	if look(4, "stopped by an operator"); len(e.All(time.Now())) != 0 {
		t.Errorf("an operator's stop counts: %+v", e.All(time.Now()))
	}
	look(5, release.LeaseEnded)
	look(6, "")
	if end := e.All(time.Now().Add(time.Minute))["one"]; end.Epoch != 5 || end.Ago < time.Minute || end.Ago > 2*time.Minute {
		t.Errorf("%+v", end)
	}
}

// TestLeaseEndInClusterTime: the age of a report counts.
func TestLeaseEndInClusterTime(t *testing.T) {
	const second = core.Time(time.Second)
	var m Members
	ended := map[core.ServiceName]api.LeaseEnding{"one": {Epoch: 5, Ago: 10 * time.Second}}
	m.Set("a", Reported{Own: api.Own{Ended: ended}}, boottime.Time(100*time.Second))
	ends := m.LeaseEnds(boottime.Time(102*time.Second), 1000*second)
	if len(ends) != 1 || ends[0] != (core.LeaseEnd{Service: "one", Node: "a", Epoch: 5, At: 988 * second}) {
		t.Errorf("%+v", ends)
	}
}

// TestReportsOfTheSilent: failing probes of a node that does not report any more are out of date.
func TestReportsOfTheSilent(t *testing.T) {
	var m Members
	ahead := time.Second
	for _, node := range []core.NodeName{"a", "b"} {
		m.Set(node, Reported{Probes: map[core.ServiceName][]core.FailedProbe{"one": {{Probe: "tcp:1"}}}, ClockAhead: ahead}, 0)
	}
	f := api.Facts{View: core.View{Nodes: map[core.NodeName]core.NodeView{"a": {Report: &core.Report{}}, "b": {}}}}
	m.add(&f)
	if len(f.Failing["a"]["one"]) != 1 || len(f.Failing["b"]) != 0 || f.Clocks["b"] != ahead {
		t.Errorf("%+v", f)
	}
}
