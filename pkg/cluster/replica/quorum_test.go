package replica

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

func TestNoQuorumRefusesInTime(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		f := c.follower()
		for name := range c.nodes {
			if name != f.opts.Self {
				c.kill(name)
			}
		}
		time.Sleep(2 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if outcome, err := f.Propose(ctx, mark(1)); outcome != core.Refused || !errors.Is(err, rpc.ErrNoLeader) {
			t.Errorf("%v, %v", outcome, err)
		}
	})
}

func TestVerifyQuorumSharesRounds(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		var wait sync.WaitGroup
		before := leader.trans.clock.Load()
		for range 100 {
			wait.Go(func() {
				if err := leader.VerifyQuorum(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
		wait.Wait()
		if n := leader.trans.clock.Load() - before; n > 150 { // one by one they would need 300
			t.Errorf("100 callers cost %d rounds and heartbeats", n)
		}
		if err := c.follower().VerifyQuorum(t.Context()); !errors.Is(err, ErrNotLeader) {
			t.Errorf("a follower says %v", err)
		}
	})
}

// TestVerifyQuorumNeedsNewAnswer: an answer to a heartbeat that was sent before the call does not
// count, although Raft counts it.
func TestVerifyQuorumNeedsNewAnswer(t *testing.T) {
	tr := &transport{contacts: map[raftID]contact{}}
	tr.contacts["b/1"] = contact{term: 3, asked: tr.clock.Add(1)}
	since := tr.clock.Add(1)
	if tr.agreed("b/1", 3, since) {
		t.Error("an old answer counts")
	}
	tr.contacts["b/1"] = contact{term: 3, asked: tr.clock.Add(1)}
	if !tr.agreed("b/1", 3, since) || tr.agreed("b/1", 4, since) {
		t.Error("only a new answer of the same term counts")
	}
}

// TestVerifyQuorumCounts: a quorum is a majority that answers after the call. A caller during a
// round waits for the next one (I5).
func TestVerifyQuorumCounts(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		leader := c.leader()
		term := leader.Term()
		if leader.agreed(term, leader.trans.clock.Add(1)) {
			t.Error("a quorum before any node was asked")
		}
		since := leader.trans.clock.Add(1)
		if err := leader.VerifyQuorum(t.Context()); err != nil || !leader.agreed(term, since) {
			t.Errorf("no quorum after all were asked: %v", err)
		}
		later := leader.trans.clock.Load() + 100 // more answers than will ever come
		if err := leader.verifySince(later); err != nil || leader.trans.clock.Load() < later {
			t.Errorf("an answer from before is enough: %v", err)
		}
		c.isolate(leader.opts.Self, true)
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if err := leader.VerifyQuorum(ctx); !errors.Is(err, ErrNoQuorum) {
			t.Errorf("cut off: %v", err)
		}
		leader.quorum.mu.Lock()
		if !leader.quorum.running || leader.quorum.next != nil {
			t.Error("the round under way may be joined")
		}
		leader.quorum.mu.Unlock()
		c.isolate(leader.opts.Self, false)
	})
}
