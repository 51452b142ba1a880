package observe

import (
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

const ms = boottime.Time(time.Millisecond)

var timing = core.Timing{
	Heartbeat: 200 * time.Millisecond, Suspect: time.Second, Down: 3 * time.Second, Lease: 3 * time.Second, LeaseMargin: 500 * time.Millisecond,
}

func state() core.State {
	return core.State{
		Spec:     core.Spec{Timing: timing},
		Nodes:    map[core.NodeName]core.Node{"a": {Name: "a", BootID: "a1"}, "b": {Name: "b", BootID: "b1"}},
		Services: map[core.ServiceName]core.Service{"one": {Name: "one", Epoch: 4, Grant: &core.Grant{Node: "b", BootID: "b1", Epoch: 4}}},
	}
}

// contained is state after the service was contained: its lease is not renewed.
func contained() core.State {
	s := state()
	s.Services["one"].Grant.Phase = core.PhaseContained
	return s
}

func listening() (*Observer, *int) {
	news := new(int)
	return New("a", 0, func() { *news++ }), news
}

func beat(o *Observer, at boottime.Time, link int, boot core.BootID, seq uint64, flags guard.Flags) {
	o.Heard(guard.Arrival{Link: link, At: at, Heartbeat: guard.Heartbeat{Node: "b", BootID: boot, Seq: seq, Flags: flags}}, timing)
}

func b(o *Observer, at boottime.Time) core.NodeView { return o.View(state(), at, nil).Nodes["b"] }

func TestLiveness(t *testing.T) {
	for _, tt := range []struct {
		name   string
		heard  boottime.Time // 0: never
		at     boottime.Time
		want   core.Liveness
		silent time.Duration
	}{
		{"just begun to listen", 0, 0, core.LiveUnknown, 0},
		{"never heard, could be up", 0, 2999 * ms, core.LiveUnknown, 2999 * time.Millisecond},
		{"never heard for the down bound", 0, 3000 * ms, core.LiveDown, 3 * time.Second},
		{"heard", 10_000 * ms, 10_999 * ms, core.LiveOnline, 999 * time.Millisecond},
		{"silent for the suspect bound", 10_000 * ms, 11_000 * ms, core.LiveSuspect, time.Second},
		{"almost down", 10_000 * ms, 12_999 * ms, core.LiveSuspect, 2999 * time.Millisecond},
		{"silent for the down bound", 10_000 * ms, 13_000 * ms, core.LiveDown, 3 * time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			o, _ := listening()
			if tt.heard != 0 {
				beat(o, tt.heard, 0, "b1", 1, 0)
			}
			if v := b(o, tt.at); v.Live != tt.want || v.Silent != tt.silent {
				t.Errorf("%q silent for %s, want %q %s", v.Live, v.Silent, tt.want, tt.silent)
			}
		})
	}
}

func TestAnyLinkCounts(t *testing.T) {
	o, _ := listening()
	beat(o, 1000*ms, 0, "b1", 1, 0)
	beat(o, 1900*ms, 1, "b1", 2, 0)
	if v := b(o, 2500*ms); v.Live != core.LiveOnline {
		t.Errorf("%q with one link alive", v.Live)
	}
	if got := o.Links("b", 2500*ms); got[0] != 1500*time.Millisecond || got[1] != 600*time.Millisecond {
		t.Errorf("links %v", got)
	}
	// The slower link brings an older heartbeat: it counts as heard, and what it says is old.
	beat(o, 2600*ms, 1, "b1", 4, guard.DaemonHealthy)
	beat(o, 2700*ms, 0, "b1", 3, 0)
	if v := b(o, 2700*ms); !v.Daemon || v.Silent != 0 {
		t.Errorf("view %+v", v)
	}
}

func TestNews(t *testing.T) {
	o, news := listening()
	for i, tt := range []struct {
		at    boottime.Time
		inst  core.BootID
		flags guard.Flags
		want  int
	}{
		{2000 * ms, "b1", 0, 1},
		{2200 * ms, "b1", 0, 1},                   // nothing new
		{2400 * ms, "b1", guard.DaemonHealthy, 2}, // its daemon started
		{3500 * ms, "b1", guard.DaemonHealthy, 3}, // after a silence
		{3600 * ms, "b2", guard.DaemonHealthy, 4}, // another boot
	} {
		beat(o, tt.at, 0, tt.inst, uint64(i+1), tt.flags)
		if *news != tt.want {
			t.Errorf("heartbeat %d: %d calls, want %d", i, *news, tt.want)
		}
	}
}

