package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keepone-ha/keepone/pkg/core"
)

// maxVoters is the maximum number of voters. More voters would slow down each commit, and rarely
// help, because more than two failures at once are rare.
const maxVoters = 5

// Member is one server in Raft's configuration.
type Member struct {
	Name        core.NodeName
	Incarnation string
	Voter       bool
}

func (m Member) id() raft.ServerID { return serverID(m.Name, m.Incarnation) }

func (r *Replica) servers() []raft.Server {
	f := r.raft.GetConfiguration()
	if f.Error() != nil {
		return nil
	}
	return f.Configuration().Servers
}

// Members returns Raft's configuration as this node knows it, sorted by name.
func (r *Replica) Members() []Member {
	var all []Member
	for _, s := range r.servers() {
		all = append(all, Member{nameOf(s.ID), incarnationOf(s.ID), s.Suffrage == raft.Voter})
	}
	slices.SortFunc(all, func(a, b Member) int { return strings.Compare(string(a.id()), string(b.id())) })
	return all
}

// othersVote reports whether there is another voter.
func (r *Replica) othersVote() bool {
	return r.raft != nil && slices.ContainsFunc(r.servers(), func(s raft.Server) bool { return s.ID != r.id && s.Suffrage == raft.Voter })
}

// AddNonvoter adds the node as a member that gets the log and does not vote. It first removes an
// earlier incarnation of the node, whose votes and log are lost. Only the leader can do this.
func (r *Replica) AddNonvoter(ctx context.Context, name core.NodeName, incarnation string) error {
	return r.add(ctx, name, incarnation, r.raft.AddNonvoter)
}

// AddVoter is AddNonvoter for a member with a vote. It also gives an existing member a vote.
func (r *Replica) AddVoter(ctx context.Context, name core.NodeName, incarnation string) error {
	return r.add(ctx, name, incarnation, r.raft.AddVoter)
}

type addFunc func(raft.ServerID, raft.ServerAddress, uint64, time.Duration) raft.IndexFuture

func (r *Replica) add(ctx context.Context, name core.NodeName, incarnation string, add addFunc) error {
	id := serverID(name, incarnation)
	for _, m := range r.Members() {
		if m.Name == name && m.Incarnation != incarnation {
			if err := r.waitForWrite(ctx, func() raft.Future { return r.raft.RemoveServer(m.id(), 0, proposeTimeout) }); err != nil {
				return fmt.Errorf("remove earlier member %s: %w", m.id(), err)
			}
		}
	}
	if err := r.waitForWrite(ctx, func() raft.Future { return add(id, raft.ServerAddress(name), 0, proposeTimeout) }); err != nil {
		return fmt.Errorf("add member %s: %w", id, err)
	}
	return nil
}

// Demote removes a member's vote. Only the leader can do this.
func (r *Replica) Demote(ctx context.Context, name core.NodeName) error {
	return r.forEachMember(ctx, name, "remove vote of", r.raft.DemoteVoter)
}

// Remove removes all incarnations of a node from Raft. Only the leader can do this. A leader that
// removes itself steps down. It returns nil if the node is not a member.
func (r *Replica) Remove(ctx context.Context, name core.NodeName) error {
	return r.forEachMember(ctx, name, "remove member", r.raft.RemoveServer)
}

func (r *Replica) forEachMember(ctx context.Context, name core.NodeName, what string,
	f func(raft.ServerID, uint64, time.Duration) raft.IndexFuture,
) error {
	var errs []error
	for _, m := range r.Members() {
		if m.Name != name {
			continue
		}
		if err := r.waitForWrite(ctx, func() raft.Future { return f(m.id(), 0, proposeTimeout) }); err != nil {
			errs = append(errs, fmt.Errorf("%s %s: %w", what, m.id(), err))
		}
	}
	return errors.Join(errs...)
}

// VoterChange is one step towards the right set of voters.
type VoterChange struct {
	Name    core.NodeName
	Promote bool // false: remove its vote
}

// VoterStatus is what the leader knows about a member as a voter. The member's daemon votes, not
// its guard.
type VoterStatus struct {
	Available bool // its daemon responds now, so that it may get a vote
	Lost      bool // its daemon has not responded for so long that another member may get its vote
	Witness   bool // preferred as voter, because it runs no services
}

// PlanVoters returns the next step towards 1, 3 or 5 voters that are up, or nil if nothing has to
// change. An even number needs one more vote for a quorum and survives no more failures. A lost
// voter keeps its vote until another member can take it. The leader always keeps its vote, because
// it would have to step down first.
func PlanVoters(members []Member, leader core.NodeName, of func(core.NodeName) VoterStatus) *VoterChange {
	var others, lost, spare []Member
	for _, m := range members {
		switch standing := of(m.Name); {
		case m.Name == leader:
		case !m.Voter && standing.Available:
			spare = append(spare, m)
		case m.Voter && standing.Lost:
			lost = append(lost, m)
		case m.Voter:
			others = append(others, m)
		}
	}
	slices.SortStableFunc(spare, func(a, b Member) int {
		switch {
		case of(a.Name).Witness == of(b.Name).Witness:
			return strings.Compare(string(a.Name), string(b.Name))
		case of(a.Name).Witness:
			return -1
		default:
			return 1
		}
	})
	want := min(maxVoters, (len(members)-1)|1) // 1, 1, 3, 3, 5, 5, ...
	have := 1 + len(others) + len(lost)        // the leader's own vote
	switch {
	case have > want && len(lost) > 0:
		return &VoterChange{Name: lost[0].Name}
	case have > want && len(others) > 0:
		return &VoterChange{Name: others[len(others)-1].Name}
	case have < want && len(spare) > have%2:
		// add two voters in turn, or one to an even number: a single new one would be half of two
		// votes
		return &VoterChange{Name: spare[0].Name, Promote: true}
	case have == want && len(lost) > 0 && len(spare) > 0:
		return &VoterChange{Name: lost[0].Name} // the next step adds another voter
	}
	return nil
}
