package vmpower

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/protection"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
	"github.com/keepone-ha/keepone/pkg/opennebula/trial"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// This file connects package protection with the daemon.

// peerProtection is a method of the node protocol. It is not work of the holder, because the holder keeps each result
// of its work for minutes, and this one can have megabytes.
const peerProtection = "opennebula-protection"

// cephSurveyTimeout keeps a Ceph that does not respond from delaying a reading.
const cephSurveyTimeout = 3 * time.Second

// protectionServer reads the protection of the front-ends on this node, and requests that of the others.
type protectionServer struct {
	*Server
	monitor    *protection.Monitor
	surveyCeph func(context.Context) (api.Ceph, error)
	// lastSurvey is Ceph's newest response. It needs no lock, because the monitor takes one reading at a time.
	lastSurvey ceph.Survey
	inspectors map[core.ServiceName]*protection.Inspector // needs none either
}

// Register adds the restart of VMs, and the readings of their protection, to a daemon.
func (s *Server) Register(d *plugin.Daemon) {
	d.WhenCurrent(s.KeepRestarting, s.KeepCounting, s.keepFilesCurrent, s.keepTrying)
	p := s.newProtectionServer(d.Survey, s.IsPlanActive)
	requests.Handle(s.Server, opennebula.MethodProtection, rpc.AccessRead, p.list)
	d.Peers.Handle(peerProtection, p.servePeer)
	d.WhenCurrent(p.monitor.Run)
	d.Refresh = append(d.Refresh, p.refresh)
	d.Own = append(d.Own, func(own *api.Own) { opennebula.OwnProtection.Set(&own.Extra, p.monitor.Readings()) })
}

// ReadProtection takes one reading of a front-end on this node, for a given state of Ceph.
func (s *Server) ReadProtection(ctx context.Context, service core.ServiceName, found api.Ceph) (opennebula.ProtectionReport, error) {
	surveyCeph := func(context.Context) (api.Ceph, error) { return found, nil }
	return s.newProtectionServer(surveyCeph, s.IsPlanActive).monitor.Report(ctx, service)
}

func (s *Server) newProtectionServer(surveyCeph func(context.Context) (api.Ceph, error), hasPlan func(*core.State) bool) *protectionServer {
	p := &protectionServer{Server: s, surveyCeph: surveyCeph, inspectors: map[core.ServiceName]*protection.Inspector{}}
	p.monitor = protection.NewMonitor(protection.Config{
		Node: s.Node, Cluster: s.Cluster, Read: p.read, ViewBasis: p.viewBasis, HasPlan: hasPlan, Log: s.Log,
		HasNews: func(service core.ServiceName) bool { return s.trialRunner(service).HasNews() },
	})
	return p
}

// refreshTimeout keeps `keepone doctor` quick in a large cloud, where the last regular reading then counts.
const refreshTimeout = 5 * time.Second

// refresh replaces the readings that the holders have reported by new ones.
func (p *protectionServer) refresh(ctx context.Context, facts *api.Facts) {
	ctx, cancel := clock.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	for service, holder := range p.RunningFrontEnds() {
		found, err := p.requestFromHolder(ctx, opennebula.ProtectionRequest{Service: service, OnlyHosts: true, Patience: refreshTimeout - time.Second})
		own, hasReported := facts.Own[holder]
		if err != nil || !hasReported {
			continue
		}
		readings := map[core.ServiceName]opennebula.ProtectionReading{}
		maps.Copy(readings, opennebula.OwnProtection.Of(own.Extra))
		readings[service] = found.Reading()
		own.Extra = maps.Clone(own.Extra) // the leader shares it with other callers
		opennebula.OwnProtection.Set(&own.Extra, readings)
		facts.Own[holder] = own
	}
}

// list returns a report for each front-end. If a front-end can't be read, its report contains the reason, so that it does
// not appear protected.
func (p *protectionServer) list(ctx context.Context, _ requests.Caller, request opennebula.ProtectionRequest, _ func(any) error) ([]opennebula.ProtectionReport, error) {
	ctx, cancel := clock.WithTimeout(ctx, opennebula.ProtectionTimeout)
	defer cancel()
	state := p.Cluster.State()
	if request.Service != "" && state.Spec.Service(request.Service) == nil {
		return nil, requests.NoService(request.Service)
	}
	var all []opennebula.ProtectionReport
	for _, spec := range state.Spec.Services {
		if request.Service != "" && request.Service != spec.Name {
			continue
		}
		if _, err := access.LoginProbe(spec); err != nil {
			continue
		}
		ofService := request
		ofService.Service = spec.Name
		found, err := p.requestFromHolder(ctx, ofService)
		if err != nil {
			found = opennebula.ProtectionReport{Summary: opennebula.UnknownProtection(spec.Name, err.Error())}
		}
		all = append(all, found)
	}
	if len(all) == 0 {
		return nil, rpc.Refuse("keepone has not found OpenNebula. %s", opennebula.NoProbeAdvice)
	}
	return all, nil
}

func (p *protectionServer) requestFromHolder(ctx context.Context, request opennebula.ProtectionRequest) (opennebula.ProtectionReport, error) {
	var found opennebula.ProtectionReport
	holder := p.RunningFrontEnds()[request.Service]
	if holder == "" {
		return found, errors.New("the front-end is not running")
	}
	if holder == p.Node {
		return p.reportHere(ctx, request)
	}
	err := p.Call(ctx, holder, peerProtection, request, &found)
	return found, err
}

