package replica

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// disks are those of all members.
type disks map[core.NodeName]*faultyDisk

// onFakeDisks lets each member of an idle cluster join again, on a disk whose writes the test can delay.
func onFakeDisks(t *testing.T, c *cluster) disks {
	t.Helper()
	all := disks{}
	for _, name := range names[:len(c.nodes)] {
		c.kill(name)
		c.ids[name] = onNewDisk(c, name, "fake")
		all[name] = newFaultyDisk(0, nil)
		c.start(name, t.TempDir(), all[name]).SetIdle(true)
		if err := c.leader().AddVoter(t.Context(), name, "fake"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
	}
	mustPropose(t, c.leader(), 100)
	time.Sleep(5 * time.Second)
	return all
}

// delay makes each write take that long. A disk does one write at a time, as the log's library does.
func (all disks) delay(write time.Duration) (end func()) {
	for _, disk := range all {
		turn := make(chan struct{}, 1)
		wait := func() {
			turn <- struct{}{}
			time.Sleep(write)
			<-turn
		}
		disk.wait.Store(&wait)
	}
	return func() {
		for _, disk := range all {
			disk.wait.Store(nil)
		}
		time.Sleep(time.Minute)
	}
}

// keepVerifying checks the quorum as a leader does that renews leases, and fails the test if a check fails.
func keepVerifying(t *testing.T, m *member) (end func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var checks sync.WaitGroup
	checks.Go(func() {
		for ctx.Err() == nil {
			if err := m.VerifyQuorum(t.Context()); err != nil {
				t.Errorf("no lease is renewed: %v", err)
				return
			}
			time.Sleep(500 * time.Millisecond)
		}
	})
	return func() {
		cancel()
		checks.Wait()
	}
}

func proposePatiently(t *testing.T, m *member, i int, timeout time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	if _, err := m.Propose(ctx, mark(i)); err != nil {
		t.Errorf("propose %d: %v", i, err)
	}
}

func TestLeaderStaysWhileAllDisksAreSlow(t *testing.T) {
	for _, write := range []time.Duration{500 * time.Millisecond, time.Second, 3 * time.Second} {
		t.Run(write.String(), func(t *testing.T) {
			run(t, 3, func(t *testing.T, c *cluster) {
				defer onFakeDisks(t, c).delay(write)()
				leader := c.leader()
				defer keepVerifying(t, leader)()
				for i := range 8 {
					proposePatiently(t, leader, i, 10*write)
					time.Sleep(time.Duration(i) * write)
				}
			})
		})
	}
}

func TestLeaderStaysWhileAllDisksStall(t *testing.T) {
	for _, stall := range []time.Duration{2 * time.Second, 10 * time.Second, 45 * time.Second} {
		t.Run(stall.String(), func(t *testing.T) {
			run(t, 3, func(t *testing.T, c *cluster) {
				for _, disk := range onFakeDisks(t, c) {
					time.AfterFunc(stall, disk.hang())
				}
				leader := c.leader()
				defer keepVerifying(t, leader)()
				proposePatiently(t, leader, 1, stall+time.Second)
				time.Sleep(5 * time.Second)
			})
		})
	}
}

func TestWhenALeaderWithAHangingDiskYields(t *testing.T) {
	for name, row := range map[string]struct {
		prepare func(*cluster, *member)
		yields  bool
	}{
		"the others are fast": {func(*cluster, *member) {}, true},
		"it is cut off": {func(c *cluster, leader *member) {
			time.AfterFunc(100*time.Millisecond, func() { c.isolate(leader.opts.Self, true) })
		}, true},
		"the others are too few": {func(c *cluster, _ *member) { c.kill(c.follower().opts.Self) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, 3, func(t *testing.T, c *cluster) {
				all := onFakeDisks(t, c)
				leader := c.leader()
				row.prepare(c, leader)
				defer all[leader.opts.Self].hang()()
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
				defer cancel()
				_, _ = leader.Propose(ctx, mark(1))
				if leader.lead.isActive() == row.yields {
					t.Errorf("it still decides: %t", row.yields)
				}
			})
		})
	}
}

func TestElectionOnSlowDisks(t *testing.T) {
	for _, nodes := range []int{3, 5} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			run(t, nodes, func(t *testing.T, c *cluster) {
				end := onFakeDisks(t, c).delay(time.Second)
				c.kill(c.leader().opts.Self)
				began := time.Now()
				for !c.hasWorkingLeader() {
					if time.Since(began) > 5*time.Minute {
						t.Error("no leader")
						break
					}
					time.Sleep(time.Second)
				}
				t.Logf("took %s", time.Since(began))
				end()
				if timeout := c.follower().raft.ReloadableConfig().ElectionTimeout; timeout != election {
					t.Errorf("the next election has a timeout of %s", timeout)
				}
			})
		})
	}
}

// hasWorkingLeader reports whether a node leads, and commits a command.
func (c *cluster) hasWorkingLeader() bool {
	for _, m := range c.nodes {
		if m.Leads() {
			_, _ = m.Propose(c.t.Context(), mark(1))
			return marked(m.State(), 1)
		}
	}
	return false
}
