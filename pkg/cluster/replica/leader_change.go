package replica

import "github.com/hashicorp/raft"

// LeaderChanged returns a channel for one reader, which gets a value when Leader may return another node. Watch does not show
// that, because a new leader need not commit a command.
func (r *Replica) LeaderChanged() <-chan struct{} { return r.newLeader }

// observeLeaders subscribes to Raft's changes of the leader. Raft drops one only while another one is pending.
func (r *Replica) observeLeaders() <-chan raft.Observation {
	changes := make(chan raft.Observation, 1)
	r.raft.RegisterObserver(raft.NewObserver(changes, false, func(o *raft.Observation) bool {
		_, isLeaderChange := o.Data.(raft.LeaderObservation)
		return isLeaderChange
	}))
	return changes
}

func (r *Replica) announceLeaders(changes <-chan raft.Observation) {
	defer r.wait.Done()
	for {
		select {
		case <-r.stopping:
			return
		case <-changes:
		}
		if r.Leader() != "" {
			r.forgetVoteWrites()
		}
		select {
		case r.newLeader <- struct{}{}:
		default: // a notification is already pending
		}
	}
}