// TestWatchdog: the newest heartbeat of the present boot counts, also if an older one arrives
// later. Another boot starts without a watchdog.
func TestWatchdog(t *testing.T) {
	o, news := listening()
	say := func(at boottime.Time, boot core.BootID, seq uint64, timeout time.Duration) time.Duration {
		o.Heard(guard.Arrival{At: at, Heartbeat: guard.Heartbeat{Node: "b", BootID: boot, Seq: seq, Watchdog: timeout}}, timing)
		return b(o, at).Watchdog
	}
	for i, tt := range []struct {
		inst core.BootID
		seq  uint64
		says time.Duration
		want time.Duration
		news int
	}{
		{"b1", 1, 30 * time.Second, 30 * time.Second, 1},
		{"b1", 2, 30 * time.Second, 30 * time.Second, 1},
		{"b1", 4, 0, 0, 2}, // it has failed
		{"b1", 3, 30 * time.Second, 0, 3},
		{"b1", 5, 20 * time.Second, 20 * time.Second, 4},
		{"b2", 1, 0, 0, 5},
		{"b1", 6, 30 * time.Second, 0, 5},
	} {
		if got := say(boottime.Time(1000+i*200)*ms, tt.inst, tt.seq, tt.says); got != tt.want || *news != tt.news {
			t.Errorf("heartbeat %d: %s, %d calls, want %s, %d", i, got, *news, tt.want, tt.news)
		}
	}
}

// TestEarlierBootIsIgnored: a late or replayed heartbeat of an earlier boot changes nothing.
func TestEarlierBootIsIgnored(t *testing.T) {
	o, _ := listening()
	beat(o, 1000*ms, 0, "b1", 900, 0)
	beat(o, 9000*ms, 0, "b2", 1, 0)
	o.ReadOff("b", 9500*ms, core.Proof{Kind: core.ProofBMCOff, BootID: "b2"})
	beat(o, 9600*ms, 1, "b1", 901, guard.DaemonHealthy)
	if v := b(o, 12_000*ms); v.BootID != "b2" || v.Daemon || v.Live != core.LiveDown || v.OffProof == nil {
		t.Errorf("a heartbeat of an earlier boot led to %+v", v)
	}
	beat(o, 12_100*ms, 0, "b3", 1, 0)
	for _, old := range []core.BootID{"b1", "b2"} {
		beat(o, 12_200*ms, 0, old, 5000, 0)
	}
	if v := b(o, 12_200*ms); v.BootID != "b3" {
		t.Errorf("boot %s", v.BootID)
	}
}

// TestSilenceOfAll: after a time in which no node was heard, this node can't tell whether one is
// down. If only one node was silent, it can.
func TestSilenceOfAll(t *testing.T) {
	hear := func(o *Observer, node core.NodeName, at boottime.Time) {
		o.Heard(guard.Arrival{At: at, Heartbeat: guard.Heartbeat{Node: node, BootID: core.BootID(node + "1")}}, timing)
	}
	o, _ := listening()
	for at := 200 * ms; at <= 10_000*ms; at += 200 * ms {
		hear(o, "b", at)
		hear(o, "c", at)
	}
	if up := o.Up(0, 10_000*ms); up != 10*time.Second {
		t.Errorf("up for %s since its boot", up)
	}
	for at := 10_200 * ms; at <= 40_000*ms; at += 200 * ms {
		hear(o, "a", at) // itself
	}
	hear(o, "c", 40_000*ms)
	if v := b(o, 42_900*ms); v.Live != core.LiveUnknown || !v.NeverHeard || v.Silent != 2900*time.Millisecond {
		t.Errorf("heard a little later than the others: %+v", v)
	}
	if up := o.Up(0, 41_000*ms); up != time.Second {
		t.Errorf("connected for %s", up)
	}
	hear(o, "b", 42_900*ms)
	for at := 42_900 * ms; at <= 50_000*ms; at += 200 * ms {
		hear(o, "c", at)
	}
	if v := b(o, 45_900*ms); v.Live != core.LiveDown || v.NeverHeard {
		t.Errorf("silent alone: %+v", v)
	}
	hear(o, "c", 60_000*ms)
	if v := b(o, 60_000*ms); v.Live != core.LiveDown || v.NeverHeard || v.Silent != 17_100*time.Millisecond {
		t.Errorf("down before the silence of all: %+v", v)
	}
	hear(o, "b", 60_100*ms)
	if v := b(o, 60_100*ms); v.Live != core.LiveOnline {
		t.Errorf("heard again: %+v", v)
	}
}

