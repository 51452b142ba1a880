package daemon

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
)

// committed is a cluster of a, b and c that a leads: the real core, decided after each command. b
// holds one.
type committed struct {
	t *testing.T

	mu      sync.Mutex
	state   core.State
	changed chan struct{}
	live    map[core.NodeName]core.NodeView

	leaderless bool
}

func (c *committed) State() core.State { state, _ := c.watch(); return state }

func (c *committed) Watch() (core.State, <-chan struct{}) { return c.watch() }

func (c *committed) Leader() core.NodeName {
	if c.leaderless {
		return ""
	}
	return "a"
}

func newCommitted(t *testing.T) *committed {
	t.Helper()
	c := &committed{t: t, changed: make(chan struct{}), live: map[core.NodeName]core.NodeView{}}
	spec := core.Spec{
		Timing:   core.Timing{Down: 3 * time.Second, Lease: 3 * time.Second},
		Fencing:  core.Policy{Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofBMCOff, core.ProofStorage}},
		Services: []core.ServiceSpec{{Name: "one"}},
	}
	for _, name := range []core.NodeName{"a", "b", "c"} {
		spec.Nodes = append(spec.Nodes, core.NodeSpec{Name: name, BMC: &core.BMCSpec{Address: "bmc-" + string(name), Password: "sealed:x"}})
	}
	c.apply(core.Init{Cluster: "test", Spec: spec, Level: core.Level})
	for _, name := range []core.NodeName{"a", "b", "c"} {
		c.apply(core.IssueToken{ID: string(name), Hash: "h", Node: name, For: time.Hour},
			core.Join{Node: name, Incarnation: "1", TokenID: string(name), TokenHash: "h", Level: core.Level}, core.Boot{Node: name, BootID: core.BootID(name + "1")})
		c.live[name] = core.NodeView{
			Live: core.LiveOnline, BootID: core.BootID(name + "1"), Daemon: true,
			Report: &core.Report{BootID: core.BootID(name + "1"), Ready: map[core.ServiceName]core.Ready{"one": {OK: true}}},
		}
	}
	c.apply(core.GrantService{Service: "one", Node: "b", BootID: "b1", Cause: core.CauseStart})
	return c
}

func (c *committed) apply(commands ...core.Command) {
	c.t.Helper()
	for _, command := range commands {
		if err := c.propose(command); err != nil {
			c.t.Fatalf("%s: %v", command.Kind(), err)
		}
	}
}

func (c *committed) propose(command core.Command) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	next, err := core.Apply(c.state, core.Entry{At: c.state.Now.Add(time.Second), Command: command})
	if err != nil {
		return err
	}
	c.state = next
	close(c.changed)
	c.changed = make(chan struct{})
	return nil
}

// pass adds to the cluster time.
func (c *committed) pass(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.state.Now = c.state.Now.Add(d)
}

// decide commits what the leader decides now.
func (c *committed) decide() {
	c.t.Helper()
	state, _ := c.watch()
	view := core.View{Self: "a", Settled: true, Nodes: c.live, Voters: state.NodeNames()}
	for _, command := range core.Decide(state, view, state.Now) {
		c.apply(command)
	}
}

func (c *committed) watch() (core.State, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state, c.changed
}

func (c *committed) prove(kind core.ProofKind) {
	c.t.Helper()
	state, _ := c.watch()
	order := state.Fences[len(state.Fences)-1]
	proof := core.Proof{Kind: kind, BootID: order.BootID, By: "a", Reading: "read " + string(kind)}
	if kind == core.ProofStorage {
		proof.Service, proof.Epoch = "one", order.Targets[0].Epoch
		c.apply(core.ConfirmLeaseEnd{Fence: order.ID, Services: []core.ServiceName{"one"}})
	}
	c.apply(core.AddProof{Fence: order.ID, Proof: proof})
}

// lost ends the heartbeats of b.
func (c *committed) lost() {
	c.live["b"] = core.NodeView{Live: core.LiveDown, Silent: time.Minute}
}

func (c *committed) fencing(power ipmi.State, enough bool) Fencing {
	return Fencing{
		Replica: c,
		Commit:  func(_ context.Context, command core.Command) error { return c.propose(command) },
		Power: func(context.Context, core.NodeName) (ipmi.State, error) {
			if power == ipmi.Unknown {
				return power, ipmi.ErrUnreachable
			}
			return power, nil
		},
		ClientScope: func(context.Context, core.Spec, core.NodeName) (bool, string) { return enough, "the CIB says so" },
	}
}

// answer is the result of one request.
type answer struct {
	fenced pacemaker.Fenced
	err    error
	said   []string
}

func (a *answer) Say(text string) { a.said = append(a.said, text) }

func (*answer) Look(state core.State, token string) (core.Request, bool) {
	i := slices.IndexFunc(state.Requests, func(r core.Request) bool { return r.Token == token })
	if i < 0 {
		return core.Request{}, false
	}
	return state.Requests[i], true
}

