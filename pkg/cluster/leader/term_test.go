package leader

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/cluster/observe"
	"github.com/keepone-ha/keepone/pkg/cluster/replica"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

// TestTermEndsAtOnce: a BMC that does not answer delays neither the end of a term nor the next one.
// The lease ledger ends with its term, also while a turn is under way (I5).
func TestTermEndsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t)
		l := f.leader()
		l.cfg.Observer = observe.New("a", 0, func() {})
		hangs := make(chan struct{})
		l.queries.begin(t.Context(), query{node: "b"}, func(context.Context) { <-hangs })
		acks := func() bool {
			return l.cfg.Observer.NoteAck("b", guard.Ack{Term: firstTerm, Grants: []guard.GrantID{{Service: "one", Epoch: 1}}}, arrived)
		}
		ctx, cancel := context.WithCancel(t.Context())
		returned := false
		go func() {
			l.lead(ctx, replica.Leadership{Term: firstTerm})
			returned = true
		}()
		synctest.Wait()
		if !l.Leads() || !acks() {
			t.Error("the term has not begun")
		}
		cancel()
		synctest.Wait()
		if !returned || l.Leads() || acks() {
			t.Errorf("after the term: returned %t, leads %t", returned, l.Leads())
		}

		ctx, cancel = context.WithCancel(t.Context())
		end := l.begin(ctx, replica.Leadership{Term: firstTerm}, f.state)
		if !acks() {
			t.Error("no ledger")
		}
		cancel() // the turn under way has not returned
		synctest.Wait()
		if l.Leads() || acks() {
			t.Error("the ledger outlives its term")
		}
		end()
		close(hangs)
		l.queries.join()
	})
}

// TestProblemsLast: a problem is added to the history once it has lasted, and one that ends early
// never.
func TestProblemsLast(t *testing.T) {
	p := problems{}
	now := time.Unix(0, 0)
	short, long := core.AddEvent{Node: "b"}, core.AddEvent{Node: "c"}
	for s := range 7 {
		long.Reason = string(rune('a' + s)) // may change meanwhile
		present := []core.AddEvent{long}
		if s != 3 {
			present = append(present, short)
		}
		lasting := p.lasting(present, now.Add(time.Duration(s)*time.Second))
		if slices.Contains(lasting, short) || slices.Contains(lasting, long) != (s >= 5) {
			t.Errorf("after %d s: %+v", s, lasting)
		}
	}
}

// TestChangeMembers: Raft gets who joined, one change at a time, and loses who left.
func TestChangeMembers(t *testing.T) {
	f := newFake(t)
	l := f.leader()
	now := boottime.Time(time.Second)
	l.cfg.BootTime = func() boottime.Time { return now }
	for _, name := range []core.NodeName{"a", "b", "c"} {
		l.cfg.Observer.Heard(guard.Arrival{At: now, Heartbeat: guard.Heartbeat{Node: name, BootID: core.BootID(name + "1"), Seq: 1, Flags: guard.DaemonHealthy}}, f.state.Spec.Timing)
		l.cfg.Observer.Reported(name, now, core.Report{BootID: core.BootID(name + "1")})
	}
	f.members = append(f.members[:1], replica.Member{Name: "gone", Incarnation: "1"})
	steps := 0
	for ; steps < 20; steps++ {
		changed, err := l.changeMembers(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if !changed {
			break
		}
	}
	var voters []core.NodeName
	for _, m := range f.Members() {
		if m.Voter {
			voters = append(voters, m.Name)
		}
	}
	slices.Sort(voters)
	if len(f.members) != 3 || !slices.Equal(voters, []core.NodeName{"a", "b", "c"}) || steps != 5 {
		t.Errorf("after %d changes: %+v", steps, f.members)
	}
}

// TestStanding: a member loses its vote when its daemon is away for long, not when it restarts.
func TestStanding(t *testing.T) {
	view := core.View{Self: "a", Nodes: map[core.NodeName]core.NodeView{
		"healthy":    {Live: core.LiveOnline, Daemon: true, Report: &core.Report{}},
		"restarted":  {Live: core.LiveOnline, DaemonSilent: 10 * time.Second},
		"guard-only": {Live: core.LiveOnline, DaemonSilent: time.Minute},
		"rebooting":  {Live: core.LiveDown, Silent: 10 * time.Second, DaemonSilent: 10 * time.Second},
		"lost":       {Live: core.LiveDown, Silent: time.Minute},
	}}
	for name, want := range map[core.NodeName]replica.VoterStatus{
		"healthy": {Available: true}, "restarted": {}, "guard-only": {Lost: true}, "rebooting": {}, "lost": {Lost: true},
	} {
		if got := voterStatus(core.State{}, view, name); got != want {
			t.Errorf("%s: %+v, want %+v", name, got, want)
		}
	}
}
