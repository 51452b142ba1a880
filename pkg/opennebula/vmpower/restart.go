package vmpower

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/logins"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
	"github.com/keepone-ha/keepone/pkg/opennebula/storagefence"
)

// This file connects package restart with the daemon.

// workForecast is the work of a holder that predicts the restarts after the loss of a host.
const workForecast = "opennebula-forecast"

// forecastTimeout limits a forecast, which reads each VM of the node.
const forecastTimeout = 15 * time.Second

// KeepRestarting runs a restart.Preparer for each grant of a front-end on this node, and a restart.Restarter for each of its
// runs, until ctx is canceled.
func (s *Server) KeepRestarting(ctx context.Context) {
	preparing, restarting := tasks{}, tasks{}
	defer preparing.stopAll()
	defer restarting.stopAll()
	preparers := map[core.ServiceName]*restart.Preparer{}
	for {
		state, changed := s.Cluster.Watch()
		for _, name := range state.ServiceNames() {
			if key := s.grantKey(&state, name); preparing.needsNew(name, key) {
				parts := restartParts{s, name}
				preparers[name] = &restart.Preparer{
					Node: s.Node, Service: name, Cluster: s.RestartCluster(), Machines: parts, Locks: s.Locks, Log: s.Log,
					HasFewProcessors: s.HasFewProcessors,
				}
				preparing.start(ctx, name, key, preparers[name].Run)
			}
			key := s.runKey(&state, name)
			if !restarting.needsNew(name, key) {
				continue
			}
			r, err := s.newRestarter(name)
			if err != nil {
				s.Log.Warn("the virtual machines of lost hosts are not restarted", "service", string(name), "err", err)
				continue
			}
			r.Preparer = preparers[name]
			restarting.start(ctx, name, key, r.Run)
		}
		if _, err := clock.Wait(ctx, clock.Ever, changed); err != nil {
			return
		}
	}
}

// tasks contains at most one goroutine for each service.
type tasks map[core.ServiceName]task

type task struct {
	key  string // what it was started for
	stop context.CancelFunc
	join func()
}

// needsNew stops a task that was started for another key, and reports whether one has to be started. An empty key needs none.
func (t tasks) needsNew(name core.ServiceName, key string) bool {
	if running, has := t[name]; has && running.key != key {
		t.stop(name)
	}
	_, has := t[name]
	return !has && key != ""
}

func (t tasks) start(ctx context.Context, name core.ServiceName, key string, run func(context.Context)) {
	own, stop := clock.WithCancel(ctx)
	t[name] = task{key, stop, clock.Go(own, run)}
}

func (t tasks) stop(name core.ServiceName) {
	t[name].stop()
	t[name].join()
	delete(t, name)
}

func (t tasks) stopAll() {
	for _, name := range slices.Sorted(maps.Keys(t)) {
		t.stop(name)
	}
}

// grantKey returns a string that changes when a front-end on this node needs a new Preparer. It is empty if it needs none.
func (s *Server) grantKey(state *core.State, service core.ServiceName) string {
	_, restarts := opennebula.Restarts(state, service)
	g := state.Services[service].Grant
	if !restarts || g == nil || g.Node != s.Node {
		return ""
	}
	return fmt.Sprint(g.Epoch)
}

// runKey returns a string that changes when a front-end on this node needs a new Restarter. It is empty if the front-end
// needs none.
func (s *Server) runKey(state *core.State, service core.ServiceName) string {
	setup, on := opennebula.Restarts(state, service)
	g := state.Services[service].Grant
	runsHere := g != nil && g.Node == s.Node && g.Phase == core.PhaseRunning
	if !restart.IsNeeded(state, service) || !runsHere {
		return ""
	}
	spec := state.Spec.Service(service)
	login, err := access.LoginProbe(*spec)
	if err != nil {
		return ""
	}
	// Other changes of the cluster document keep the Restarter. A new one would not know which drivers this one has
	// stopped, and would wait minutes for them.
	settings, _ := json.Marshal([]any{login, spec.Network, state.Spec.Nodes, state.Spec.Hosts}) // State is stored as JSON
	return fmt.Sprint(g.Epoch, g.Run, g.Since, on, setup, string(settings))
}

