package leader

import (
	"context"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/observe"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

// quorumTimeout is the timeout of one quorum check. It is shorter than a lease, so that heartbeats that arrive meanwhile
// can still be acknowledged in time.
const quorumTimeout = time.Second

// acks queues the heartbeats that wait for an acknowledgement.
type acks struct {
	arrived chan struct{} // capacity 1; signals that a heartbeat waits
	urgent  chan struct{} // capacity 1; signals that a waiting heartbeat must not be delayed
	paused  pauseRenewals

	mu      sync.Mutex
	newest  map[core.NodeName]guard.Arrival
	waiting []guard.Arrival                 // at most one of each node
	taken   map[core.NodeName]boottime.Time // arrival of the last heartbeat that was taken for an acknowledgement
}

func newAcks() acks {
	return acks{
		arrived: make(chan struct{}, 1),
		urgent:  make(chan struct{}, 1),
		newest:  map[core.NodeName]guard.Arrival{},
		taken:   map[core.NodeName]boottime.Time{},
	}
}

// Heard records a verified heartbeat, and queues it for an acknowledgement if this node leads. It does not block.
func (l *Leader) Heard(a guard.Arrival) {
	spec := l.cfg.Replica.State().Spec
	if spec.Host(a.Heartbeat.Node) != nil {
		l.cfg.Observer.HeardHost(a)
		return
	}
	timing := spec.Timing
	l.cfg.Observer.Heard(a, timing)
	if l.acks.keep(a) && l.cfg.Raft.Leads() {
		l.acks.add(a, l.acks.overdue(a, 2*timing.AckInterval()))
	}
}

// keep remembers the newest heartbeat of a node. It returns false if the same or a newer one came
// over another link before.
func (k *acks) keep(a guard.Arrival) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	last := k.newest[a.Heartbeat.Node].Heartbeat
	if last.BootID == a.Heartbeat.BootID && a.Heartbeat.Seq <= last.Seq {
		return false
	}
	k.newest[a.Heartbeat.Node] = a
	return true
}

// add queues a heartbeat, and replaces an earlier one of the same node.
func (k *acks) add(a guard.Arrival, urgent bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	signal(k.arrived)
	if urgent {
		signal(k.urgent)
	}
	for i := range k.waiting {
		if k.waiting[i].Heartbeat.Node == a.Heartbeat.Node {
			k.waiting[i] = a
			return
		}
	}
	k.waiting = append(k.waiting, a)
}

// overdue reports whether the last acknowledgement of the node is older than limit: it was silent, or
// another node led. Its lease may end before the next regular check of the quorum.
func (k *acks) overdue(a guard.Arrival, limit time.Duration) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return a.At.Sub(k.taken[a.Heartbeat.Node]) > limit
}

// take returns the heartbeats that wait. None of them is urgent any more.
func (k *acks) take() []guard.Arrival {
	k.mu.Lock()
	defer k.mu.Unlock()
	select {
	case <-k.urgent:
	default:
	}
	all := k.waiting
	k.waiting = nil
	for _, a := range all {
		k.taken[a.Heartbeat.Node] = a.At
	}
	return all
}

// markAllOverdue makes the next heartbeat of every node urgent, at the start of a term.
func (k *acks) markAllOverdue() {
	k.mu.Lock()
	defer k.mu.Unlock()
	clear(k.taken)
	k.paused.reset()
}

// again queues a node's newest heartbeat once more, so that a new grant gets its lease now and
// not after the next heartbeat.
func (k *acks) again(name core.NodeName) {
	k.mu.Lock()
	a, ok := k.newest[name]
	k.mu.Unlock()
	if ok {
		k.add(a, true)
	}
}

// acknowledge responds to heartbeats until ctx is done. I5: the quorum is verified after a
// heartbeat has arrived and before it is acknowledged. All heartbeats since the last check share one check.
func (l *Leader) acknowledge(ctx context.Context) {
	var last time.Time // of a verified quorum
	for {
		burst, err := l.nextBurst(ctx, last)
		if err != nil {
			return
		}
		if err := l.verifyQuorum(ctx); err != nil {
			continue // I5: without a quorum the leases run out
		}
		last = clock.Now(ctx)
		for _, a := range burst {
			ack, ok := l.Acknowledge(a)
			if !ok {
				continue
			}
			if err := l.cfg.SendAck(a.Heartbeat.Node, ack); err != nil {
				l.cfg.Log.Debug("acknowledge heartbeat", "node", string(a.Heartbeat.Node), "err", err)
			}
		}
	}
}

func (l *Leader) verifyQuorum(ctx context.Context) error {
	ctx, cancel := clock.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	return l.cfg.Raft.VerifyQuorum(ctx)
}

// nextBurst waits until the next check of the quorum is due, and until there is a heartbeat. One
// check for each heartbeat would cost CPU all the time. A new grant does not wait, and neither does
// the first heartbeat of a node after a pause.
func (l *Leader) nextBurst(ctx context.Context, last time.Time) ([]guard.Arrival, error) {
	due := last.Add(l.cfg.Replica.State().Spec.Timing.AckInterval()).Sub(clock.Now(ctx))
	if due > 0 {
		if _, err := clock.Wait(ctx, boottime.Together(l.cfg.BootTime(), due), l.acks.urgent); err != nil {
			return nil, err
		}
	}
	for {
		if burst := l.acks.take(); burst != nil {
			return burst, nil
		}
		if _, err := clock.Wait(ctx, clock.Ever, l.acks.arrived, l.acks.urgent); err != nil {
			return nil, err
		}
	}
}

// Acknowledge returns the response to a heartbeat, with the grants of the boot that sent it. It returns false if
// no response may be sent. The acknowledgement is recorded with the leases before it is sent (I5). It is not sent if a
// fence was ordered meanwhile, because the fence relies on the lease as it was (I3).
func (l *Leader) Acknowledge(a guard.Arrival) (guard.Ack, bool) {
	ack, ok := observe.Ack(l.cfg.Replica.State(), a.Heartbeat, l.cfg.Raft.Term(), l.cfg.Replica.Now())
	if !ok || !l.cfg.Observer.NoteAck(a.Heartbeat.Node, ack, a.At) || !observe.AckStands(l.cfg.Replica.State(), ack) {
		return guard.Ack{}, false
	}
	ack = withoutEndedPauses(l.cfg.Replica.State(), a.Heartbeat, ack)
	l.acks.paused.add(a.Heartbeat, ack)
	return ack, true
}