// begin requests a fence of b, and returns where the answer will be.
func (c *committed) begin(ctx context.Context, f Fencing) *answer {
	got := &answer{}
	done := make(chan struct{})
	go func() {
		defer close(done)
		got.fenced, got.err = f.Run(ctx, pacemaker.Fence{Node: "b", By: "pacemaker"}, rand.Text(), got)
	}()
	c.t.Cleanup(func() { <-done })
	synctest.Wait()
	return got
}

func (a *answer) want(t *testing.T, proof core.ProofKind, scope core.Scope, says string) {
	t.Helper()
	synctest.Wait()
	got := a.fenced
	if a.err != nil || got.Proof != proof || got.Scope != scope || !strings.Contains(got.Text, says) {
		t.Errorf("%+v, %v; want %s of %s scope that says %q", a.fenced, a.err, proof, scope, says)
	}
}

func (a *answer) refused(t *testing.T, code rpc.Code, says string) {
	t.Helper()
	synctest.Wait()
	if a.err == nil || rpc.CodeOf(a.err) != code || !strings.Contains(a.err.Error(), says) {
		t.Errorf("%+v, %v; want %s that says %q", a.fenced, a.err, code, says)
	}
}

func TestTwoRequestsOneFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCommitted(t)
		first := c.begin(t.Context(), c.fencing(ipmi.Off, false))
		c.decide()
		second := c.begin(t.Context(), c.fencing(ipmi.Off, false))
		c.decide()
		if state, _ := c.watch(); len(state.Fences) != 1 || state.Fences[0].Attempt != 1 {
			t.Fatalf("orders: %+v", state.Fences)
		}
		c.prove(core.ProofBMCOff)
		c.lost()
		c.decide()
		first.want(t, core.ProofBMCOff, core.ScopeNode, "read bmc-off")
		second.want(t, core.ProofBMCOff, core.ScopeNode, "read bmc-off")
		if len(first.said) < 1 || !strings.Contains(first.said[0], "asking the cluster") {
			t.Errorf("said %q", first.said)
		}
	})
}

// TestOffAlready: a node that is off gets no new fence, but an old proof is compared with the BMC.
func TestOffAlready(t *testing.T) {
	for name, row := range map[string]struct {
		age   time.Duration
		power ipmi.State
		says  string
		fails bool
	}{
		"fresh, powered on again": {age: 5 * time.Second, power: ipmi.On},
		"old, still off":          {age: time.Hour, power: ipmi.Off, says: "is off now"},
		"old, BMC dead":           {age: time.Hour, power: ipmi.Unknown},
		"old, switched on since":  {age: time.Hour, power: ipmi.On, fails: true, says: "is on now"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCommitted(t)
				c.lost()
				c.apply(core.AddProof{Node: "b", Proof: core.Proof{Kind: core.ProofBMCOff, BootID: "b1", By: "a", Reading: "read off"}})
				c.pass(row.age)
				got := c.begin(t.Context(), c.fencing(row.power, false))
				c.decide()
				if row.fails {
					got.refused(t, rpc.CodeRefused, row.says)
				} else {
					got.want(t, core.ProofBMCOff, core.ScopeNode, row.says)
				}
				if state, _ := c.watch(); len(state.Fences) != 1 {
					t.Errorf("ordered again: %+v", state.Fences)
				}
			})
		})
	}
}

// TestClientScope: a proof of client scope is success only where nothing else
// runs there.
func TestClientScope(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCommitted(t)
		c.lost()
		ctx, cancel := context.WithCancelCause(t.Context())
		wary, trusting := c.begin(ctx, c.fencing(ipmi.Unknown, false)), c.begin(ctx, c.fencing(ipmi.Unknown, true))
		c.decide()
		c.prove(core.ProofStorage)
		trusting.want(t, core.ProofStorage, core.ScopeClient, "the CIB says so")
		synctest.Wait()
		if wary.fenced != (pacemaker.Fenced{}) || wary.err != nil {
			t.Fatalf("answered: %+v, %v", wary.fenced, wary.err)
		}
		cancel(errors.New("time is up"))
		wary.refused(t, rpc.CodeUnknown, "client scope")
	})
}

func TestFenceFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCommitted(t)
		got := c.begin(t.Context(), c.fencing(ipmi.On, false))
		c.decide()
		ordered, _ := c.watch()
		for attempt := 1; attempt <= 3; attempt++ {
			c.apply(core.EndAttempt{Fence: ordered.Fences[0].ID, Attempt: attempt, Note: "bmc: dead"})
			c.pass(time.Minute)
			c.decide()
		}
		got.refused(t, rpc.CodeRefused, "bmc: dead")
		c.leaderless = true
		c.begin(t.Context(), c.fencing(ipmi.On, false)).refused(t, rpc.CodeNoQuorum, "nothing was done")
	})
}