func (s *Server) newRestarter(service core.ServiceName) (*restart.Restarter, error) {
	cloud, err := s.Cloud(service)
	if err != nil {
		return nil, err
	}
	parts := restartParts{s, service}
	r := restart.New(restart.Parts{Node: s.Node, Service: service, Cluster: s.RestartCluster(), Cloud: cloud, Machines: parts, Locks: s.Locks, Log: s.Log})
	r.Files = s.filesClient(service)
	if s.Fencer.Fences.Ceph != nil {
		r.StorageFencer = storagefence.Fencer{Service: service, Cluster: s.RestartCluster(), Ceph: s.Fencer.Fences.Ceph, Witness: s.Fencer.WitnessFor(service), Log: s.Log}
	}
	return r, nil
}

// restartParts implements restart.Machines.
type restartParts struct {
	server  *Server
	service core.ServiceName
}

func (p restartParts) IsOff(ctx context.Context, name core.NodeName) (bool, error) {
	return p.server.IsOff(ctx, name)
}

func (p restartParts) EndLogins(ctx context.Context, host string) (int, error) {
	return p.server.EndLogins(ctx, p.service, host)
}

func (p restartParts) Writers(ctx context.Context, host string) (libvirt.Writers, error) {
	return p.server.Fencer.Fences.Remote(p.service, host).Writers(ctx)
}

func (p restartParts) Kill(ctx context.Context, host string, listed libvirt.Writers) error {
	return p.server.Fencer.Fences.Remote(p.service, host).Kill(ctx, listed)
}

func (p restartParts) StopIncoming(ctx context.Context, host string, vm int) error {
	return p.server.LibvirtOverSSH(p.service, host).StopIncoming(ctx, vm)
}

func (p restartParts) Domains(ctx context.Context, node core.NodeName, host string) (libvirt.Domains, error) {
	return p.server.Domains(ctx, p.service, node, host)
}

func (p restartParts) Crashes(ctx context.Context, node core.NodeName, host string) ([]libvirt.Crash, error) {
	return p.server.Crashes(ctx, p.service, node, host)
}

func (p restartParts) CheckLogins(ctx context.Context, host string, peers []string) []logins.Fault {
	return p.server.CheckLogins(ctx, p.service, host, peers)
}

func (p restartParts) PrepareFence(ctx context.Context, machine core.NodeName) {
	p.server.Fencer.PrepareFence(ctx, p.service, machine)
}

func (p restartParts) Fence(ctx context.Context, host string) error {
	return p.server.Fencer.FenceForRestart(ctx, p.service, host)
}

// forecast requests a prediction from the holder of each front-end whose virtual machines keepone restarts.
func (s *Server) forecast(ctx context.Context, c requests.Caller, ask opennebula.ForecastRequest, _ func(any) error) ([]opennebula.Forecast, error) {
	ctx, cancel := clock.WithTimeout(ctx, forecastTimeout)
	defer cancel()
	var all []opennebula.Forecast
	state, holders := s.Cluster.State(), s.RunningFrontEnds()
	for _, name := range state.ServiceNames() {
		isRequested := ask.Service == "" || ask.Service == name
		if _, on := opennebula.Restarts(&state, name); !on || !isRequested {
			continue
		}
		one, err := opennebula.Forecast{}, fmt.Errorf("%s is not running", name)
		if holder := holders[name]; holder != "" {
			one, err = requests.Ask[opennebula.Forecast](ctx, s.Server, c, holder, workForecast, opennebula.ForecastRequest{Node: ask.Node, Service: name}, func(string) {})
		}
		if err != nil {
			one = opennebula.Forecast{Service: string(name), Starts: map[string][]int{}, Waits: []opennebula.Wait{}, Unknown: err.Error()}
		}
		all = append(all, one)
	}
	return all, nil
}

func (s *Server) forecastHere(ctx context.Context, _ string, ask opennebula.ForecastRequest, _ func(string)) (opennebula.Forecast, error) {
	ctx, cancel := clock.WithTimeout(ctx, forecastTimeout)
	defer cancel()
	r, err := s.newRestarter(ask.Service)
	if err != nil {
		return opennebula.Forecast{}, err
	}
	return r.Forecast(ctx, ask.Node)
}
