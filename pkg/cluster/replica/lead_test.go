package replica

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestLeadContextDies(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		mustPropose(t, c.leader(), 1)
		ctx, cancel := context.WithCancel(t.Context())
		var wait sync.WaitGroup
		var leading atomic.Int32
		terms := make(chan uint64, 10)
		for _, m := range c.nodes {
			wait.Go(func() {
				m.RunWhileLeading(ctx, func(ctx context.Context, l Leadership) {
					if !marked(m.State(), 1) {
						t.Error("leads before it caught up")
					}
					terms <- l.Term
					leading.Add(1)
					<-ctx.Done()
					leading.Add(-1)
				})
			})
		}
		time.Sleep(time.Second)
		old := c.leader()
		first := <-terms
		c.isolate(old.opts.Self, true)
		time.Sleep(10 * time.Second)
		if second := <-terms; second <= first {
			t.Errorf("term %d after %d", second, first)
		}
		if n := leading.Load(); n != 1 {
			t.Errorf("%d nodes lead", n)
		}
		c.isolate(old.opts.Self, false)
		cancel()
		wait.Wait()
	})
}

// TestLeadsAfterBarrier: a new leader has everything that its predecessor committed, even if it did
// not know that it was committed (I1).
func TestLeadsAfterBarrier(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		old := c.leader()
		var cut sync.Once
		cutOff := func(s core.State) { // the leader applies first, and no other node learns of it
			if marked(s, 1) {
				cut.Do(func() { c.isolate(old.opts.Self, true) })
			}
		}
		c.onApply.Store(&cutOff)
		if outcome, err := old.Propose(t.Context(), mark(1)); outcome != core.Done {
			t.Fatalf("%v, %v", outcome, err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		var wait sync.WaitGroup
		led := 0
		for _, m := range c.nodes {
			if m == old {
				continue
			}
			if marked(m.State(), 1) {
				t.Fatal("a follower was told")
			}
			wait.Go(func() {
				_ = m.RunWhileLeading(ctx, func(ctx context.Context, _ Leadership) {
					led++
					if !marked(m.State(), 1) {
						t.Error("leads before it caught up")
					}
					<-ctx.Done()
				})
			})
		}
		time.Sleep(10 * time.Second)
		cancel()
		wait.Wait()
		if led != 1 {
			t.Errorf("%d nodes led", led)
		}
		c.isolate(old.opts.Self, false)
	})
}

// slowFiles is a disk on which each write of the log takes 100 ms.
type slowFiles struct{}

func (slowFiles) open(dir string) (raft.LogStore, raft.StableStore, raft.SnapshotStore, func() error, error) {
	logs, stable, snaps, closeDisk, err := openDisk(dir)
	return slowLogs{logs}, stable, snaps, closeDisk, err
}

type slowLogs struct{ raft.LogStore }

func (s slowLogs) StoreLogs(l []*raft.Log) error {
	time.Sleep(100 * time.Millisecond)
	return s.LogStore.StoreLogs(l)
}

// TestProposeToNewLeader: a leader that was restarted applies its log before it checks a command.
// Until then it does not know the level of the cluster, and would refuse the command.
func TestProposeToNewLeader(t *testing.T) {
	runAt(t, 1, core.OldestLevel-1, func(t *testing.T, c *cluster) {
		if outcome, err := c.leader().Propose(t.Context(), core.Finalize{Level: core.Level}); outcome != core.Done {
			t.Fatalf("%v, %v", outcome, err)
		}
		old := c.kill("a")
		back := c.start("a", old.dir, slowFiles{})
		if back.State().Level != 0 {
			t.Fatal("it knows the level at once: nothing is tested")
		}
		outcome, err := back.Propose(t.Context(), core.SetRow{Table: "notes", Key: "k"})
		if outcome != core.Done || err != nil {
			t.Errorf("%v, %v", outcome, err)
		}
	})
}

func TestLeadAgainWhenCallbackReturns(t *testing.T) {
	run(t, 1, func(t *testing.T, c *cluster) {
		ctx, cancel := context.WithCancel(t.Context())
		calls := 0
		err := c.nodes["a"].RunWhileLeading(ctx, func(context.Context, Leadership) {
			if calls++; calls == 3 {
				cancel()
			}
		})
		if calls != 3 || !errors.Is(err, context.Canceled) {
			t.Errorf("%d calls, %v", calls, err)
		}
	})
}

func TestTransferLeadership(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		to := c.follower()
		if err := c.leader().TransferLeadership(t.Context(), to.opts.Self); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if l := c.leader(); l != to {
			t.Errorf("%s leads", l.opts.Self)
		}
		mustPropose(t, c.follower(), 1)
	})
}

func TestFormerLeaderIsToldOfItsSuccessor(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		old, to := c.leader(), c.follower()
		if err := old.TransferLeadership(t.Context(), to.opts.Self); err != nil {
			t.Fatal(err)
		}
		for known := core.NodeName(""); known != to.opts.Self; known = old.Leader() {
			select {
			case <-old.LeaderChanged():
			case <-time.After(time.Second):
				t.Fatalf("the last notification was about %q", known)
			}
		}
	})
}

// TestSetElectionTimeout: followers use the new timeout while they run.
func TestSetElectionTimeout(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		const slow = 4 * time.Second
		old := c.leader()
		for _, m := range c.nodes {
			m.SetElectionTimeout(slow)
		}
		time.Sleep(2 * slow) // timers that were running already
		c.kill(old.opts.Self)
		began := time.Now()
		time.Sleep(slow - 500*time.Millisecond)
		for name, m := range c.nodes {
			if m.Leads() {
				t.Errorf("%s leads %v after the leader was lost", name, time.Since(began))
			}
		}
		mustPropose(t, c.leader(), 1)
	})
}

// A node keeps the connections of its last term as leader. They are dead after a restart of its peers.
func TestElectionAfterARestartOfThePeersNeedsOneRound(t *testing.T) {
	transfer := func(t *testing.T, c *cluster, to core.NodeName) {
		t.Helper()
		if err := c.leader().TransferLeadership(t.Context(), to); err != nil {
			t.Fatalf("transfer to %s: %v", to, err)
		}
		time.Sleep(election / 2)
		if got := c.nodes[to].Leader(); got != to {
			t.Fatalf("the leader is %q after a transfer to %s", got, to)
		}
	}
	restart := func(c *cluster, name core.NodeName) {
		c.start(name, c.kill(name).dir, nil)
		time.Sleep(5 * time.Second)
	}
	// a has led, and follows c.
	prepare := func(t *testing.T, c *cluster) {
		t.Helper()
		transfer(t, c, "b")
		restart(c, "c")
		transfer(t, c, "c")
		restart(c, "b")
	}
	t.Run("vote", func(t *testing.T) {
		run(t, 3, func(t *testing.T, c *cluster) {
			prepare(t, c)
			transfer(t, c, "a")
		})
	})
	t.Run("pre-vote", func(t *testing.T) {
		run(t, 3, func(t *testing.T, c *cluster) {
			prepare(t, c)
			a, b := c.nodes["a"], serverID("b", c.ids["b"].Incarnation)
			request := raft.RequestPreVoteRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
			if err := a.trans.RequestPreVote(b, raft.ServerAddress(b), &request, &raft.RequestPreVoteResponse{}); err != nil {
				t.Error(err)
			}
		})
	})
}