func TestReadOff(t *testing.T) {
	off := func(boot core.BootID) core.Proof { return core.Proof{Kind: core.ProofBMCOff, BootID: boot} }
	for _, tt := range []struct {
		name string
		do   func(*Observer)
		at   boottime.Time
		want bool
	}{
		{"silent since", func(o *Observer) { beat(o, 1000*ms, 0, "b1", 1, 0); o.ReadOff("b", 2100*ms, off("b1")) }, 2500 * ms, true},
		{"heard while it was read", func(o *Observer) { beat(o, 2200*ms, 0, "b1", 1, 0); o.ReadOff("b", 2100*ms, off("b1")) }, 3500 * ms, false},
		{"heard as it began", func(o *Observer) { beat(o, 2100*ms, 0, "b1", 1, 0); o.ReadOff("b", 2100*ms, off("b1")) }, 3500 * ms, false},
		{"voided by a heartbeat", func(o *Observer) {
			beat(o, 1000*ms, 0, "b1", 1, 0)
			o.ReadOff("b", 2100*ms, off("b1"))
			beat(o, 2500*ms, 0, "b1", 2, 0)
		}, 9000 * ms, false},
		{"of an earlier boot", func(o *Observer) { beat(o, 1000*ms, 0, "b1", 1, 0); o.ReadOff("b", 2100*ms, off("b0")) }, 2500 * ms, true},
		{"never heard", func(o *Observer) { o.ReadOff("b", 2100*ms, off("b1")) }, 3500 * ms, true},
		{"read during a short silence", func(o *Observer) { beat(o, 1000*ms, 0, "b1", 1, 0); o.ReadOff("b", 1100*ms, off("b1")) }, 1200 * ms, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			o, _ := listening()
			tt.do(o)
			if v := b(o, tt.at); (v.OffProof != nil) != tt.want {
				t.Errorf("off: %v at %q", v.OffProof, v.Live)
			}
		})
	}
}

func TestReportGoesStale(t *testing.T) {
	o, news := listening()
	o.Reported("b", 1000*ms, core.Report{BootID: "b1", Ready: map[core.ServiceName]core.Ready{"one": {OK: true}}})
	if *news != 1 {
		t.Error("a report changed nothing")
	}
	o.Reported("b", 1000*ms, core.Report{BootID: "b1", Ready: map[core.ServiceName]core.Ready{"one": {OK: true}}, Uptime: time.Second, ManagerUptime: time.Second})
	if *news != 1 {
		t.Error("the same report changed something")
	}
	linked := func(u core.Uplink) core.Report {
		return core.Report{BootID: "b1", Ready: map[core.ServiceName]core.Ready{"one": {OK: true}}, Uplinks: map[core.ServiceName]core.Uplink{"one": u}}
	}
	for i, u := range []core.Uplink{{For: 1}, {For: 2}, {For: 1, Problem: "eno1 has no carrier"}, {For: 2, Problem: "eno1 has no carrier"}} {
		if o.Reported("b", 1000*ms, linked(u)); *news != 2+i/2 {
			t.Errorf("connection %d: %d calls", i, *news)
		}
	}
	v := b(o, 1000*ms+boottime.Time(reportValid)-1)
	if v.Report == nil || !v.Report.Ready["one"].OK {
		t.Fatalf("report %+v", v.Report)
	}
	delete(v.Report.Ready, "one") // the caller owns its View
	if v := b(o, 1000*ms); !v.Report.Ready["one"].OK {
		t.Error("the View shares a map with the observer")
	}
	if v := b(o, 1000*ms+boottime.Time(reportValid)); v.Report != nil {
		t.Error("an old report counts")
	}
}

