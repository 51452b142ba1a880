// Package leader contains the loops of the node that leads the Raft group. In each term it acknowledges
// heartbeats, reads the BMCs of silent nodes, commits what core.Decide returns, adds problems to
// the history, and keeps Raft's members in line with the cluster's. It waits only through pkg/base/clock, because the
// simulator runs this code in virtual time.
package leader

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/observe"
	"github.com/keepone-ha/keepone/pkg/cluster/replica"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

// Replica is the replicated state as this node knows it.
type Replica interface {
	State() core.State
	// Now returns the cluster time.
	Now() core.Time
	// Propose commits c. After the outcome Unknown, c may still be committed later.
	Propose(ctx context.Context, c core.Command) (core.Outcome, error)
}

// Raft reports who leads.
type Raft interface {
	// RunWhileLeading calls f in each term in which this node leads, after the barrier of the term:
	// all that was committed before is in State then. The context of f is cancelled when the leadership ends.
	RunWhileLeading(ctx context.Context, f func(context.Context, replica.Leadership)) error
	// Leads reports whether this node leads, as far as it knows.
	Leads() bool
	Term() uint64
	// VerifyQuorum returns nil if a majority confirmed after the call that this node leads.
	VerifyQuorum(ctx context.Context) error
	TransferLeadership(ctx context.Context, to core.NodeName) error
}

// Members is Raft's configuration.
type Members interface {
	Members() []replica.Member
	AddNonvoter(ctx context.Context, name core.NodeName, incarnation string) error
	AddVoter(ctx context.Context, name core.NodeName, incarnation string) error
	Demote(ctx context.Context, name core.NodeName) error
	Remove(ctx context.Context, name core.NodeName) error
}

// BMCs reads the BMCs of other nodes.
type BMCs interface {
	// ReadOff returns a proof if two readings, gap apart, show that the node is off.
	ReadOff(ctx context.Context, node core.NodeName, gap time.Duration) (core.Proof, error)
}

// Config contains the dependencies of a Leader.
type Config struct {
	Self     core.NodeName
	Replica  Replica
	Raft     Raft
	Members  Members
	Observer *observe.Observer
	BMCs     BMCs
	BootTime func() boottime.Time
	Wake     <-chan struct{} // a fact has changed that may change a decision

	SendAck func(core.NodeName, guard.Ack) error
	// Signs returns which services' volumes a silent node still uses, and whether corosync still
	// counts it as a member. Operators see them; they prove nothing. Nil: not known.
	Signs func(context.Context, core.State, core.NodeName) (volumes []core.ServiceName, corosync bool)
	// Impact returns whether the VMs of a silent holder work, and whether Ceph needs the node. Nil: there are no VMs, and
	// Ceph does not run on the nodes.
	Impact func(context.Context, core.State, core.NodeName) core.Impact
	// LeaseEnds returns the ends of leases that nodes reported. Nil: none.
	LeaseEnds func() []core.LeaseEnd
	// CorosyncQuorate returns whether corosync's partition here is quorate. Nil: not known.
	CorosyncQuorate func() *bool
	// ProofsInUse returns the value of core.View.ProofsInUse. Nil: no proof is in use.
	ProofsInUse func(*core.State) []core.NodeName
	// Idle is called with whether nothing is under way in the cluster. Nil: not needed.
	Idle func(bool)
	// TermBegins is called at the beginning of each term. It must not wait. Nil: not needed.
	TermBegins func(context.Context)
	Log        *slog.Logger
}

// Leader does the duties of a leader whenever this node leads.
type Leader struct {
	cfg     Config
	leading atomic.Uint64 // term in which this node leads and has passed the barrier; 0: none
	acks    acks
	queries queries
}

// New returns a Leader. Run starts it.
func New(cfg Config) *Leader {
	return &Leader{cfg: cfg, acks: newAcks(), queries: queries{busy: map[query]func(){}}}
}

// Run works until ctx is done.
func (l *Leader) Run(ctx context.Context) {
	defer l.queries.join()
	defer clock.Go(ctx, l.acknowledge)()
	_ = l.cfg.Raft.RunWhileLeading(ctx, l.lead)
}

// Leads reports whether this node leads and has passed the barrier of its term.
func (l *Leader) Leads() bool { return l.leading.Load() != 0 }

// Voters returns the members of Raft that vote.
func (l *Leader) Voters() []core.NodeName {
	var names []core.NodeName
	for _, m := range l.cfg.Members.Members() {
		if m.Voter {
			names = append(names, m.Name)
		}
	}
	return names
}

// Permits returns an error if the leader's current view forbids committing c.
func (l *Leader) Permits(c core.Command) error {
	state := l.cfg.Replica.State()
	return core.CheckWithView(state, c, func() core.View { return l.view(state) })
}

func (l *Leader) view(state core.State) core.View {
	return l.cfg.Observer.View(state, l.cfg.BootTime(), l.Voters())
}

// signal signals a channel of capacity 1 without blocking.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
