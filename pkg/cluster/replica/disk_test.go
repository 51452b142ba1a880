package replica

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/core"
)

type raftID = raft.ServerID

var faults sync.Mutex // several goroutines of Raft use a faultyDisk

func newFaultyDisk(failAt int, err error) *faultyDisk {
	return &faultyDisk{store: raft.NewInmemStore(), snaps: raft.NewInmemSnapshotStore(), failAt: failAt, err: err}
}

func (d *faultyDisk) open(string) (raft.LogStore, raft.StableStore, raft.SnapshotStore, func() error, error) {
	return &faultyLogs{d.store, d}, &faultyStable{d.store, d}, d.snaps, func() error { return nil }, nil
}

// count is called before each write.
func (d *faultyDisk) count(what string) error {
	if wait := d.wait.Load(); wait != nil {
		(*wait)()
	}
	faults.Lock()
	defer faults.Unlock()
	d.writes++
	if d.broken || (d.failAt > 0 && d.writes >= d.failAt) {
		if !d.broken {
			d.what = what
		}
		d.broken = true
		return d.err
	}
	return nil
}

type faultyLogs struct {
	*raft.InmemStore
	disk *faultyDisk
}

func (s *faultyLogs) StoreLogs(l []*raft.Log) error {
	if err := s.disk.count("logs"); err != nil {
		return err
	}
	return s.InmemStore.StoreLogs(l)
}

func (s *faultyLogs) DeleteRange(lo, hi uint64) error {
	if err := s.disk.count("delete"); err != nil {
		return err
	}
	return s.InmemStore.DeleteRange(lo, hi)
}

type faultyStable struct {
	*raft.InmemStore
	disk *faultyDisk
}

func (s *faultyStable) Set(k, v []byte) error {
	if err := s.disk.count("vote"); err != nil {
		return err
	}
	return s.InmemStore.Set(k, v)
}

func (s *faultyStable) SetUint64(k []byte, v uint64) error {
	if err := s.disk.count("term"); err != nil {
		return err
	}
	return s.InmemStore.SetUint64(k, v)
}

// TestDiskFailsAtEachWrite: each of a node's first writes fails once, because the disk is full or
// an fsync fails. The node reports the error and leaves the group without a panic. The others
// continue, and committed entries remain.
func TestDiskFailsAtEachWrite(t *testing.T) {
	seen := map[string]int{}
	for failAt := 1; failAt <= 20; failAt++ {
		fault := []error{unix.ENOSPC, unix.EIO}[failAt%2]
		t.Run(fmt.Sprint(failAt), func(t *testing.T) {
			run(t, 3, func(t *testing.T, c *cluster) { seen[diskFails(t, c, failAt, fault)]++ })
		})
	}
	t.Logf("writes that failed: %v", seen)
	for _, what := range []string{"logs", "vote", "term"} {
		if seen[what] == 0 {
			t.Errorf("no failed write of %s was tried", what)
		}
	}
}

