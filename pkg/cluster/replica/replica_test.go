package replica

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestProposeReachesEveryNode(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		mustPropose(t, c.leader(), 1)
		mustPropose(t, c.follower(), 2)
		// less than Raft's idle interval, so that notifyFollowers has sent it
		time.Sleep(50 * time.Millisecond)
		for name, m := range c.nodes {
			if s := m.State(); !marked(s, 1) || !marked(s, 2) || s.Cluster != "test" {
				t.Errorf("node %s lacks a mark", name)
			}
			if m.Leader() != c.leader().opts.Self {
				t.Errorf("node %s says that %q leads", name, m.Leader())
			}
		}
	})
}

func TestRefusedHasNoEffect(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		for _, m := range []*member{c.leader(), c.follower()} {
			before := c.leader().State()
			outcome, err := m.Propose(t.Context(), core.Leave{Node: "nobody"})
			if outcome != core.Refused || !errors.Is(err, ErrRefused) {
				t.Errorf("%v, %v", outcome, err)
			}
			if m == c.leader() && !errors.Is(err, core.ErrUnknown) {
				t.Errorf("core's reason is lost: %v", err)
			}
			if after := c.leader().State(); after.NextID != before.NextID {
				t.Error("a refused command changed the State")
			}
		}
	})
}

func TestLeaderLoss(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		old := c.kill(c.leader().opts.Self)
		began := time.Now()
		next := c.leader()
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("a new leader took %v", took)
		}
		mustPropose(t, next, 1)
		back := c.start(old.opts.Self, old.dir, nil)
		time.Sleep(3 * time.Second)
		if !marked(back.State(), 1) {
			t.Error("the node that came back did not catch up")
		}
	})
}

// TestTimeAfterARestart: a node that reads its log after a restart does not know how long ago it
// was written, until a leader reports the time. Maintenance mode must not last longer because of
// that.
func TestTimeAfterARestart(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		mustPropose(t, c.leader(), 1)
		old := c.kill(c.follower().opts.Self)
		time.Sleep(5 * time.Minute)
		back := c.start(old.opts.Self, old.dir, nil)
		time.Sleep(3 * time.Second)
		is := c.leader().Now()
		if late := is.Sub(back.Now()); late < 4*time.Minute {
			t.Fatalf("its time is late by %s alone: nothing is tested", late)
		}
		back.AdvanceTime(is)
		back.AdvanceTime(is - core.Time(time.Minute))
		if got := back.Now(); got != is {
			t.Errorf("its time is %s from the leader's", is.Sub(got))
		}
		mustPropose(t, c.leader(), 2)
		time.Sleep(10 * time.Second)
		if late := c.leader().Now().Sub(back.Now()); late > time.Minute || !marked(back.State(), 2) {
			t.Errorf("late by %s after the next entry", late)
		}
	})
}

// The new leader has restarted in a quiet cluster, and is elected before it has learned the time.
func TestFollowersAdoptTheTimeOfANewLeader(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		old := c.leader()
		mustPropose(t, old, 1)
		time.Sleep(time.Second)
		stopped := c.kill(c.follower().opts.Self)
		time.Sleep(5 * time.Minute)
		restarted := c.start(stopped.opts.Self, stopped.dir, nil)
		time.Sleep(15 * time.Second)
		if err := old.TransferLeadership(t.Context(), restarted.opts.Self); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if lead := old.Now().Sub(c.leader().Now()); lead < 4*time.Minute || len(old.TimeSetBack()) > 0 {
			t.Fatalf("the follower is only %s ahead: nothing is tested", lead)
		}
		mustPropose(t, restarted, 2)
		time.Sleep(time.Second)
		if lead := old.Now().Sub(restarted.Now()); lead.Abs() > maxTimeLead {
			t.Errorf("the follower is %s ahead of the leader", lead)
		}
		if len(old.TimeSetBack()) == 0 {
			t.Error("the follower has not announced its new time")
		}
	})
}

