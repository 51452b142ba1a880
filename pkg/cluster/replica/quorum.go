package replica

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keepone-ha/keepone/pkg/base/clock"
)

// round is one check of the quorum. All callers that asked before it began share it.
type round struct {
	done chan struct{}
	err  error
}

// quorum combines concurrent calls of VerifyQuorum.
type quorum struct {
	mu      sync.Mutex
	next    *round // not started yet
	running bool
}

// VerifyQuorum returns nil if, at some time after the call, a majority of voters accepted this node
// as the leader of its term. No later leader can then have passed its barrier before the call (I5).
// Callers share a round only if it begins after their call. Otherwise VerifyQuorum returns
// ErrNotLeader or ErrNoQuorum, at the latest after two election timeouts.
func (r *Replica) VerifyQuorum(ctx context.Context) error {
	q := &r.quorum
	q.mu.Lock()
	if q.next == nil {
		q.next = &round{done: make(chan struct{})}
	}
	mine := q.next
	if !q.running {
		q.running = true
		go r.verifyRounds()
	}
	q.mu.Unlock()
	select {
	case <-mine.done:
		return mine.err
	case <-ctx.Done():
		return fmt.Errorf("verify quorum: %w: %w", ErrNoQuorum, context.Cause(ctx))
	}
}

// verifyRounds runs rounds until no caller waits.
func (r *Replica) verifyRounds() {
	q := &r.quorum
	for {
		q.mu.Lock()
		one := q.next
		q.next = nil
		if one == nil {
			q.running = false
			q.mu.Unlock()
			return
		}
		q.mu.Unlock()
		one.err = r.verifyOnce()
		close(one.done)
	}
}

// verifyOnce checks until a majority has responded to a heartbeat that was sent after the round began.
// Raft's VerifyLeader sends heartbeats at once, but it also counts responses to earlier ones. It is
// then called again.
func (r *Replica) verifyOnce() error { return r.verifySince(r.trans.clock.Add(1)) }

// quorumTimeout limits a round of VerifyQuorum. It is also the least time that a write may take before other nodes may
// lead, because the remaining leases are then still long enough for an election.
func (r *Replica) quorumTimeout() time.Duration { return 2 * r.electionTimeout() }

func (r *Replica) verifySince(began uint64) error {
	term := r.raft.CurrentTerm()
	if !r.Leads() {
		return fmt.Errorf("verify quorum: %w", ErrNotLeader)
	}
	r.scheduleIdleHeartbeat()
	ctx, cancel := context.WithTimeout(context.Background(), r.quorumTimeout())
	defer cancel()
	for {
		if err := r.awaitHeartbeats(ctx); err != nil {
			return fmt.Errorf("verify quorum: %w: %w", ErrNoQuorum, err)
		}
		agreed := r.agreed(term, began)
		if !r.Leads() || r.raft.CurrentTerm() != term {
			return fmt.Errorf("verify quorum: %w", ErrNotLeader)
		}
		if agreed {
			return nil
		}
	}
}

// awaitHeartbeats returns nil when new responses to heartbeats may have arrived. VerifyLeader needs Raft's main loop. While
// that waits for the disk, the periodic heartbeats are all there is.
func (r *Replica) awaitHeartbeats(ctx context.Context) error {
	select {
	case <-r.failed:
		return ErrStopped
	default:
	}
	if r.disk.slow.Load() > 0 {
		return clock.Pause(ctx, r.busyHeartbeat())
	}
	interval, cancel := context.WithTimeout(ctx, r.busyHeartbeat())
	defer cancel()
	err := r.waitFor(interval, r.raft.VerifyLeader)
	if errors.Is(err, context.DeadlineExceeded) {
		return ctx.Err()
	}
	return err
}

// agreed reports whether a majority of voters, with this node, has accepted it as leader of the
// term since then.
func (r *Replica) agreed(term uint64, since uint64) bool {
	voters, have := 0, 0
	for _, s := range r.servers() {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if s.ID == r.id || r.trans.agreed(s.ID, term, since) {
			have++
		}
	}
	return have > voters/2
}