// diskFails gives b a failing disk, and changes leaders until the disk has failed.
func diskFails(t *testing.T, c *cluster, failAt int, fault error) string {
	t.Helper()
	c.kill("b")
	c.ids["b"] = onNewDisk(c, "b", fmt.Sprintf("disk-%d", failAt))
	bad := newFaultyDisk(failAt, fault)
	b, err := c.tryStart("b", t.TempDir(), bad)
	if err != nil {
		if failAt > 1 || !errors.Is(err, ErrDisk) || !errors.Is(err, fault) {
			t.Fatal(err)
		}
		return bad.what
	}
	if err := c.leader().AddVoter(t.Context(), "b", b.opts.Incarnation); err != nil {
		t.Fatal(err)
	}
	committed := map[int]bool{}
	var fatal error
	for i := 0; i < 60 && fatal == nil; i++ {
		for _, m := range c.nodes {
			// a request to a Raft that is about to fail gets no answer, and would outlive the
			// test's bubble
			synctest.Wait()
			if m.Leads() && m.VerifyQuorum(t.Context()) == nil {
				synctest.Wait()
				if outcome, _ := m.Propose(t.Context(), mark(i)); outcome == core.Done {
					committed[i] = true
				}
				synctest.Wait()
				to := core.NodeName("b")
				if m == b {
					to = "a"
				}
				// may fail, because the disk may have failed already
				m.TransferLeadership(t.Context(), to)
				break
			}
		}
		select {
		case fatal = <-b.Fatal():
		case <-time.After(500 * time.Millisecond):
		}
	}
	if !errors.Is(fatal, ErrDisk) || !errors.Is(fatal, fault) {
		t.Fatalf("fatal is %v after %d writes", fatal, bad.writes)
	}
	time.Sleep(3 * time.Second) // until the others have elected a leader
	if b.Leads() {
		t.Error("it still leads")
	}
	if outcome, _ := b.Propose(t.Context(), mark(98)); outcome == core.Done {
		t.Error("it still commits")
	}
	c.kill("b")
	mustPropose(t, c.leader(), 99)
	for i := range committed {
		if !marked(c.leader().State(), i) {
			t.Errorf("mark %d was acknowledged and is gone", i)
		}
	}
	return bad.what
}

// TestSnapshotFails: a failed write of a snapshot ends the node's part in the group too, at each
// step.
func TestSnapshotFails(t *testing.T) {
	for step := range 3 {
		run(t, 3, func(t *testing.T, c *cluster) {
			m := c.leader()
			store := &guardedSnapshots{&fullSnapshots{step: step}, m.disk, &m.fsm.started}
			sink, err := store.Create(raft.SnapshotVersionMax, 1, 1, raft.Configuration{}, 1, m.trans)
			if err == nil {
				err = snapshot{m.State()}.Persist(sink)
			}
			if !errors.Is(err, ErrDisk) || !errors.Is(err, unix.ENOSPC) {
				t.Errorf("step %d: %v", step, err)
			}
			if fatal := <-m.Fatal(); !errors.Is(fatal, ErrDisk) {
				t.Errorf("step %d: fatal is %v", step, fatal)
			}
			c.kill(m.opts.Self)
			mustPropose(t, c.leader(), 1)
		})
	}
}

type fullSnapshots struct {
	raft.SnapshotStore
	step int
}

func (s *fullSnapshots) Create(raft.SnapshotVersion, uint64, uint64, raft.Configuration, uint64, raft.Transport) (raft.SnapshotSink, error) {
	if s.step == 0 {
		return nil, unix.ENOSPC
	}
	return &fullSink{step: s.step}, nil
}

type fullSink struct {
	raft.SnapshotSink
	step int
}

func (s *fullSink) Write(b []byte) (int, error) {
	if s.step == 1 {
		return 0, unix.ENOSPC
	}
	return len(b), nil
}

func (s *fullSink) Close() error  { return unix.ENOSPC }
func (s *fullSink) Cancel() error { return nil }

// TestUnknownCommandHalts: a member that can't apply a committed command halts and does not skip
// it.
func TestUnknownCommandHalts(t *testing.T) {
	halts(t, `{"kind":"from-the-future","at":1,"wall":"2026-01-01T00:00:00Z","by":"a","body":{}}`)
}

// TestOldVersionHalts: a member whose level is too low halts before it meets an unknown command.
func TestOldVersionHalts(t *testing.T) {
	halts(t, fmt.Sprintf(`{"kind":"finalize","at":1,"wall":"2026-01-01T00:00:00Z","by":"a","body":{"Level":%d}}`, core.Level+1))
}

func halts(t *testing.T, entry string) {
	t.Helper()
	run(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader()
		future := l.raft.Apply([]byte("\x01"+entry), time.Second)
		go future.Error()
		time.Sleep(5 * time.Second)
		halted := 0
		for name, m := range c.nodes {
			select {
			case err := <-m.Fatal():
				halted++
				if !errors.Is(err, ErrHalt) {
					t.Errorf("node %s: %v", name, err)
				}
			default:
				// it does not know that the command is committed, because no other member is left
			}
			if m.Leads() {
				t.Errorf("node %s leads", name)
			}
		}
		if halted < 2 {
			t.Errorf("%d nodes halted", halted)
		}
	})
}

