package replica

import (
	"context"
	"time"
)

// setHeartbeatInterval sets Raft's timeouts so that a leader sends heartbeats after 0.1 to 0.2 of
// its lease, which is the election timeout at its start. Followers wait for one to two election
// timeouts.
//
// Raft derives the interval from the leader's own heartbeat timeout, which has no other use on a
// leader. In an idle cluster these heartbeats would cost more than everything else. So Raft's own
// timers then only replace sendIdleHeartbeats if that is late.
func (r *Replica) setHeartbeatInterval() {
	r.reloading.Lock()
	defer r.reloading.Unlock()
	leads := r.Leads()
	timeout := r.electionTimeout()
	if leads {
		timeout = r.lease
	}
	idle := leads && r.idle.Load()
	if idle {
		timeout = max(r.lease, 8*r.shortestTimeout())
	}
	now := r.raft.ReloadableConfig()
	now.HeartbeatTimeout = timeout
	now.ElectionTimeout = max(timeout, r.campaignTime())
	if idle && r.expectsWrites.Load() {
		now.HeartbeatTimeout = r.lease
	}
	if err := r.raft.ReloadConfig(now); err != nil {
		r.opts.Logger.Warn("heartbeat interval not changed", "node", string(r.opts.Self), "err", err)
	}
	if leads {
		r.heartbeat.Reset(0) // Raft uses the new interval after its next heartbeat
	}
}

// busyHeartbeat returns the longest interval between Raft's own heartbeats in a cluster that is not idle.
func (r *Replica) busyHeartbeat() time.Duration { return r.lease / 5 }

// prepareWrite makes an idle leader use Raft's own heartbeats until its writes are over. Those of sendIdleHeartbeats need
// Raft's main loop, so the followers would hear nothing during a slow write.
func (r *Replica) prepareWrite(ctx context.Context) {
	r.writesOver.Reset(r.lease)
	if !r.expectsWrites.Swap(true) && r.idle.Load() {
		r.setHeartbeatInterval()
		_ = r.VerifyQuorum(ctx) // this heartbeat begins the short interval. Without a quorum the write fails
	}
}

// checkWritesOver undoes prepareWrite, unless a write is still in progress. A follower always expects writes, because it
// begins with one if it is elected.
func (r *Replica) checkWritesOver() {
	if r.disk.writing.Load() > 0 {
		r.writesOver.Reset(r.lease)
		return
	}
	r.expectsWrites.Store(!r.Leads())
	r.setHeartbeatInterval()
}

// shortestTimeout returns the shorter of this leader's lease and the current election timeout, which
// newer members use. A longer time without heartbeats could end its leadership.
func (r *Replica) shortestTimeout() time.Duration {
	return min(r.lease, time.Duration(r.election.Load()))
}

// SetIdle sets whether the cluster is idle. A leader sends fewer heartbeats while it is. During a
// failover it must not lose its leadership because one busy member responds late.
func (r *Replica) SetIdle(idle bool) {
	if r.idle.Swap(idle) == idle {
		return
	}
	select {
	case r.timeoutChanged <- struct{}{}:
	default:
	}
}

// sendIdleHeartbeats sends a heartbeat to all followers at once when none was sent for a while. Raft
// has a timer for each follower instead, and each of them would wake this process. A round of
// VerifyQuorum is such a heartbeat, and postpones the next one.
func (r *Replica) sendIdleHeartbeats() {
	defer r.wait.Done()
	defer r.heartbeat.Stop()
	for {
		select {
		case <-r.heartbeat.C:
			_ = r.VerifyQuorum(context.Background()) // bounded by itself; Raft notices a lost quorum
		case <-r.stopping:
			return
		}
	}
}

// scheduleIdleHeartbeat is called with each round of VerifyQuorum. The next heartbeat follows after
// two thirds of the time in which a follower has to hear one. By default that is once between two
// rounds for the acknowledgements of guards.
func (r *Replica) scheduleIdleHeartbeat() {
	if r.idle.Load() {
		r.heartbeat.Reset(2 * r.shortestTimeout() / 3)
	}
}
