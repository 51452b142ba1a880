package daemon

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
)

// managed is a cluster of a, b and c under Pacemaker. It applies commands with the real core. a
// holds the service one. Pacemaker does a second later what it is asked for.
type managed struct {
	t *testing.T

	mu      sync.Mutex
	state   core.State
	changed chan struct{}
	crm     crm.Status
	did     []string
	fails   map[string]error // of Pacemaker's tools, by what they are asked for
	isIdle  bool             // Pacemaker accepts every change, and acts on none
}

func newManaged(t *testing.T) *managed {
	m := &managed{t: t, changed: make(chan struct{}), fails: map[string]error{}}
	spec := core.Spec{
		Manager: core.ManagerPacemaker, Timing: core.Timing{Down: 3 * time.Second, Lease: 3 * time.Second},
		Fencing:  core.Policy{Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofStorage}},
		Services: []core.ServiceSpec{{Name: "one", StartLimit: time.Minute, StopLimit: time.Minute}},
	}
	names := []core.NodeName{"a", "b", "c"}
	for _, name := range names {
		spec.Nodes = append(spec.Nodes, core.NodeSpec{Name: name})
		m.crm.Nodes = append(m.crm.Nodes, crm.Node{Name: string(name), Host: string(name)})
	}
	m.crm.Resources = []crm.Resource{{ID: "container-one"}, {ID: "rbd-one:0"}, {ID: "rbd-one:1"}}
	m.apply(core.Init{Cluster: "test", Spec: spec, Level: core.Level})
	for _, name := range names {
		m.apply(core.IssueToken{ID: string(name), Hash: "h", Node: name, For: time.Hour})
		m.apply(core.Join{Node: name, Incarnation: "1", TokenID: string(name), TokenHash: "h", Level: core.Level})
		m.apply(core.Boot{Node: name, BootID: core.BootID(name + "1")})
	}
	m.move("a")
	return m
}

func (m *managed) apply(c core.Command) {
	m.t.Helper()
	if outcome, err := m.Propose(m.t.Context(), c); outcome != core.Done {
		m.t.Fatalf("%s: %v", c.Kind(), err)
	}
}

// move makes a node the holder of the service; "" stops it.
func (m *managed) move(to core.NodeName) {
	m.become(func(s *core.State) {
		service := s.Services["one"]
		if service.Grant = nil; to != "" {
			service.Epoch++
			service.Grant = &core.Grant{Node: to, BootID: core.BootID(to + "1"), Epoch: service.Epoch, Phase: core.PhaseRunning}
		}
		s.Services = map[core.ServiceName]core.Service{"one": service}
	})
}

func (m *managed) become(change func(*core.State)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change(&m.state)
	close(m.changed)
	m.changed = make(chan struct{})
}

func (m *managed) Watch() (core.State, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state, m.changed
}

func (m *managed) State() core.State   { state, _ := m.Watch(); return state }
func (*managed) Leader() core.NodeName { return "a" }
func (m *managed) Now() core.Time      { return m.State().Now }

func (m *managed) Propose(_ context.Context, c core.Command) (core.Outcome, error) {
	next, err := core.Apply(m.State(), core.Entry{At: m.Now().Add(time.Second), Command: c})
	if err != nil {
		return core.Refused, err
	}
	m.become(func(s *core.State) { *s = next })
	return core.Done, nil
}

// ask notes what Pacemaker is asked for, and does it a second later.
func (m *managed) ask(effect func(), format string, args ...any) error {
	text := fmt.Sprintf(format, args...)
	m.mu.Lock()
	m.did = append(m.did, text)
	m.mu.Unlock()
	if err := m.fails[text]; err != nil {
		return err
	}
	if !m.isIdle {
		time.AfterFunc(time.Second, effect)
	}
	return nil
}

func (m *managed) ReadStatus(context.Context) (crm.Status, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	status := m.crm
	status.Resources = slices.Clone(status.Resources)
	return status, m.fails["status"]
}

// hasTargetRoleOf reports whether a primitive inherits the target-role of a resource.
func hasTargetRoleOf(r crm.Resource, resource string) bool {
	id, _, _ := strings.Cut(r.ID, ":")
	return id == strings.TrimSuffix(resource, "-clone")
}

