package leader

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/cluster/observe"
	"github.com/keepone-ha/keepone/pkg/cluster/replica"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

// fake is the cluster of the nodes a, b and c as its leader a sees it. b has the service one.
type fake struct {
	t *testing.T

	mu       sync.Mutex
	state    core.State
	read     func() // called after each read of State
	term     uint64
	quorum   error
	verified int
	members  []replica.Member
	acks     []guard.Ack
}

const firstTerm = 7

func newFake(t *testing.T) *fake {
	t.Helper()
	f := &fake{t: t, term: firstTerm}
	spec := core.Spec{
		Timing:   core.Timing{Heartbeat: 200 * time.Millisecond, Suspect: time.Second, Down: 3 * time.Second, Lease: 3 * time.Second},
		Fencing:  core.Policy{Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofBMCOff, core.ProofStorage}},
		Services: []core.ServiceSpec{{Name: "one"}},
		Nodes:    []core.NodeSpec{{Name: "a"}, {Name: "b"}, {Name: "c"}},
	}
	f.apply(core.Init{Cluster: "test", Spec: spec, Level: core.Level})
	for _, name := range []core.NodeName{"a", "b", "c"} {
		f.apply(core.IssueToken{ID: string(name), Hash: "h", Node: name, For: time.Hour},
			core.Join{Node: name, Incarnation: "1", TokenID: string(name), TokenHash: "h", Level: core.Level},
			core.Boot{Node: name, BootID: core.BootID(name + "1")})
		f.members = append(f.members, replica.Member{Name: name, Incarnation: "1", Voter: true})
	}
	f.apply(core.GrantService{Service: "one", Node: "b", BootID: "b1", Cause: core.CauseStart})
	return f
}

// leader returns a leader that passed the barrier of its term an hour before arrived.
func (f *fake) leader() *Leader {
	l := New(Config{
		Self: "a", Replica: f, Raft: f, Members: f, BMCs: f, Observer: observe.New("a", 0, func() {}),
		BootTime: func() boottime.Time { return arrived }, Log: slog.New(slog.DiscardHandler),
		SendAck: func(_ core.NodeName, ack guard.Ack) error {
			f.acks = append(f.acks, ack)
			return nil
		},
	})
	l.cfg.Observer.BeginTerm(f.term, 0, f.state.Spec.Timing)
	return l
}

func (f *fake) apply(commands ...core.Command) {
	f.t.Helper()
	for _, c := range commands {
		if _, err := f.Propose(f.t.Context(), c); err != nil {
			f.t.Fatalf("%s: %v", c.Kind(), err)
		}
	}
}

func (f *fake) State() core.State {
	f.mu.Lock()
	state, read := f.state, f.read
	f.mu.Unlock()
	if read != nil {
		read()
	}
	return state
}

func (f *fake) Now() core.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state.Now
}

func (f *fake) Propose(_ context.Context, c core.Command) (core.Outcome, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	next, err := core.Apply(f.state, core.Entry{At: f.state.Now.Add(time.Second), By: "a", Command: c})
	if err != nil {
		return core.Refused, err
	}
	f.state = next
	return core.Done, nil
}

func (f *fake) RunWhileLeading(ctx context.Context, lead func(context.Context, replica.Leadership)) error {
	lead(ctx, replica.Leadership{Term: f.Term()})
	<-ctx.Done()
	return ctx.Err()
}

func (f *fake) Leads() bool { return true }

func (f *fake) Term() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.term
}

func (f *fake) VerifyQuorum(context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.verified++
	return f.quorum
}

func (f *fake) TransferLeadership(context.Context, core.NodeName) error { return errors.New("refused") }

func (f *fake) Members() []replica.Member {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]replica.Member(nil), f.members...)
}

func (f *fake) AddNonvoter(_ context.Context, name core.NodeName, incarnation string) error {
	return f.setMember(replica.Member{Name: name, Incarnation: incarnation}, true)
}

func (f *fake) AddVoter(_ context.Context, name core.NodeName, incarnation string) error {
	return f.setMember(replica.Member{Name: name, Incarnation: incarnation, Voter: true}, true)
}

func (f *fake) Demote(_ context.Context, name core.NodeName) error {
	return f.setMember(replica.Member{Name: name, Incarnation: "1"}, true)
}

func (f *fake) Remove(_ context.Context, name core.NodeName) error {
	return f.setMember(replica.Member{Name: name}, false)
}

func (f *fake) setMember(m replica.Member, member bool) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	var others []replica.Member
	for _, o := range f.members {
		if o.Name != m.Name {
			others = append(others, o)
		}
	}
	if member {
		others = append(others, m)
	}
	f.members = others
	return nil
}

func (f *fake) ReadOff(context.Context, core.NodeName, time.Duration) (core.Proof, error) {
	return core.Proof{Kind: core.ProofBMCOff}, nil
}