func TestLateEntryDoesNotSetTheTimeBack(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		leader, follower := c.leader(), c.follower()
		mustPropose(t, leader, 1)
		time.Sleep(time.Second)
		c.isolate(follower.opts.Self, true)
		mustPropose(t, leader, 2)
		time.Sleep(time.Minute)
		c.isolate(follower.opts.Self, false)
		time.Sleep(30 * time.Second)
		if late := leader.Now().Sub(follower.Now()); late > time.Second || !marked(follower.State(), 2) {
			t.Errorf("the follower is %s behind the leader", late)
		}
	})
}

func TestIsolatedLeaderKnowsNothing(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		old := c.leader()
		c.isolate(old.opts.Self, true)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if outcome, err := old.Propose(ctx, mark(1)); outcome != core.Unknown || !errors.Is(err, ErrUnknown) {
			t.Errorf("outcome %v, %v: the outcome is unknown", outcome, err)
		}
		if err := old.VerifyQuorum(t.Context()); err == nil {
			t.Error("an isolated leader verified its quorum")
		}
		delete(c.nodes, old.opts.Self)
		next := c.leader()
		mustPropose(t, next, 2)
		c.nodes[old.opts.Self] = old
		c.isolate(old.opts.Self, false)
		time.Sleep(5 * time.Second)
		if !marked(old.State(), 2) || marked(old.State(), 1) != marked(next.State(), 1) {
			t.Error("States differ after the cut healed")
		}
	})
}

func TestLostAnswerIsUnknown(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		f := c.follower()
		f.opts.Caller = loseAnswers{f.opts.Caller}
		if outcome, err := f.Propose(t.Context(), mark(1)); outcome != core.Unknown || !errors.Is(err, ErrUnknown) {
			t.Errorf("%v, %v", outcome, err)
		}
		if !marked(c.leader().State(), 1) {
			t.Error("the proposal itself should have arrived")
		}
	})
}

func TestNodeCannotSpeakForAnother(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		f := c.follower()
		c.leader().check = func(by core.NodeName, cmd core.Command) error {
			return fmt.Errorf("%s may not %s", by, cmd.Kind())
		}
		outcome, err := f.Propose(t.Context(), mark(1)) // State itself would accept it
		if outcome != core.Refused || !errors.Is(err, ErrRefused) || marked(c.leader().State(), 1) {
			t.Errorf("%v, %v", outcome, err)
		}
	})
}

func TestWatchMissesNothing(t *testing.T) {
	run(t, 1, func(t *testing.T, c *cluster) {
		m := c.nodes["a"]
		_, changed := m.Watch()
		select {
		case <-changed:
			t.Fatal("changed already")
		default:
		}
		mustPropose(t, m, 1)
		<-changed
		if next, _ := m.Watch(); !marked(next, 1) {
			t.Error("no newer State")
		}
	})
}

func TestSnapshotAndRestore(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		away := c.kill(c.follower().opts.Self)
		leader := c.leader()
		for i := range 5 {
			mustPropose(t, leader, i)
		}
		rc := leader.raft.ReloadableConfig()
		rc.TrailingLogs = 0
		if err := leader.raft.ReloadConfig(rc); err != nil {
			t.Fatal(err)
		}
		if err := leader.raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		back := c.start(away.opts.Self, away.dir, nil)
		time.Sleep(5 * time.Second)
		if !marked(back.State(), 4) {
			t.Error("the snapshot did not arrive")
		}
		old := c.kill(leader.opts.Self)
		again := c.start(old.opts.Self, old.dir, nil)
		time.Sleep(5 * time.Second)
		if !marked(again.State(), 4) || again.Applied() < c.leader().Applied() {
			t.Errorf("the snapshot was not restored: applied %d of %d", again.Applied(), c.leader().Applied())
		}
	})
}

// TestAppliedIsInState: Applied is never ahead of State. Otherwise a daemon would act on a part of
// its log after a restart.
func TestAppliedIsInState(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		away := c.kill(c.follower().opts.Self)
		leader := c.leader()
		for i := range 5 {
			mustPropose(t, leader, i)
		}
		target := leader.Applied()
		slow := func(core.State) { time.Sleep(100 * time.Millisecond) }
		c.onApply.Store(&slow)
		back := c.start(away.opts.Self, away.dir, nil)
		for range 100 {
			if back.Applied() >= target {
				break
			}
			time.Sleep(20 * time.Millisecond)
		}
		if !marked(back.State(), 4) || back.Applied() < target {
			t.Errorf("applied %d of %d, in State: %t", back.Applied(), target, marked(back.State(), 4))
		}
	})
}

