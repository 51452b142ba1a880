package requeststest

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Led is a cluster of a, b and c with the real core. a leads, b holds the service one, and kvm7 does
// not run keepone. Each fence is confirmed a second after its order, unless the BMCs are dead.
type Led struct {
	t *testing.T

	sync.Mutex  // for the fields below
	Has         core.State
	changed     chan struct{}
	Silent      map[core.NodeName]bool
	Refusals    map[core.RequestKind]int // of core, while the request was added
	NoLeader    bool
	DeadBMCs    bool
	LosesAnswer bool // the leader is lost after it has committed the next request
	Tokens      atomic.Int64
}

// NewLed returns the cluster at a level.
func NewLed(t *testing.T, level int) *Led {
	l := &Led{t: t, changed: make(chan struct{}), Silent: map[core.NodeName]bool{}, Refusals: map[core.RequestKind]int{}}
	spec := core.Spec{
		Timing:  core.Timing{Down: 3 * time.Second, Lease: 3 * time.Second},
		Fencing: core.Policy{Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofBMCOff}},
		Services: []core.ServiceSpec{{
			Name: "one", StartLimit: time.Minute, StopLimit: time.Minute,
			Probes: []core.ProbeSpec{{Kind: "opennebula", User: "oneadmin", Password: "sealed:"}},
		}},
		Hosts: []core.HostSpec{{Name: "kvm7", HostName: "kvm7.example.org", BMC: &core.BMCSpec{Address: "kvm7-bmc"}}},
	}
	names := []core.NodeName{"a", "b", "c"}
	for _, name := range names {
		spec.Nodes = append(spec.Nodes, core.NodeSpec{Name: name, BMC: &core.BMCSpec{Address: string(name) + "-bmc"}})
	}
	l.Apply(core.Init{Cluster: "test", Spec: spec, Level: level})
	for _, name := range names {
		l.Apply(core.IssueToken{ID: string(name), Hash: "h", Node: name, For: time.Hour})
		l.Apply(core.Join{Node: name, Incarnation: "1", TokenID: string(name), TokenHash: "h", Level: core.Level})
		l.Apply(core.Boot{Node: name, BootID: core.BootID(name + "1")})
	}
	service := l.Has.Services["one"]
	service.Epoch, service.Grant = 1, &core.Grant{Node: "b", BootID: "b1", Epoch: 1, Phase: core.PhaseRunning}
	l.Has.Services = map[core.ServiceName]core.Service{"one": service}
	return l
}

// Apply commits a command, and ends the test if it is refused.
func (l *Led) Apply(c core.Command) {
	l.t.Helper()
	if _, err := l.Propose(l.t.Context(), c); err != nil {
		l.t.Fatalf("%s: %v", c.Kind(), err)
	}
}

// Watch implements requests.Cluster.
func (l *Led) Watch() (core.State, <-chan struct{}) {
	l.Lock()
	defer l.Unlock()
	return l.Has, l.changed
}

// State implements requests.Cluster.
func (l *Led) State() core.State { state, _ := l.Watch(); return state }

// Leader implements requests.Cluster.
func (*Led) Leader() core.NodeName { return "a" }

// Now implements requests.Cluster.
func (l *Led) Now() core.Time { return l.State().Now }

// Propose implements requests.Cluster.
func (l *Led) Propose(_ context.Context, c core.Command) (core.Outcome, error) {
	l.Lock()
	defer l.Unlock()
	if l.NoLeader {
		return core.Refused, rpc.ErrNoLeader
	}
	err := core.CheckWithView(l.Has, c, l.View)
	next := l.Has
	if err == nil {
		next, err = core.Apply(l.Has, core.Entry{At: l.Has.Now.Add(time.Millisecond), Command: c})
	}
	if err != nil {
		if r, ok := c.(core.AddRequest); ok {
			l.Refusals[r.RequestKind]++
		}
		return core.Refused, err
	}
	l.Has = next
	close(l.changed)
	l.changed = make(chan struct{})
	if _, ok := c.(core.AddRequest); ok && l.LosesAnswer {
		l.LosesAnswer = false
		return core.Unknown, errors.New("the leader was lost")
	}
	return core.Done, nil
}

// View returns what the leader sees. Ceph never objects to a power-off. It must be called with the lock held.
func (l *Led) View() core.View {
	v := core.View{Settled: true, Self: "a", Nodes: map[core.NodeName]core.NodeView{}, Voters: l.Has.NodeNames(), LeaseOver: map[core.ServiceName]core.Epoch{}}
	for name, node := range l.Has.Nodes {
		v.Nodes[name] = core.NodeView{Live: core.LiveOnline, BootID: node.BootID, Daemon: true, Report: &core.Report{BootID: node.BootID, Level: core.Level}}
		if l.Silent[name] {
			v.Nodes[name] = core.NodeView{Live: core.LiveDown, Silent: time.Minute, SignsOfLife: core.SignsOfLife{Impact: &core.Impact{}, ImpactAt: l.Has.Now}}
		}
	}
	v.Hosts = map[core.NodeName]core.HostView{}
	for _, host := range l.Has.Spec.Hosts {
		v.Hosts[host.Name] = core.HostView{Impact: &core.Impact{}, ImpactAt: l.Has.Now}
	}
	return v
}

// Lead decides every 100 ms until ctx ends, and carries out fences.
func (l *Led) Lead(ctx context.Context) {
	for ctx.Err() == nil {
		l.Lock()
		commands := core.Decide(l.Has, l.View(), l.Has.Now)
		l.Unlock()
		for _, c := range commands {
			_, _ = l.Propose(ctx, c)
		}
		for _, f := range l.State().Fences {
			if f.State != core.FenceRequested || l.State().Now.Sub(f.AttemptStarted) < time.Second {
				continue
			}
			var result core.Command = core.AddProof{Fence: f.ID, Proof: core.Proof{Kind: core.ProofBMCOff, BootID: f.BootID, By: "a", Reading: "off twice"}}
			if l.DeadBMCs {
				result = core.EndAttempt{Fence: f.ID, Attempt: f.Attempt, Note: "bmc: no answer"}
			}
			_, _ = l.Propose(ctx, result)
		}
		time.Sleep(100 * time.Millisecond)
		l.Lock()
		l.Has.Now = l.Has.Now.Add(100 * time.Millisecond)
		l.Unlock()
	}
}
