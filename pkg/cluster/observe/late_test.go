package observe

import (
	"maps"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

// meet has node a report that it knows whose BMC it reaches for b.
func meet(o *Observer, at boottime.Time, is core.Identity) {
	o.Reported("a", at, core.Report{BootID: "a1", BMCIdentities: map[core.NodeName]core.Identity{"b": is}})
}

// TestLate: a node's BMC is read from shortly before its second missed heartbeat, until it is suspect. It is read that
// early only if it is known to be the node's own (I3).
func TestLate(t *testing.T) {
	for _, tt := range []struct {
		name  string
		heard boottime.Time // 0: never
		met   core.Identity
		at    boottime.Time
		want  bool
	}{
		{"one heartbeat missed", 1000 * ms, core.Identity{Verified: true}, 1349 * ms, false},
		{"the second one is almost due", 1000 * ms, core.Identity{Verified: true}, 1350 * ms, true},
		{"not yet suspect", 1000 * ms, core.Identity{Verified: true}, 1999 * ms, true},
		{"suspect", 1000 * ms, core.Identity{Verified: true}, 2000 * ms, false},
		{"never heard", 0, core.Identity{Verified: true}, 1450 * ms, false},
		{"perhaps another machine's BMC", 1000 * ms, core.Identity{GUID: "1"}, 1450 * ms, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			o, _ := listening()
			meet(o, 900*ms, tt.met)
			if tt.heard != 0 {
				beat(o, tt.heard, 0, "b1", 1, 0)
			}
			want := map[core.NodeName]core.BootID{}
			if tt.want {
				want["b"] = "b1"
			}
			if got := o.Late(state(), tt.at); !maps.Equal(got, want) {
				t.Errorf("late: %v, want %v", got, want)
			}
		})
	}
	o, _ := listening()
	beat(o, 1000*ms, 0, "b1", 1, 0)
	if got := o.Late(state(), 1500*ms); len(got) != 0 {
		t.Errorf("no BMC was met, and %v is late", got)
	}
}

// I3: a BMC that wrongly reports off does not end a grant after a single lost heartbeat.
func TestOffCountsOnlyAfterTwoMissedHeartbeats(t *testing.T) {
	o, _ := listening()
	beat(o, 1000*ms, 0, "b1", 1, 0)
	o.ReadOff("b", 1350*ms, core.Proof{Kind: core.ProofBMCOff, BootID: "b1"})
	if v := b(o, 1449*ms); v.Live != core.LiveOnline || v.OffProof != nil {
		t.Errorf("one heartbeat was missed: %+v", v)
	}
	if v := b(o, 1450*ms); v.Live != core.LiveSuspect || v.OffProof == nil {
		t.Errorf("two were missed: %+v", v)
	}
}

// TestOffWhileLate: a late node is online. It is suspect at once if its BMC has reported off since
// its last heartbeat, and online again after the next one.
func TestOffWhileLate(t *testing.T) {
	o, _ := listening()
	beat(o, 1000*ms, 0, "b1", 1, 0)
	if v := b(o, 1600*ms); v.Live != core.LiveOnline || v.OffProof != nil {
		t.Errorf("late: %+v", v)
	}
	o.ReadOff("b", 1450*ms, core.Proof{Kind: core.ProofBMCOff, BootID: "b1"})
	if v := b(o, 1600*ms); v.Live != core.LiveSuspect || v.OffProof == nil {
		t.Errorf("late and off: %+v", v)
	}
	beat(o, 1610*ms, 1, "b1", 2, 0)
	if v := b(o, 1620*ms); v.Live != core.LiveOnline || v.OffProof != nil {
		t.Errorf("heard again: %+v", v)
	}
	o.ReadOff("b", 1450*ms, core.Proof{Kind: core.ProofBMCOff, BootID: "b1"}) // began before the heartbeat
	if v := b(o, 2100*ms); v.Live != core.LiveOnline || v.OffProof != nil {
		t.Errorf("a reading from before the last heartbeat counts: %+v", v)
	}
}

// TestOverdueWakes: the heartbeats of other nodes show once that one is missing, and the leader
// then looks when the node becomes late.
func TestOverdueWakes(t *testing.T) {
	o, news := listening()
	beat(o, 1000*ms, 0, "b1", 1, 0)
	before := *news
	for at := 1050 * ms; at <= 3000*ms; at += 200 * ms {
		o.Heard(guard.Arrival{At: at, Heartbeat: guard.Heartbeat{Node: "a", BootID: "a1", Seq: uint64(at)}}, timing)
		if want := before + 1 + min(1, int((at-1000*ms)/(251*ms))); *news != want { // the first one of a is news
			t.Fatalf("at %d ms: %d calls, want %d", at/ms, *news, want)
		}
	}
	if got := untilLateOrSuspect(timing, 260*time.Millisecond); got != 90*time.Millisecond {
		t.Errorf("looks after %s, want when its BMC is read", got)
	}
	if got := untilLateOrSuspect(timing, 360*time.Millisecond); got != 90*time.Millisecond {
		t.Errorf("looks after %s, want when it is late", got)
	}
	if got := untilLateOrSuspect(timing, 500*time.Millisecond); got != 500*time.Millisecond {
		t.Errorf("looks after %s, want when it is suspect", got)
	}
}
