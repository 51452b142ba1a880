package leader

import (
	"context"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/cluster/replica"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Guard is the guard of this node. Together with all others it can extend leases without a leader, see
// docs/dev/decisions/0047-pause.md.
type Guard interface {
	// WithholdConsent keeps it from doing that, until allow is called or this daemon exits.
	WithholdConsent() (allow func(), err error)
	// UpdateMembers gives it the members of the current State.
	UpdateMembers() error
}

// Restrain keeps the guard from extending a lease that this node counts as a leader (I5). It must be called before
// Run, if the guard is ever given a list of members.
func (l *Leader) Restrain(g Guard) {
	l.cfg.Raft = restrainingRaft{l.cfg.Raft, l, g}
	l.cfg.Members = restrainingMembers{l.cfg.Members, g}
}

type restrainingRaft struct {
	Raft
	leader *Leader
	guard  Guard
}

// RunWhileLeading implements Raft. If the consent can't be withheld, Raft calls again.
func (r restrainingRaft) RunWhileLeading(ctx context.Context, f func(context.Context, replica.Leadership)) error {
	return r.Raft.RunWhileLeading(ctx, func(ctx context.Context, leadership replica.Leadership) {
		allow, err := r.guard.WithholdConsent()
		if err != nil {
			r.leader.cfg.Log.Error("this node can't act as the leader: trying again; if that lasts, restart keeponed", "err", err)
			return
		}
		defer allow()
		leadership.BarrierPassed = r.leader.cfg.BootTime() // I5: the guard may have consented until now
		f(ctx, leadership)
	})
}

type restrainingMembers struct {
	raftMembers
	guard Guard
}

// raftMembers can be embedded. A field with the name Members would hide the method.
type raftMembers = Members

// AddVoter implements Members. I5: a holder may not know the node, and would not ask its guard. This node's guard
// must refuse such a holder before the node can lead.
func (m restrainingMembers) AddVoter(ctx context.Context, name core.NodeName, incarnation string) error {
	if err := m.guard.UpdateMembers(); err != nil {
		return fmt.Errorf("give %s a vote: %w", name, err)
	}
	return m.raftMembers.AddVoter(ctx, name, incarnation)
}