func (m *managed) targetRole(resource string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	at := slices.IndexFunc(m.crm.Resources, func(r crm.Resource) bool { return hasTargetRoleOf(r, resource) })
	return m.crm.Resources[at].TargetRole
}

func (m *managed) setTargetRole(resource, role string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, r := range m.crm.Resources {
		if hasTargetRoleOf(r, resource) {
			m.crm.Resources[i].TargetRole = role
		}
	}
}

func (m *managed) Move(_ context.Context, r crm.Role, node core.NodeName, _ time.Duration) error {
	return m.ask(func() { m.move(node) }, "move %s to %s", r.Resource, node)
}

func (m *managed) Clear(_ context.Context, r crm.Role, node core.NodeName) error {
	return m.ask(func() {}, "clear %s from %s", r.Resource, node)
}

func (m *managed) Enable(_ context.Context, resource string, on bool) error {
	m.setTargetRole(resource, map[bool]string{false: "Stopped"}[on])
	return m.ask(func() { m.move(map[bool]core.NodeName{true: "a"}[on]) }, "enable %s %t", resource, on)
}

func (m *managed) StopProvisionally(_ context.Context, resource, role string) error {
	m.setTargetRole(resource, role)
	return m.ask(func() { m.move("") }, "stop %s", resource)
}

func (m *managed) WithdrawStop(_ context.Context, resource string) error {
	if !(crm.Resource{TargetRole: m.targetRole(resource)}).IsStoppedProvisionally() {
		return nil
	}
	m.setTargetRole(resource, "")
	return m.ask(func() { m.move("a") }, "withdraw %s", resource)
}

func (m *managed) ConfirmStop(_ context.Context, resource string) error {
	if !(crm.Resource{TargetRole: m.targetRole(resource)}).IsStoppedProvisionally() {
		return nil
	}
	m.setTargetRole(resource, "Stopped")
	return m.ask(func() {}, "confirm %s", resource)
}

func (m *managed) Standby(_ context.Context, node core.NodeName, on bool) error {
	return m.ask(func() {
		if on {
			m.move("b")
		}
	}, "standby %s %t", node, on)
}

// server returns a server on node b.
func (m *managed) server() *requests.Server {
	return &requests.Server{
		Node: "b", Cluster: m, Manager: Requests(m), Log: slog.New(slog.DiscardHandler),
		Token: rand.Text,
		Go:    func(f func(context.Context)) { go f(m.t.Context()) },
		Facts: func(context.Context) api.Facts {
			seen := api.Facts{View: core.View{Self: "a", Settled: true, Nodes: map[core.NodeName]core.NodeView{}, Voters: []core.NodeName{"a", "b", "c"}}}
			for _, name := range seen.View.Voters {
				id := core.BootID(name + "1")
				seen.View.Nodes[name] = core.NodeView{
					Live: core.LiveOnline, BootID: id, Daemon: true,
					Report: &core.Report{BootID: id, Ready: map[core.ServiceName]core.Ready{"one": {OK: true}}},
				}
			}
			pacemaker.FactsOf.Set(&seen.Extra, &pacemaker.Facts{Maintenance: m.State().Maintenance.On})
			return seen
		},
	}
}

func upgrading(m *managed) {
	m.apply(core.BeginOperation{OperationKind: core.OperationUpgrade, Service: "one", Node: "b", Token: "1"})
}

