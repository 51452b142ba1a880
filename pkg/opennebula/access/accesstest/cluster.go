// Package accesstest provides a daemon with a fake cluster and the model of OpenNebula, for tests in virtual time.
package accesstest

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/reconcile"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// Request asks for a drain or undrain of n3, which the cluster answers at once.
func (c *Cluster) Request(t *testing.T, s *access.Daemon, kind core.RequestKind) (text string, took time.Duration) {
	t.Helper()
	began := time.Now()
	s.Cluster = answeredAtOnce{c}
	defer func() {
		synctest.Wait() // work that the answer did not wait for still reads it
		s.Cluster = c
	}()
	answer, err := s.Do(t.Context(), Root, api.Request{Kind: kind, Node: "n3"}, requeststest.Ignore)
	if err != nil || answer.State != core.RequestDone {
		t.Errorf("%s: %+v, %v", kind, answer, err)
	}
	return answer.Text, time.Since(began)
}

// answeredAtOnce answers requests about a node without a leader.
type answeredAtOnce struct{ *Cluster }

func (c answeredAtOnce) Propose(ctx context.Context, command core.Command) (core.Outcome, error) {
	outcome, err := c.Cluster.Propose(ctx, command)
	c.Change(func(s *core.State) {
		requests := append([]core.Request(nil), s.Requests...)
		for i := range requests {
			if requests[i].State == core.RequestOpen {
				requests[i].State, requests[i].Answer = core.RequestDone, "n3 runs no service, and is on standby"
			}
		}
		s.Requests = requests
	})
	return outcome, err
}

// SetLost sets why n2 has lost the front-end's network.
func (c *Cluster) SetLost(why string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Lost = why
}

// Cluster is a cluster whose node n2 runs the front-end since a failover from n1, half an hour ago. The
// leader answers a request to fence a host at once.
type Cluster struct {
	*requeststest.OneMember
	began time.Time
	mu    sync.Mutex
	Live  map[core.NodeName]core.Liveness
	Lost  string // why n2 has lost the front-end's network
}

func (c *Cluster) Now() core.Time { return core.Time(100*time.Hour) + core.Time(time.Since(c.began)) }

func (c *Cluster) Propose(ctx context.Context, command core.Command) (core.Outcome, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.At = c.Now()
	outcome, err := c.OneMember.Propose(ctx, command)
	if r, ok := command.(core.AddRequest); ok && err == nil && r.RequestKind == core.RequestHostFence {
		c.Change(func(s *core.State) { Fenced(s, r.Node, c.At) })
	}
	return outcome, err
}

// SetNode replaces a node. Nothing changes a State that was read before.
func SetNode(s *core.State, node core.Node) {
	s.Nodes = maps.Clone(s.Nodes)
	s.Nodes[node.Name] = node
}

// Fenced makes a node proven off, and answers the requests for that.
func Fenced(s *core.State, name core.NodeName, now core.Time) {
	node := s.Nodes[name]
	node.State = core.NodeFenced
	SetNode(s, node)
	s.Fences = append(s.Fences, core.Fence{Node: name, BootID: node.BootID, State: core.FenceConfirmed, Proofs: []core.Proof{{Kind: core.ProofBMCOff, BootID: node.BootID}}})
	s.History = append(s.History, core.Event{Kind: core.EventFence, Node: name, Proof: core.ProofBMCOff, At: now})
	s.Requests = slices.Clone(s.Requests)
	for i := range s.Requests {
		s.Requests[i].State = core.RequestDone
	}
}

// Facts returns what the leader n3 sees.
func (c *Cluster) Facts(context.Context) api.Facts {
	c.mu.Lock()
	defer c.mu.Unlock()
	view := core.View{Settled: true, Self: "n3", Voters: []core.NodeName{"n1", "n2", "n3"}, Nodes: map[core.NodeName]core.NodeView{}}
	for name, live := range c.Live {
		seen := core.NodeView{Live: live, BootID: core.BootID("boot of " + name)}
		if live == core.LiveDown {
			seen.Silent = core.DefaultGuestsAfter
		}
		view.Nodes[name] = seen
	}
	n2 := view.Nodes["n2"]
	n2.Report = &core.Report{Uplinks: map[core.ServiceName]core.Uplink{"one": {Problem: c.Lost, For: time.Hour}}}
	view.Nodes["n2"] = n2
	return api.Facts{Quorum: true, Leader: "n3", View: view, Now: c.Now(), At: time.Now()}
}

