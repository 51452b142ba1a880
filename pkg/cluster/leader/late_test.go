package leader

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/cluster/observe"
	"github.com/keepone-ha/keepone/pkg/cluster/replica"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

// bmcOfB is the BMC of b. It answers late and counts its readings.
type bmcOfB struct {
	takes time.Duration

	mu       sync.Mutex
	off      bool
	readings int
	open     int // readings under way
	most     int
}

func (b *bmcOfB) ReadOff(ctx context.Context, _ core.NodeName, gap time.Duration) (core.Proof, error) {
	b.mu.Lock()
	b.readings++
	b.open++
	b.most = max(b.most, b.open)
	b.mu.Unlock()
	select {
	case <-time.After(b.takes + gap):
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.open--
	switch {
	case ctx.Err() != nil:
		return core.Proof{}, ctx.Err()
	case b.off:
		return core.Proof{Kind: core.ProofBMCOff}, nil
	}
	return core.Proof{}, fence.ErrOn
}

// lateCluster is led by a, in virtual time. b has the service one.
type lateCluster struct {
	*fake
	leader *Leader
	bmc    *bmcOfB
	log    *strings.Builder // everything above debug
	seq    uint64
	wake   chan struct{}
}

func newLateCluster(t *testing.T, bmc *bmcOfB) *lateCluster {
	t.Helper()
	c := &lateCluster{fake: newFake(t), bmc: bmc, log: &strings.Builder{}, wake: make(chan struct{}, 1)}
	c.apply(core.Started{Service: "one", Epoch: 1, BootID: "b1", Run: 1})
	c.leader = c.fake.leader()
	began := time.Now()
	cfg := &c.leader.cfg
	cfg.BMCs, cfg.Wake, cfg.Observer = bmc, c.wake, observe.New("a", arrived, func() { signal(c.wake) })
	cfg.BootTime = func() boottime.Time { return arrived.Add(time.Since(began)) }
	cfg.Log = slog.New(slog.NewTextHandler(c.log, nil))
	return c
}

// hear takes the heartbeats and reports of the nodes.
func (c *lateCluster) hear(nodes ...core.NodeName) {
	c.seq++
	now := c.leader.cfg.BootTime()
	for _, name := range nodes {
		boot := core.BootID(name + "1")
		c.leader.Heard(guard.Arrival{At: now, Heartbeat: guard.Heartbeat{Node: name, BootID: boot, Seq: c.seq, Flags: guard.DaemonHealthy}})
		r := core.Report{BootID: boot, Ready: map[core.ServiceName]core.Ready{"one": {OK: true, CanCutOff: true}}}
		if name == "a" {
			r.BMCIdentities = map[core.NodeName]core.Identity{"b": {Verified: true}}
		}
		c.leader.cfg.Observer.Reported(name, now, r)
	}
}

// lead leads until the returned function is called.
func (c *lateCluster) lead() (end func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		c.leader.lead(ctx, replica.Leadership{Term: firstTerm, BarrierPassed: arrived})
	}()
	return func() {
		cancel()
		<-done
		c.leader.queries.join()
	}
}

// TestLateHeartbeatsAreReadOnly: b misses two or three heartbeats every two seconds, for ten minutes.
// The leader reads its BMC a few times, never twice at once, and commits and logs nothing.
func TestLateHeartbeatsAreReadOnly(t *testing.T) {
	for _, takes := range []time.Duration{10 * time.Millisecond, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			c := newLateCluster(t, &bmcOfB{takes: takes})
			c.hear("a", "b", "c")
			end := c.lead()
			time.Sleep(100 * time.Millisecond)
			before := c.State()
			c.log.Reset() // it leads
			for i := range 10 * 60 * 5 {
				c.hear("a", "c")
				if i%10 < 7 {
					c.hear("b")
				}
				time.Sleep(200 * time.Millisecond)
			}
			end()
			if now := c.State(); now.NextID != before.NextID || len(now.History) != len(before.History) || now.Now != before.Now {
				t.Errorf("committed: %+v", now.History[len(before.History):])
			}
			if c.log.Len() > 0 {
				t.Errorf("logged: %s", c.log)
			}
			if c.bmc.readings < 10 || c.bmc.readings > 16 || c.bmc.most != 1 {
				t.Errorf("%d readings in ten minutes, up to %d at once", c.bmc.readings, c.bmc.most)
			}
		})
	}
}

// TestOffWhileLateMovesTheService: the BMC reports off after two missed heartbeats. The service gets
// its next grant before the suspect limit.
func TestOffWhileLateMovesTheService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLateCluster(t, &bmcOfB{takes: 10 * time.Millisecond})
		end := c.lead()
		for range 20 {
			c.hear("a", "b", "c")
			time.Sleep(200 * time.Millisecond)
		}
		c.bmc.off = true
		for range 2 {
			c.hear("a", "c")
			time.Sleep(200 * time.Millisecond)
		}
		end() // b has been silent for 600 ms
		if g := c.State().Services["one"].Grant; g == nil || g.Node == "b" {
			t.Errorf("the grant is %+v; %+v", g, c.State().Nodes["b"])
		}
	})
}

// TestBMCThatNoticesTheLossLate: the first reading still reports on. The service gets its next grant before the suspect limit.
func TestBMCThatNoticesTheLossLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLateCluster(t, &bmcOfB{takes: 10 * time.Millisecond})
		end := c.lead()
		for range 20 {
			c.hear("a", "b", "c")
			time.Sleep(200 * time.Millisecond)
		}
		for range 2 {
			c.hear("a", "c")
			time.Sleep(200 * time.Millisecond)
		}
		c.bmc.mu.Lock()
		c.bmc.off = true
		c.bmc.mu.Unlock()
		c.hear("a", "c")
		time.Sleep(300 * time.Millisecond)
		end() // b has been silent for 900 ms
		if g := c.State().Services["one"].Grant; g == nil || g.Node == "b" {
			t.Errorf("the grant is %+v; %+v", g, c.State().Nodes["b"])
		}
	})
}

// TestPauseOfLateReadings: the pause between two readings doubles up to a minute, and starts again
// after a calm time.
func TestPauseOfLateReadings(t *testing.T) {
	var q queries
	now, last := arrived, arrived
	var pauses []time.Duration
	for len(pauses) < 9 {
		if now = now.Add(100 * time.Millisecond); q.mayReadLate("b", now) {
			pauses, last = append(pauses, now.Sub(last).Round(time.Second)), now
		}
	}
	for i, want := range []time.Duration{0, 1, 2, 4, 8, 16, 32, 60, 60} {
		if pauses[i] != want*time.Second {
			t.Errorf("pauses %v", pauses)
			break
		}
	}
	now = now.Add(2*lastLatePause + time.Second)
	if !q.mayReadLate("b", now) || !q.mayReadLate("b", now.Add(firstLatePause)) {
		t.Error("still paused after a calm time")
	}
	if !q.mayReadLate("c", now) {
		t.Error("a node waits for another one")
	}
}
