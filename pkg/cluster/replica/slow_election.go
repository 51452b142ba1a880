package replica

import (
	"time"

	"github.com/hashicorp/raft"
)

// This file lets an election finish on slow disks. With a fixed timeout, each candidate would give up before the votes for it
// are stored.

// slowestVoteWrite is the longest write for which an election is extended.
const slowestVoteWrite = 3 * time.Second

// noteVoteWrite adapts this node's timeout as a candidate to a write of a term or a vote.
func (r *Replica) noteVoteWrite(took time.Duration) {
	if !r.fsm.started.Load() || r.Leader() != "" {
		return
	}
	previous := time.Duration(r.lastVoteWrite.Swap(int64(took)))
	usual := min(took, previous, slowestVoteWrite) // a single stall must not delay a failover
	r.campaign.Store(int64(writesPerElection * usual))
	r.setHeartbeatInterval()
}

// forgetVoteWrites restores the configured timeout after an election.
func (r *Replica) forgetVoteWrites() {
	r.lastVoteWrite.Store(0)
	r.campaign.Store(0)
	r.setHeartbeatInterval()
}

// RequestVote repeats a request that has timed out, for as long as the election is extended. Raft sends it only once, and a
// voter responds after three writes. A repeated request needs none.
func (t *transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest,
	resp *raft.RequestVoteResponse,
) error {
	began := time.Now()
	for {
		sent := time.Now()
		err := onLiveConnection(func() error { return t.NetworkTransport.RequestVote(id, target, args, resp) })
		if !hasTimedOut(sent, err) || time.Since(began) > t.campaign() {
			return err
		}
	}
}

// campaignTime returns how long an election needs on this node's disk, or 0 if none is in progress.
func (r *Replica) campaignTime() time.Duration {
	select {
	case <-r.stopping: // Raft's shutdown waits for RequestVote
		return 0
	default:
		return time.Duration(r.campaign.Load())
	}
}