// NewDaemon returns the daemon of n2, its cluster, and OpenNebula with the hosts n1, n2 and n3. It has to
// be called in a bubble of synctest.
func NewDaemon(t *testing.T, mode string) (*access.Daemon, *Cluster, *Oned) {
	t.Helper()
	now := core.Time(100 * time.Hour)
	state := core.State{
		Level: core.Level, Now: now,
		Spec: core.Spec{
			Nodes: []core.NodeSpec{{Name: "n1", BMC: &core.BMCSpec{}}, {Name: "n2"}, {Name: "n3"}},
			Services: []core.ServiceSpec{
				{Name: "one", Reconcile: mode, Network: core.NetworkSpec{Bridge: "br0"}, Probes: []core.ProbeSpec{{Kind: "opennebula", User: "oneadmin", Password: "sealed:"}}}, {Name: "other"},
			},
		},
		Nodes: map[core.NodeName]core.Node{},
		Services: map[core.ServiceName]core.Service{
			"one":   {Name: "one", Epoch: 8, Grant: &core.Grant{Node: "n2", BootID: "boot of n2", Epoch: 8, Phase: core.PhaseRunning}},
			"other": {Name: "other", Epoch: 1, Grant: &core.Grant{Node: "n2", BootID: "boot of n2", Epoch: 1, Phase: core.PhaseRunning}},
		},
		History: []core.Event{{ID: 1, Kind: core.EventGrant, Service: "one", Epoch: 8, At: now.Add(-30 * time.Minute)}},
	}
	for _, name := range []core.NodeName{"n1", "n2", "n3"} {
		state.Nodes[name] = core.Node{Name: name, State: core.NodeOnline, BootID: core.BootID("boot of " + name)}
	}
	cluster := &Cluster{
		OneMember: &requeststest.OneMember{Has: state}, began: time.Now(),
		Live: map[core.NodeName]core.Liveness{"n1": core.LiveDown, "n2": core.LiveOnline, "n3": core.LiveOnline},
	}
	cloud := &Oned{}
	cloud.AddHost("n1").Lose()
	cloud.AddHost("n2")
	cloud.AddHost("n3")
	daemon, end := context.WithCancel(t.Context())
	var running sync.WaitGroup
	tokens := 0
	s := &access.Daemon{Server: &requests.Server{
		Node: "n2", Cluster: cluster, Log: slog.New(slog.DiscardHandler), Facts: cluster.Facts,
		Token: func() string { cluster.mu.Lock(); defer cluster.mu.Unlock(); tokens++; return strconv.Itoa(tokens) },
		Go:    func(f func(context.Context)) { running.Go(func() { f(daemon) }) },
	}, FrontEnds: ServeOned(t, cloud), ListVMs: func(context.Context) ([]libvirt.VM, error) { return nil, nil }}
	s.IsPlanActive = noPlan
	s.ListCrashes = noCrashes
	s.Operations = idleHosts{}
	s.OwnView = func(core.State) core.View { return core.View{} }
	s.Call = requeststest.CallItself(s.ServeHolder)
	s.IsOff = func(context.Context, core.NodeName) (bool, error) { return true, nil }
	t.Cleanup(func() {
		end()
		running.Wait()
	})
	return s, cluster, cloud
}

// SetLive sets whether the heartbeats of a node arrive.
func (c *Cluster) SetLive(node core.NodeName, live core.Liveness) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Live[node] = live
}

// Root is a caller who may change everything.
var Root = requests.Caller{Name: "root", Access: rpc.AccessChange}

// ChangeService changes the front-end and its grant. A State that was read before stays as it is.
func (c *Cluster) ChangeService(change func(*core.Service)) {
	c.Change(func(state *core.State) {
		service := state.Services["one"]
		if service.Grant != nil {
			grant := *service.Grant
			service.Grant = &grant
		}
		change(&service)
		state.Services = maps.Clone(state.Services)
		state.Services["one"] = service
	})
}

