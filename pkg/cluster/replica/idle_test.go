package replica

import (
	"testing"
	"time"
)

// TestSetIdle: a leader sends few heartbeats while the cluster is idle, but no follower waits for
// one as long as its timeout. In a busy cluster it sends many.
func TestSetIdle(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		l, f := c.leader(), c.follower()
		for _, idle := range []bool{true, false, true} {
			l.SetIdle(idle)
			time.Sleep(time.Second)
			contacts, longest, last := 0, time.Duration(0), f.raft.LastContact()
			for range 2000 {
				time.Sleep(5 * time.Millisecond)
				if now := f.raft.LastContact(); now != last {
					contacts, longest, last = contacts+1, max(longest, now.Sub(last)), now
				}
			}
			if longest > 3*l.lease/4 {
				t.Errorf("idle %t: a follower heard nothing for %s", idle, longest)
			}
			if contacts > 60 == idle {
				t.Errorf("idle %t: %d messages in 10 s", idle, contacts)
			}
		}
	})
}

// TestMissedCommit: a follower that could not be reached applies what was committed meanwhile soon
// after it answers again, and also what it has in its log already.
func TestMissedCommit(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		l, f := c.leader(), c.follower()
		l.SetIdle(true)
		mustPropose(t, l, 1)
		for i, away := range []time.Duration{0, time.Second, 10 * time.Second} {
			old := c.kill(f.opts.Self)
			time.Sleep(away)
			if away > 0 {
				mustPropose(t, l, 1+i)
			}
			f = c.start(old.opts.Self, old.dir, nil)
			began := time.Now()
			for !marked(f.State(), 1+i) && time.Since(began) < 20*time.Second {
				time.Sleep(10 * time.Millisecond)
			}
			t.Logf("away for %s: applied after %s", away, time.Since(began))
			if time.Since(began) > time.Second {
				t.Errorf("away for %s: applied after %s", away, time.Since(began))
			}
		}
	})
}
