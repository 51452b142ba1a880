package leader

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/replica"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

const arrived = boottime.Time(time.Hour)

func heartbeat(boot core.BootID, seq uint64) guard.Arrival {
	return guard.Arrival{At: arrived, Heartbeat: guard.Heartbeat{Node: "b", BootID: boot, Seq: seq, Sent: 1}}
}

// acknowledge sends the answer to a heartbeat, if there is one.
func (f *fake) acknowledge(l *Leader, a guard.Arrival) {
	if ack, ok := l.Acknowledge(a); ok {
		f.acks = append(f.acks, ack)
	}
}

// TestAckNeedsQuorum: a heartbeat is acknowledged only if the quorum was verified after it arrived
// (I5).
func TestAckNeedsQuorum(t *testing.T) {
	for _, quorum := range []error{nil, errors.New("no quorum")} {
		synctest.Test(t, func(t *testing.T) {
			f := newFake(t)
			f.quorum = quorum
			l := f.leader()
			ctx, cancel := clock.WithCancel(t.Context())
			join := clock.Go(ctx, l.acknowledge)
			l.Heard(heartbeat("b1", 1))
			time.Sleep(time.Second)
			cancel()
			join()
			if got := len(f.acks) == 1; got != (quorum == nil) || f.verified != 1 {
				t.Errorf("quorum %v: %d acks, verified %d times", quorum, len(f.acks), f.verified)
			}
		})
	}
}

// TestAcksShareQuorum: all heartbeats until the next check is due share it. A new grant does not
// wait.
func TestAcksShareQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t)
		l := f.leader()
		ctx, cancel := clock.WithCancel(t.Context())
		join := clock.Go(ctx, l.acknowledge)
		every := f.state.Spec.Timing.AckInterval()
		l.Heard(heartbeat("b1", 1))
		synctest.Wait()
		for seq := range uint64(3) {
			l.Heard(heartbeat("b1", 2+seq))
		}
		time.Sleep(every / 4)
		if len(f.acks) != 1 {
			t.Errorf("%d acks before the next check is due", len(f.acks))
		}
		l.acks.again("b")
		synctest.Wait()
		if len(f.acks) != 2 || f.acks[1].Seq != 4 {
			t.Errorf("acks after a new grant: %+v", f.acks)
		}
		cancel()
		join()
	})
}

// TestAckAfterSilence: a node that was silent, or had another leader, gets its acknowledgement at once.
// Its lease may end before the next regular check.
func TestAckAfterSilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t)
		l := f.leader()
		ctx, cancel := clock.WithCancel(t.Context())
		join := clock.Go(ctx, l.acknowledge)
		every := f.state.Spec.Timing.AckInterval()
		first, second, other := heartbeat("b1", 1), heartbeat("b1", 2), heartbeat("a1", 1)
		other.Heartbeat.Node = "a"
		second.At = first.At.Add(3 * every)
		l.Heard(first)
		synctest.Wait()
		time.Sleep(3 * every)
		l.Heard(other) // takes the regular check
		synctest.Wait()
		l.Heard(second)
		synctest.Wait()
		if last := f.acks[len(f.acks)-1]; last.Seq != 2 {
			t.Errorf("the node waits for its acknowledgement: %+v", f.acks)
		}
		cancel()
		join()
	})
}

// TestAckAfterTheBarrier: a heartbeat arrives between the election and the barrier, and gets no acknowledgement. The next
// one does not wait for the regular check, because the lease has been running out since the last leader's acknowledgement.
func TestAckAfterTheBarrier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t)
		l := f.leader()
		f.term++
		ctx, cancel := clock.WithCancel(t.Context())
		join := clock.Go(ctx, l.acknowledge)
		l.Heard(heartbeat("b1", 1))
		synctest.Wait()
		end := l.begin(ctx, replica.Leadership{Term: f.term, BarrierPassed: arrived}, f.state)
		l.Heard(heartbeat("b1", 2))
		synctest.Wait()
		if len(f.acks) != 1 || f.acks[0].Seq != 2 {
			t.Errorf("acknowledgements right after the barrier: %+v", f.acks)
		}
		cancel()
		end()
		join()
	})
}