// TestEmptyDiskIsANewcomer: a node that came back with an empty disk is another member. Its earlier
// incarnation had votes that it does not know.
func TestEmptyDiskIsANewcomer(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		mustPropose(t, c.leader(), 1)
		gone := c.kill(c.follower().opts.Self).opts.Self
		fresh := *c.ids[gone]
		fresh.Incarnation = "another"
		c.ids[gone] = &fresh
		back := c.start(gone, t.TempDir(), nil)
		time.Sleep(5 * time.Second)
		if !back.Empty() {
			t.Error("the newcomer took the log of its earlier self")
		}
		if err := c.leader().AddVoter(t.Context(), gone, "another"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		if !marked(back.State(), 1) || len(c.leader().Members()) != 3 {
			t.Errorf("not a member again: %v", c.leader().Members())
		}
	})
}

func TestBootstrapTwice(t *testing.T) {
	run(t, 1, func(t *testing.T, c *cluster) {
		if err := c.nodes["a"].Bootstrap(t.Context()); !errors.Is(err, ErrBootstrapped) {
			t.Errorf("%v", err)
		}
	})
}

func TestTimeNeverGoesBack(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		last := core.Time(0)
		for i := range 4 {
			time.Sleep(3 * time.Second)
			mustPropose(t, c.leader(), i)
			now := c.leader().State().Now
			if now < last.Add(2*time.Second) {
				t.Errorf("cluster time %d after %d", now, last)
			}
			last = now
			if err := c.leader().TransferLeadership(t.Context(), c.follower().opts.Self); err != nil {
				t.Error(err)
			}
		}
		if last > core.Time(time.Since(c.begin)) {
			t.Error("cluster time runs early")
		}
	})
}

func TestRemovedMemberIsOut(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		f := c.follower().opts.Self
		if err := c.leader().Remove(t.Context(), f); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
		if n := len(c.leader().Members()); n != 2 {
			t.Errorf("%d members", n)
		}
		mustPropose(t, c.leader(), 1)
		synctest.Wait()
	})
}

// TestUnderstoodByAll: a command that a member may not know is not committed, whichever node
// proposes it.
func TestUnderstoodByAll(t *testing.T) {
	runAt(t, 3, core.OldestLevel, func(t *testing.T, c *cluster) {
		l := c.leader()
		for name, m := range c.nodes {
			outcome, err := m.Propose(t.Context(), core.Configure{Expect: 1, Spec: core.Spec{Services: []core.ServiceSpec{{Backup: core.BackupSpec{Declined: true}}}}})
			if outcome != core.Refused || !errors.Is(err, core.ErrLevel) {
				t.Errorf("%s: %s, %v", name, outcome, err)
			}
		}
		if n := len(l.State().History); n != 1 {
			t.Errorf("%d events", n)
		}
	})
}

// TestLongTextsAreCut: a snapshot stays far below its limit, however long the answers of services
// and nodes are.
func TestLongTextsAreCut(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		tell := core.AddEvent{EventKind: core.EventProblem, Node: "a", Reason: strings.Repeat("\x1b", 900<<10)}
		huge := tell
		huge.Reason = strings.Repeat("x", 5<<20)
		for _, m := range []*member{c.leader(), c.follower()} {
			for _, command := range []core.Command{tell, huge} {
				if outcome, err := m.Propose(t.Context(), command); outcome != core.Done {
					t.Errorf("%v, %v", outcome, err)
				}
			}
		}
		events := 0
		for _, e := range c.leader().State().History {
			if e.Kind != core.EventProblem {
				continue
			}
			if events++; len(e.Reason) < core.MaxText || len(e.Reason) > core.MaxText+len("…") {
				t.Errorf("an event has a text of %d bytes", len(e.Reason))
			}
		}
		if events != 4 {
			t.Errorf("%d events", events)
		}
	})
}