// stuckDisk is a disk whose library panicked and still has its lock.
type stuckDisk struct {
	*faultyDisk
	end chan struct{}
}

func (d stuckDisk) open(dir string) (raft.LogStore, raft.StableStore, raft.SnapshotStore, func() error, error) {
	logs, stable, snaps, _, err := d.faultyDisk.open(dir)
	return logs, stable, snaps, func() error { <-d.end; return nil }, err
}

// TestStopOfAStuckLog: a log that can't be closed does not block the end of the daemon.
func TestStopOfAStuckLog(t *testing.T) {
	run(t, 2, func(t *testing.T, c *cluster) {
		d := stuckDisk{newFaultyDisk(0, nil), make(chan struct{})}
		defer close(d.end)
		c.kill("b")
		m := c.start("b", t.TempDir(), d)
		delete(c.nodes, "b")
		stopped := make(chan error, 1)
		go func() { stopped <- m.Stop() }()
		select {
		case err := <-stopped:
			if err == nil || !strings.Contains(err.Error(), "close log") {
				t.Errorf("stopped with %v", err)
			}
		case <-time.After(time.Minute):
			t.Error("it never stops")
		}
		if err := errors.Join(m.node.Close(), m.mux.Close()); err != nil {
			t.Error(err)
		}
	})
}

// onSlowDisk makes b the leader, on a disk whose writes the test can delay.
func onSlowDisk(t *testing.T, c *cluster) (*member, *faultyDisk) {
	t.Helper()
	c.kill("b")
	c.ids["b"] = onNewDisk(c, "b", "slow-disk")
	d := newFaultyDisk(0, nil)
	b := c.start("b", t.TempDir(), d)
	if err := c.leader().AddVoter(t.Context(), "b", b.opts.Incarnation); err != nil {
		t.Fatal(err)
	}
	time.Sleep(2 * time.Second)
	if err := c.leader().TransferLeadership(t.Context(), "b"); err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Second)
	if c.leader() != b {
		t.Fatal("b does not lead")
	}
	return b, d
}

// hang blocks every write until the returned function is called.
func (d *faultyDisk) hang() (end func()) {
	ended := make(chan struct{})
	wait := func() { <-ended }
	d.wait.Store(&wait)
	return sync.OnceFunc(func() {
		d.wait.Store(nil)
		close(ended)
	})
}

// TestLeaderHangs: if a leader's disk hangs, another node leads before the leases that it
// acknowledged have ended. The old leader decides nothing meanwhile, and follows after its write
// has ended.
func TestLeaderHangs(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		b, disk := onSlowDisk(t, c)
		mustPropose(t, b, 0) // the first one of a term waits for the barrier
		time.Sleep(time.Second)
		end := disk.hang()
		defer func() { end(); c.nodes["b"] = b }()
		began := time.Now()
		var wait sync.WaitGroup
		wait.Go(func() {
			if outcome, _ := b.Propose(t.Context(), mark(1)); outcome != core.Unknown {
				t.Errorf("what was being written is %v", outcome)
			}
		})
		delete(c.nodes, "b")
		next := c.leader()
		// what is left of a lease of 3 s when its leader is lost, see core.Timing
		const left = 2250 * time.Millisecond
		if took := time.Since(began); took > left {
			t.Errorf("another led after %v", took)
		}
		b.lead.mu.Lock()
		if b.lead.ctx != nil {
			t.Error("the old leader still decides")
		}
		b.lead.mu.Unlock()
		mustPropose(t, next, 2)
		time.Sleep(20 * time.Second)
		end()
		wait.Wait()
		c.nodes["b"] = b
		time.Sleep(15 * time.Second) // the leader retries at growing intervals
		mustPropose(t, b, 3)
		if s := b.State(); b.Leads() || marked(s, 1) || !marked(s, 2) || !marked(s, 3) {
			t.Errorf("it leads: %t; it has the unacknowledged mark: %t, that of the next leader: %t", b.Leads(), marked(s, 1), marked(s, 2))
		}
	})
}