func TestSuspects(t *testing.T) {
	o, _ := listening()
	if got := o.Suspects(state(), 2900*ms); len(got) != 0 {
		t.Errorf("suspects %v of nodes that could not be heard yet", got)
	}
	if got := o.Suspects(state(), 3000*ms); !maps.Equal(got, map[core.NodeName]core.BootID{"b": "b1"}) { // committed
		t.Errorf("suspects %v", got)
	}
	// The node loses its power before the new boot is committed. A proof of that boot could never be committed.
	beat(o, 3000*ms, 0, "b2", 1, 0)
	if got := o.Suspects(state(), 4000*ms); !maps.Equal(got, map[core.NodeName]core.BootID{"b": "b1"}) {
		t.Errorf("suspects %v", got)
	}
}

func TestOnlyALeaderAcks(t *testing.T) {
	o, _ := listening()
	ack := guard.Ack{Term: 1, Grants: []guard.GrantID{{Service: "one", Epoch: 4}}}
	if o.NoteAck("b", ack, 1000*ms) {
		t.Error("acknowledged without leading")
	}
	if v := o.View(contained(), 1_000_000*ms, nil); len(v.LeaseOver) != 0 || v.Settled {
		t.Errorf("a follower has leases that are over: %+v", v)
	}
	o.BeginTerm(1, 2000*ms, timing)
	if !o.NoteAck("b", ack, 2100*ms) {
		t.Error("a leader can't acknowledge")
	}
	again := ack
	again.Term = 3
	if o.NoteAck("b", again, 2100*ms) {
		t.Error("acknowledged before the barrier of a later term")
	}
	o.BeginTerm(3, 2200*ms, timing)
	o.EndTerm(1) // late
	if !o.NoteAck("b", again, 2200*ms) {
		t.Error("the late end of an earlier term ended this one")
	}
	o.ChangeTiming(1, 2200*ms, timing)
	o.EndTerm(3)
	o.ChangeTiming(3, 2200*ms, timing)
	ack = again
	if o.NoteAck("b", ack, 2200*ms) {
		t.Error("acknowledged after the term")
	}
}

// TestMaintenanceSent: after the end of maintenance mode a holder counts as without a lease until
// no acknowledgement with maintenance mode can reach its guard (I5).
func TestMaintenanceSent(t *testing.T) {
	o, _ := listening()
	o.BeginTerm(1, 1000*ms, timing)
	over := boottime.Time(timing.Lease+timing.Lease/core.ClockRate+timing.LeaseMargin) + 1000*ms
	for i, c := range []struct {
		at   boottime.Time
		sent bool
	}{{1100 * ms, true}, {over - ms, true}, {over, false}} { // an earlier leader may have sent one
		beat(o, c.at, 0, "b1", uint64(i+1), 0)
		if got := b(o, c.at).MaintenanceSent; got != c.sent {
			t.Errorf("at %d: sent %t", c.at, got)
		}
	}
	o.NoteAck("b", guard.Ack{Term: 1, Maintenance: time.Hour}, over+ms)
	for i, c := range []struct {
		at   boottime.Time
		sent bool
	}{{over + 2*ms, true}, {2*over - 1000*ms + ms, false}} {
		beat(o, c.at, 0, "b1", uint64(i+10), 0)
		if got := b(o, c.at).MaintenanceSent; got != c.sent {
			t.Errorf("at %d: sent %t", c.at, got)
		}
	}
}

// TestAckWaitsForTheWatchdog: a heartbeat whose watchdog differs from the committed one renews no
// lease until that is committed (I5).
func TestAckWaitsForTheWatchdog(t *testing.T) {
	s := state()
	s.Nodes["b"] = core.Node{Name: "b", BootID: "b1", Watchdog: 10 * time.Second}
	for said, want := range map[time.Duration]bool{0: false, 10 * time.Second: true, 30 * time.Second: false} {
		if _, ok := Ack(s, guard.Heartbeat{Node: "b", BootID: "b1", Watchdog: said}, 1, 0); ok != want {
			t.Errorf("%s: acknowledged %t", said, ok)
		}
	}
}