func (p *protectionServer) servePeer(ctx context.Context, _ core.NodeName, body json.RawMessage) (any, error) {
	var request opennebula.ProtectionRequest
	if err := format1.Unmarshal(body, &request); err != nil {
		return nil, rpc.Refuse("read request: %v", err)
	}
	if p.RunningFrontEnds()[request.Service] != p.Node {
		return nil, rpc.Refuse("the front-end is not running on %s", p.Node)
	}
	return p.reportHere(ctx, request)
}

func (p *protectionServer) reportHere(ctx context.Context, request opennebula.ProtectionRequest) (opennebula.ProtectionReport, error) {
	found, err := p.readFor(ctx, request)
	if request.OnlyHosts {
		found.VMs = nil
	}
	if request.Has.Contains(request.Service, found.At) {
		found.Hosts = nil
		found.VMs = nil
		found.Unchanged = true
	}
	return found, err
}

func (p *protectionServer) readFor(ctx context.Context, request opennebula.ProtectionRequest) (opennebula.ProtectionReport, error) {
	if request.Watches {
		return p.monitor.Watch(ctx, request.Service)
	}
	p.trialRunner(request.Service).RetrySoon()
	if request.Patience > 0 {
		return p.monitor.Recent(ctx, request.Service, request.Patience)
	}
	return p.monitor.Report(ctx, request.Service)
}

func (p *protectionServer) viewBasis(ctx context.Context, service core.ServiceName) string {
	facts := p.Facts(ctx)
	if !facts.Quorum || !facts.View.Settled {
		return ""
	}
	return opennebula.ViewBasis(api.Snapshot{State: p.Cluster.State(), Facts: facts}, service)
}

// read takes one reading of a front-end on this node.
func (p *protectionServer) read(ctx context.Context, service core.ServiceName) (opennebula.ProtectionReport, error) {
	var none opennebula.ProtectionReport
	restarter, err := p.newRestarter(service)
	if err != nil {
		return none, err
	}
	if client, isOned := restarter.Cloud.(*oned.Client); isOned { // one call replaces one for each VM
		restarter.Cloud, err = client.Snapshot(ctx)
	}
	if err != nil {
		return none, fmt.Errorf("read OpenNebula's VMs: %w", err)
	}
	in := protection.Input{Service: service, Features: p.Views, Ceph: p.cephSurvey(ctx)}
	facts := p.WithForecast(ctx, p.SettledFacts(ctx))
	if !facts.Quorum || facts.FromFollower || !facts.View.Settled {
		return none, errors.New("the cluster has no leader")
	}
	in.Snapshot = api.Snapshot{State: p.Cluster.State(), Facts: facts}
	in.Forecast, err = restarter.ForecastAll(ctx, &in.Snapshot.State, facts.View)
	if err != nil {
		return none, fmt.Errorf("read OpenNebula: %w", err)
	}
	if err := p.Fencer.RecordTraces(ctx, service, in.Forecast.VMs); err != nil && ctx.Err() == nil {
		p.Log.Warn("can't record the addresses and disk files of the VMs outside Ceph", "service", string(service), "err", err)
	}
	if _, restarts := opennebula.Restarts(&in.Snapshot.State, service); restarts {
		if p.trackFiles(ctx, &in) {
			if in.Forecast, err = restarter.ForecastAll(ctx, &in.Snapshot.State, facts.View); err != nil {
				return none, fmt.Errorf("read OpenNebula: %w", err)
			}
		}
		if err := p.inspectHosts(ctx, restarter, &in); err != nil {
			return none, err
		}
	}
	return protection.Assess(in)
}

// inspectHosts adds what the hosts show, and stores it for the restart. It repeats the forecast if that has changed.
func (p *protectionServer) inspectHosts(ctx context.Context, restarter *restart.Restarter, in *protection.Input) error {
	service := in.Service
	if p.inspectors[service] == nil {
		reach := func(host string) protection.Hypervisor { return p.LibvirtOverSSH(service, host) }
		p.inspectors[service] = &protection.Inspector{Reach: reach, Expect: p.heartbeatOf}
	}
	in.Inspected = p.inspectors[service].Inspect(ctx, in.Forecast)
	state := &in.Snapshot.State
	tried := p.trialRunner(service).Update(trial.Of(state, service), in.Inspected.ForTrials(in.Forecast), state.MaxRowSize())
	commands, err := in.Inspected.Commands(state, service, in.Forecast, tried)
	if len(commands) == 0 || err != nil {
		return err
	}
	for _, command := range commands {
		if err := p.Commit(ctx, command); err != nil {
			return fmt.Errorf("store the inspection of the hosts: %w", err)
		}
		if *state, err = core.Apply(*state, core.Entry{Command: command}); err != nil { // this node may not have applied it yet
			return err
		}
	}
	in.Forecast, err = restarter.ForecastAll(ctx, state, in.Snapshot.Facts.View)
	return err
}

func (p *protectionServer) heartbeatOf(host string) protection.Heartbeat {
	state := p.Cluster.State()
	return protection.HeartbeatOf(&state.Spec, p.OwnView(state), host)
}

// cephSurvey returns Ceph's layout, or the last one that is known. Without any, Ceph counts as running elsewhere, as
// it does for `keepone what-if`.
func (p *protectionServer) cephSurvey(ctx context.Context) ceph.Survey {
	ctx, cancel := clock.WithTimeout(ctx, cephSurveyTimeout)
	defer cancel()
	found, err := p.surveyCeph(ctx)
	if err == nil && found.Problem == "" {
		p.lastSurvey = found.Survey
	}
	return p.lastSurvey
}
