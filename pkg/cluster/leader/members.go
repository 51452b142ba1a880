package leader

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/replica"
	"github.com/keepone-ha/keepone/pkg/core"
)

const (
	membersEvery   = time.Second
	membersNext    = 20 * time.Millisecond // after a change: a growing cluster must not have two voters for long
	membersTimeout = 5 * time.Second
	// voteGracePeriod is how long a member that does not respond keeps its vote. It is longer than a reboot takes
	// to begin, and than any restart of the daemon.
	voteGracePeriod = 30 * time.Second
)

// keepMembers makes Raft's configuration follow the members of the cluster, one change at a time.
func (l *Leader) keepMembers(ctx context.Context) {
	for ctx.Err() == nil {
		wait := membersEvery
		changed, err := l.changeMembers(ctx)
		switch {
		case ctx.Err() != nil:
		case err != nil:
			l.cfg.Log.Warn("change Raft's members: trying again", "err", err)
		case changed:
			wait = membersNext
		}
		_ = clock.Pause(ctx, boottime.Together(l.cfg.BootTime(), wait))
	}
}

// changeMembers makes the next change: it adds a node that joined, removes one that left, or moves
// a vote.
func (l *Leader) changeMembers(ctx context.Context) (changed bool, err error) {
	ctx, cancel := clock.WithTimeout(ctx, membersTimeout)
	defer cancel()
	state, members := l.cfg.Replica.State(), l.cfg.Members.Members()
	incarnations := map[core.NodeName]string{}
	for _, m := range members {
		incarnations[m.Name] = m.Incarnation
	}
	for _, name := range state.NodeNames() {
		node := state.Nodes[name]
		if is, ok := incarnations[name]; !ok || is != node.Incarnation {
			l.cfg.Log.Info("adding member", "node", string(name))
			return true, l.cfg.Members.AddNonvoter(ctx, name, node.Incarnation)
		}
	}
	for _, m := range members {
		if _, ok := state.Nodes[m.Name]; !ok && len(state.Nodes) > 0 {
			l.cfg.Log.Info("removing member", "node", string(m.Name))
			return true, l.cfg.Members.Remove(ctx, m.Name)
		}
	}
	view := l.view(state)
	statusOf := func(name core.NodeName) replica.VoterStatus { return voterStatus(state, view, name) }
	change := replica.PlanVoters(members, l.cfg.Self, statusOf)
	if change == nil {
		return false, nil
	}
	l.cfg.Log.Info("changing voters", "node", string(change.Name), "votes", change.Promote)
	if change.Promote {
		return true, l.cfg.Members.AddVoter(ctx, change.Name, incarnations[change.Name])
	}
	return true, l.cfg.Members.Demote(ctx, change.Name)
}

// voterStatus returns what the leader knows of a member as a voter. A node whose guard runs without its daemon gets no
// vote, because after `keepone recover` two votes with one daemon have no quorum. A daemon that restarts
// and a node that reboots keep their vote.
func voterStatus(state core.State, view core.View, name core.NodeName) replica.VoterStatus {
	spec, node := state.Spec.Node(name), view.Nodes[name]
	return replica.VoterStatus{
		Available: view.CanVote(name),
		Lost:      !view.CanVote(name) && max(node.Silent, node.DaemonSilent) >= voteGracePeriod,
		Witness:   spec != nil && spec.Witness,
	}
}