// TestFollowerHangs: a follower whose disk hangs does not delay the others, and catches up.
func TestFollowerHangs(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		b, disk := onSlowDisk(t, c)
		if err := b.TransferLeadership(t.Context(), "a"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		leader := c.leader()
		term := leader.Term()
		end := disk.hang()
		defer end()
		for i := range 10 {
			mustPropose(t, leader, i)
			time.Sleep(time.Second)
		}
		if err := leader.VerifyQuorum(t.Context()); err != nil || leader.Term() != term {
			t.Errorf("term %d after %d, %v", leader.Term(), term, err)
		}
		end()
		time.Sleep(15 * time.Second)
		if !marked(b.State(), 9) {
			t.Error("it did not catch up")
		}
	})
}

// TestSlowDisk: a slow disk costs no leadership, with two fsyncs of 300 ms for each entry.
func TestSlowDisk(t *testing.T) {
	run(t, 3, func(t *testing.T, c *cluster) {
		b, disk := onSlowDisk(t, c)
		term := b.Term()
		slow := func() { time.Sleep(600 * time.Millisecond) }
		disk.wait.Store(&slow)
		for i := range 20 {
			mustPropose(t, b, i)
		}
		if !b.Leads() || b.Term() != term {
			t.Errorf("leads: %t, term %d after %d", b.Leads(), b.Term(), term)
		}
		disk.wait.Store(nil)
	})
}

// TestSlowerDisk: with disks so slow that a leader yields again and again, one of the nodes still
// decides. A single node remains leader.
func TestSlowerDisk(t *testing.T) {
	for _, c := range []struct {
		alone bool
		write time.Duration
	}{{false, 900 * time.Millisecond}, {true, 900 * time.Millisecond}, {true, 3 * time.Second}} {
		run(t, 3, func(t *testing.T, cl *cluster) {
			b, disk := onSlowDisk(t, cl)
			if c.alone {
				if err := errors.Join(b.Remove(t.Context(), "a"), b.Remove(t.Context(), "c")); err != nil {
					t.Fatal(err)
				}
			}
			slow := func() { time.Sleep(c.write) }
			disk.wait.Store(&slow)
			defer disk.wait.Store(nil)
			for i := range 5 {
				mustPropose(t, b, i)
			}
			led := make(chan struct{})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_ = b.RunWhileLeading(ctx, func(context.Context, Leadership) { close(led); cancel() })
			select {
			case <-led:
			default:
				t.Errorf("%+v: no leader decides", c)
			}
		})
	}
}

// TestHangsForGood: a disk that hangs for good ends the node's part in the group like one that
// fails. Stop does not wait for it.
func TestHangsForGood(t *testing.T) {
	for _, after := range []time.Duration{writeTimeout / 2, 2 * writeTimeout} {
		run(t, 3, func(t *testing.T, c *cluster) {
			b, disk := onSlowDisk(t, c)
			end := disk.hang()
			defer end()
			delete(c.nodes, "b")
			_, _ = b.Propose(t.Context(), mark(1))
			time.Sleep(after)
			var fatal error
			select {
			case fatal = <-b.Fatal():
			default:
			}
			if errors.Is(fatal, ErrDisk) != (after > writeTimeout) {
				t.Errorf("after %v fatal is %v", after, fatal)
			}
			began := time.Now()
			_ = b.Stop() // returns what it did not wait for
			if err := errors.Join(b.node.Close(), b.mux.Close()); err != nil {
				t.Error(err)
			}
			if took := time.Since(began); took > 2*closeTimeout+time.Second {
				t.Errorf("a stop took %v", took)
			}
		})
	}
}