// TestAckNames: an ack names the grants of the boot that was heard (I4), and none that is being
// fenced (I3).
func TestAckNames(t *testing.T) {
	f := newFake(t)
	l := f.leader()
	f.acknowledge(l, heartbeat("b0", 1))
	if len(f.acks) != 0 {
		t.Errorf("a boot that is not committed has an ack: %+v", f.acks)
	}
	f.acknowledge(l, heartbeat("b1", 2))
	if len(f.acks) != 1 || len(f.acks[0].Grants) != 1 || f.acks[0].Term != firstTerm || f.acks[0].Maintenance != 0 {
		t.Fatalf("acks: %+v", f.acks)
	}
	f.apply(core.OrderFence{Node: "b", BootID: "b1", Targets: []core.Target{{Service: "one", Epoch: 1}}, Executor: "a"})
	f.acknowledge(l, heartbeat("b1", 3))
	if len(f.acks) != 2 || len(f.acks[1].Grants) != 0 {
		t.Errorf("the lease of a service that is being fenced is renewed: %+v", f.acks)
	}
}

// TestAckOfMaintenance: an ack has maintenance mode only after State has that the holder may run
// without a lease (I5).
func TestAckOfMaintenance(t *testing.T) {
	f := newFake(t)
	l := f.leader()
	f.apply(core.AddRequest{RequestKind: core.RequestMaintenance, For: time.Hour})
	f.acknowledge(l, heartbeat("b1", 1))
	f.apply(core.AcceptMaintenance{Node: "b", BootID: "b1"})
	f.acknowledge(l, heartbeat("b1", 2))
	if len(f.acks) != 2 || f.acks[0].Maintenance != 0 || f.acks[1].Maintenance == 0 {
		t.Errorf("acks: %+v", f.acks)
	}
}

// TestAckIsNoted: the ledger has an ack before it is sent. Otherwise the leader could call the
// lease over first (I5).
func TestAckIsNoted(t *testing.T) {
	f := newFake(t)
	l := f.leader()
	if _, ok := l.Acknowledge(heartbeat("b1", 1)); !ok {
		t.Fatal("no ack")
	}
	f.apply(core.Contained{Service: "one", Epoch: 1, BootID: "b1"})
	if over := l.cfg.Observer.View(f.state, arrived.Add(time.Second), nil).LeaseOver; len(over) != 0 {
		t.Errorf("leases that were just renewed are over: %v", over)
	}
	l.cfg.Observer.EndTerm(firstTerm)
	if _, ok := l.Acknowledge(heartbeat("b1", 2)); ok {
		t.Error("a node that does not lead acknowledges")
	}
}

// TestNoAckBeforeTheBarrier: this node lost its leadership and won it again before its duties of
// the first term have ended. Its State may lack what was committed in between. So it acknowledges
// nothing before the barrier of the new term (I5).
func TestNoAckBeforeTheBarrier(t *testing.T) {
	f := newFake(t)
	l := f.leader()
	f.term += 2
	if _, ok := l.Acknowledge(heartbeat("b1", 1)); ok {
		t.Error("acknowledged with the ledger of an earlier term")
	}
	l.cfg.Observer.BeginTerm(f.term, arrived, f.state.Spec.Timing)
	if _, ok := l.Acknowledge(heartbeat("b1", 2)); !ok {
		t.Error("no ack after the barrier")
	}
}

// TestAckRacesFence: a fence that is ordered while an ack is made counts on the lease as it was
// (I3).
func TestAckRacesFence(t *testing.T) {
	f := newFake(t)
	l := f.leader()
	f.read = func() {
		f.read = nil
		f.apply(core.OrderFence{Node: "b", BootID: "b1", Targets: []core.Target{{Service: "one", Epoch: 1}}, Executor: "a"})
	}
	if ack, ok := l.Acknowledge(heartbeat("b1", 1)); ok {
		t.Errorf("renewed after the fence was ordered: %+v", ack)
	}
}

// TestLateCopy: a heartbeat that a slow link delivers late does not replace a newer one. The guard
// would refuse its ack (I5).
func TestLateCopy(t *testing.T) {
	l := newFake(t).leader()
	for _, seq := range []uint64{7, 9, 8, 9} {
		l.Heard(heartbeat("b1", seq))
	}
	if waiting := l.acks.take(); len(waiting) != 1 || waiting[0].Heartbeat.Seq != 9 {
		t.Errorf("waiting for an ack: %+v, want heartbeat 9 alone", waiting)
	}
}