// TestSigns: signs of an earlier silence do not count, and a node that is heard has none.
func TestSigns(t *testing.T) {
	o, _ := listening()
	beat(o, 1000*ms, 0, "b1", 1, 0)
	o.AddSigns("b", 900*ms, func(s *core.SignsOfLife) { s.Power = "off" })
	if got := b(o, 2500*ms).SignsOfLife.Power; got != "" {
		t.Errorf("read before its last heartbeat: %s", got)
	}
	o.AddSigns("b", 2100*ms, func(s *core.SignsOfLife) { s.Power = "on" })
	if got := b(o, 2500*ms).SignsOfLife.Power; got != "on" {
		t.Errorf("got %q, want on", got)
	}
	beat(o, 2600*ms, 0, "b1", 2, 0)
	if got := b(o, 4000*ms).SignsOfLife.Power; got != "" {
		t.Errorf("an earlier silence: %s", got)
	}
	for at, want := range map[boottime.Time]int{2700 * ms: 1, 3200 * ms: 0} {
		if got := o.Hears(state(), at); len(got) != want {
			t.Errorf("at %d it hears %v", at, got)
		}
	}
}

func TestSettled(t *testing.T) {
	o, _ := listening()
	o.BeginTerm(1, 10_000*ms, timing)
	for at, want := range map[boottime.Time]bool{10_000 * ms: false, 11_999 * ms: false, 12_000 * ms: true} {
		if v := o.View(state(), at, []core.NodeName{"a"}); v.Settled != want || !slices.Equal(v.Voters, []core.NodeName{"a"}) {
			t.Errorf("at %d: settled %t", at, v.Settled)
		}
	}
}

// TestLeaseOverOutlastsTheHolder: a lease that is over in the View is over for its holder too (I3,
// I5). That holds with lost messages, after a change of leaders, and if the holder's clock runs at
// another rate.
func TestLeaseOverOutlastsTheHolder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		o, _ := listening()
		right := guard.GrantID{Service: "one", Epoch: 4}
		holder := guard.NewLeases(timing.Lease)
		rate := rapid.Int64Range(-500, 500).Draw(t, "ppm")
		own := func(at boottime.Time) boottime.Time { return at + at*boottime.Time(rate)/1_000_000 }
		now, term := 1000*ms, uint64(1)
		o.BeginTerm(term, now, timing)
		for seq := range uint64(rapid.IntRange(1, 40).Draw(t, "beats")) {
			sent := now
			holder.NoteHeartbeat(seq+1, own(sent))
			now += boottime.Time(rapid.Int64Range(0, 900).Draw(t, "way")) * ms
			arrived := now
			ack := guard.Ack{Seq: seq + 1, Sent: own(sent), Term: term, Lease: timing.Lease, Grants: []guard.GrantID{right}}
			switch rapid.SampledFrom([]string{"ack", "ack", "ack lost", "lost", "new leader"}).Draw(t, "what") {
			case "ack":
				o.NoteAck("b", ack, arrived)
				now += boottime.Time(rapid.Int64Range(0, 900).Draw(t, "back")) * ms
				_, _ = holder.Acknowledge(ack, own(now))
			case "ack lost":
				o.NoteAck("b", ack, arrived)
			case "new leader":
				o.EndTerm(term)
				term++
				o.BeginTerm(term, now, timing)
			case "lost":
			}
			now += boottime.Time(rapid.Int64Range(0, 5000).Draw(t, "pause")) * ms
			over := o.View(contained(), now, nil).LeaseOver["one"] == 4
			if _, live := holder.Lease(right, own(now)); over && live {
				t.Fatalf("over at %d ms while the holder has it", now/ms)
			}
		}
		now += 5000 * ms
		if o.View(contained(), now, nil).LeaseOver["one"] != 4 {
			t.Fatal("a silent holder's lease is never over")
		}
		if v := o.View(state(), now, nil); len(v.LeaseOver) != 0 {
			t.Fatal("over while an acknowledgement may be under way")
		}
	})
}