// ChangeSpec changes the front-end in the cluster document.
func (c *Cluster) ChangeSpec(change func(*core.ServiceSpec)) {
	c.Change(func(state *core.State) {
		state.Spec.Services = slices.Clone(state.Spec.Services)
		change(&state.Spec.Services[0])
	})
}

// MoveTo gives the front-end's grant to another node.
func (c *Cluster) MoveTo(node core.NodeName) {
	c.ChangeService(func(service *core.Service) { service.Grant.Node = node })
}

// SetPhase sets the phase of the front-end's grant.
func (c *Cluster) SetPhase(phase core.Phase) {
	c.ChangeService(func(service *core.Service) { service.Grant.Phase = phase })
}

// StopService removes the front-end's grant.
func (c *Cluster) StopService() {
	c.ChangeService(func(service *core.Service) { service.Grant = nil })
}

// ChangeFacts changes what the leader tells a server from now on.
func ChangeFacts(s *access.Daemon, change func(*api.Facts)) {
	facts := s.Facts
	s.Facts = func(ctx context.Context) api.Facts {
		seen := facts(ctx)
		change(&seen)
		return seen
	}
}

// LoseQuorum makes the leader report that it has no quorum.
func LoseQuorum(s *access.Daemon) { ChangeFacts(s, func(facts *api.Facts) { facts.Quorum = false }) }

// PutRow commits a row of a table.
func PutRow[T any](t *testing.T, s *access.Daemon, into table.Table[T], key string, value T) {
	t.Helper()
	err := s.CommitChange(t.Context(), func(state *core.State) (core.Command, error) { return into.Put(state, key, value) })
	if err != nil {
		t.Fatal(err)
	}
}

// BusyCluster is a cluster whose State changes every second.
type BusyCluster struct{ requests.Cluster }

func (c BusyCluster) Watch() (core.State, <-chan struct{}) {
	changed := make(chan struct{})
	time.AfterFunc(time.Second, func() { close(changed) })
	return c.State(), changed
}

// AddLostHost adds kvm1, a standalone host without a guard that OpenNebula has lost.
func AddLostHost(cluster *Cluster, cloud *Oned) {
	cluster.Change(func(state *core.State) { state.Spec.Hosts = []core.HostSpec{{Name: "kvm1", BMC: &core.BMCSpec{}}} })
	cloud.AddHost("kvm1").Lose()
}

// EnableRestarts makes all hosts work, and has keepone restart their VMs. Each Restarter creates one client.
func EnableRestarts(t *testing.T, s *access.Daemon, cluster *Cluster, cloud *Oned) {
	t.Helper()
	cluster.Live["n1"] = core.LiveOnline
	cloud.Host(1).Dead, cloud.Host(1).State = false, oned.HostMonitored
	s.Cloud = func(service core.ServiceName) (restart.Cloud, error) { return s.Client(service) }
	s.OwnView = func(core.State) core.View { return cluster.Facts(t.Context()).View }
	s.ListDomains = func(context.Context) (libvirt.Domains, error) { return libvirt.Domains{7: false}, nil }
	PutRow(t, s, opennebula.Setups, "one", opennebula.Setup{})
}

// AskNoCeph responds like a Ceph that has no daemon on any machine.
func AskNoCeph(context.Context, helper.Request) (helper.Response, error) {
	return helper.Response{Cost: &storage.Cost{}}, nil
}

// NoLockedImages responds like a Ceph in which no disk has a lock.
func NoLockedImages(context.Context, []string, []netip.Addr) ([]string, error) { return nil, nil }

func noPlan(*core.State) bool { return false }

func noCrashes(context.Context) ([]libvirt.Crash, error) { return nil, nil }

// idleHosts implements access.Operations for hosts on which nothing runs.
type idleHosts struct{}

func (idleHosts) InFrontEnd(context.Context, core.ServiceName) (reconcile.DriverWork, error) {
	return reconcile.DriverWork{}, nil
}

func (idleHosts) OnHost(context.Context, core.ServiceName, string, string, []libvirt.Subject) (libvirt.Remains, error) {
	return libvirt.Remains{OtherWork: -1}, nil
}

func (idleHosts) StopMove(context.Context, core.ServiceName, reconcile.StalledMove) (bool, error) {
	return false, nil
}