// TestWithPacemaker: each request in the order of its steps.
func TestWithPacemaker(t *testing.T) {
	failed := errors.New("no DC")
	for name, c := range map[string]struct {
		before func(*managed)
		ask    api.Request
		did    []string
		answer string
		err    string
	}{
		"switchover": {
			ask: api.Request{Kind: core.RequestSwitchover, Service: "one", Node: "c"},
			did: []string{"move rbd-one-clone to c", "clear rbd-one-clone from c"}, answer: "one responds on c",
		},
		"switchover to the best node": {
			ask: api.Request{Kind: core.RequestSwitchover, Service: "one"},
			did: []string{"move rbd-one-clone to b", "clear rbd-one-clone from b"}, answer: "one responds on b",
		},
		"switchover without waiting": {
			ask: api.Request{Kind: core.RequestSwitchover, Service: "one", Node: "c", NoWait: true},
			did: []string{"move rbd-one-clone to c", "clear rbd-one-clone from c"}, answer: "the request was passed to Pacemaker",
		},
		"switchover to its holder": {
			ask: api.Request{Kind: core.RequestSwitchover, Service: "one", Node: "a"}, answer: "one is on a: nothing to do",
		},
		"switchover to a stranger": {
			ask: api.Request{Kind: core.RequestSwitchover, Service: "one", Node: "x"}, err: "x can't run one: it is not a member",
		},
		"switchover of no service": {
			ask: api.Request{Kind: core.RequestSwitchover, Service: "two"}, err: `no service "two"`,
		},
		"start during a rollback": {
			before: func(m *managed) { m.apply(core.AddRequest{RequestKind: core.RequestRollback, Service: "one"}) },
			ask:    api.Request{Kind: core.RequestStart, Service: "one"}, err: "one is being rolled back, and starts after that",
		},
		"switchover during an upgrade": {
			before: upgrading, ask: api.Request{Kind: core.RequestSwitchover, Service: "one"}, err: "one is being upgraded",
		},
		"drain during an upgrade": {
			before: upgrading, ask: api.Request{Kind: core.RequestDrain, Node: "a"}, err: "one is being upgraded",
		},
		"switchover while a fence is pending": {
			before: func(m *managed) { m.crm.Nodes[2].Unclean = true },
			ask:    api.Request{Kind: core.RequestSwitchover, Service: "one", Node: "b"}, err: "Pacemaker waits until c is fenced",
		},
		"switchover in maintenance mode": {
			before: func(m *managed) { m.become(func(s *core.State) { s.Maintenance.On = true }) },
			ask:    api.Request{Kind: core.RequestSwitchover, Service: "one", Node: "b"}, err: "keepone maintenance off",
		},
		"stop": {
			ask: api.Request{Kind: core.RequestStop, Service: "one"}, did: []string{"stop rbd-one-clone", "confirm rbd-one-clone"}, answer: "one is stopped and its volume is released",
		},
		"start": {
			before: func(m *managed) { m.move("") },
			ask:    api.Request{Kind: core.RequestStart, Service: "one"}, did: []string{"enable rbd-one-clone true"}, answer: "one responds",
		},
		"restart": {
			ask: api.Request{Kind: core.RequestRestart, Service: "one"},
			did: []string{"stop container-one", "withdraw container-one"}, answer: "one responds again",
		},
		"restart that Pacemaker refuses": {
			before: func(m *managed) { m.fails["stop container-one"] = failed },
			ask:    api.Request{Kind: core.RequestRestart, Service: "one"},
			did:    []string{"stop container-one", "withdraw container-one"}, err: "no DC",
		},
		"failover": {
			ask: api.Request{Kind: core.RequestFailover, Service: "one"}, err: "keepone fence NODE",
		},
		"drain that Pacemaker refuses": {
			before: func(m *managed) { m.fails["standby a true"] = failed },
			ask:    api.Request{Kind: core.RequestDrain, Node: "a"}, did: []string{"standby a true"}, err: "no DC",
		},
		"undrain of a node on standby in Pacemaker only": {
			before: func(m *managed) { m.crm.Nodes[1].Standby = true },
			ask:    api.Request{Kind: core.RequestUndrain, Node: "b"}, did: []string{"standby b false"}, answer: "b may run services again",
		},
		"undrain of a node that is not drained": {
			ask: api.Request{Kind: core.RequestUndrain, Node: "b"}, answer: "b is not drained: nothing to do",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newManaged(t)
				if c.before != nil {
					c.before(m)
				}
				answer, err := m.server().Do(t.Context(), requests.Caller{Name: "root", Access: rpc.AccessChange}, c.ask, func(any) error { return nil })
				time.Sleep(10 * time.Second) // for what continues
				if (err != nil) != (c.err != "") || err != nil && !strings.Contains(err.Error(), c.err) || answer.Text != c.answer {
					t.Errorf("%+v, %v", answer, err)
				}
				m.mu.Lock()
				did := slices.Clone(m.did)
				m.mu.Unlock()
				if !slices.Equal(did, c.did) {
					t.Errorf("did %q, want %q", did, c.did)
				}
				if m.State().Nodes["a"].Standby {
					t.Error("keepone and Pacemaker do not agree about standby")
				}
			})
		})
	}
}
