package web

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/drill"
	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/status/report"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

// notOnWebPage is the end of the message that refuses an action which the web page must not start, whatever
// keepone-web sends.
const notOnWebPage = "is not possible on the web page"

// Web carries out a request from the web page. It trusts only the token in the request, which determines the caller
// and the caller's permissions.
func (s *Server) Web(ctx context.Context, ask Request, send func(any) error) (any, error) {
	if ask.Method == MethodStart {
		return s.startNotice(), nil
	}
	s.AwaitCurrent(ctx) // State may lack this token, or its revocation
	who, err := s.visitorOf(ask.Token)
	if err != nil {
		return nil, err
	}
	user := who.user()
	c := requests.Caller{Name: user.Name + " (web page)", Access: rpc.AccessRead}
	serve := func(ctx context.Context, c requests.Caller, body json.RawMessage, send func(any) error) (any, error) {
		return s.Serve(ctx, c, ask.Method, body, send)
	}
	var handle requests.Handler
	needs := RoleOperate
	switch ask.Method {
	case MethodUser:
		return user, nil
	case MethodLogIn:
		needs, handle = RoleView, requests.Typed(func(ctx context.Context, _ requests.Caller, login LogIn, _ func(any) error) (LoggedIn, error) {
			return s.logIn(ctx, who, login), nil
		})
	case MethodLogOut:
		s.logOut(ctx, who)
		return struct{}{}, nil
	case api.MethodSnapshot, volume.MethodListSnapshots, volume.MethodListBackups:
		needs, handle = RoleView, serve
	case api.MethodCeph:
		needs, handle = RoleView, func(ctx context.Context, _ requests.Caller, _ json.RawMessage, _ func(any) error) (any, error) {
			return s.Ceph(ctx)
		}
	case MethodCephHealth:
		needs, handle = RoleView, func(ctx context.Context, _ requests.Caller, _ json.RawMessage, _ func(any) error) (any, error) {
			return s.CephHealth(ctx)
		}
	case opennebula.MethodProtection:
		needs, handle = RoleView, requests.Typed(s.webProtection)
	case api.MethodRequest:
		handle = requests.Typed(s.webRequest)
	case api.MethodPowerOn, opennebula.MethodStartVMs, opennebula.MethodReturnVMs:
		handle = serve
	case api.MethodMute:
		handle = requests.Typed(s.Mute)
	case volume.MethodDrillRestore:
		handle = requests.Typed(s.webDrillRestore)
	default:
		return nil, rpc.Refuse("%q %s", core.Truncate(ask.Method, 40), notOnWebPage)
	}
	if needs == RoleOperate && user.Role != RoleOperate {
		return nil, rpc.Refuse("%s may only view: this needs a token with the role operate", user.Name)
	}
	if needs == RoleOperate {
		c.Access = rpc.AccessChange
	}
	return handle(ctx, c, ask.Body, send)
}

// startNotice returns why this node has not started the cluster yet, or nil.
func (s *Server) startNotice() *plan.StartNotice {
	if notice, isStarting := plan.NoticeOfStart(s.Own()); isStarting {
		return &notice
	}
	return nil
}

// webProtection returns the VMs and their hosts. Whatever keepone-web sends, it can't have OpenNebula read more often than a
// caller that watches.
func (s *Server) webProtection(ctx context.Context, c requests.Caller, ask opennebula.ProtectionRequest, send func(any) error) (any, error) {
	ask.Watches = true
	body, err := format1.Marshal(ask)
	if err != nil {
		return nil, fmt.Errorf("encode request: %w", err)
	}
	return s.Serve(ctx, c, opennebula.MethodProtection, body, send)
}

// webRequest carries out a request for a service or a node, if it is one that the web page may make.
func (s *Server) webRequest(ctx context.Context, c requests.Caller, ask api.Request, send func(any) error) (api.Answer, error) {
	switch ask.Kind {
	case core.RequestSwitchover, core.RequestDrain, core.RequestUndrain, core.RequestMaintenance, core.RequestMaintenanceOff:
		if !ask.Drill {
			return s.Do(ctx, c, ask, send)
		}
	case core.RequestFailover:
		if ask.Drill {
			return s.webDrill(ctx, c, ask.Service, ask.Shown, send)
		}
	case core.RequestFence, core.RequestFenceConfirm, core.RequestStart, core.RequestStop, core.RequestRestart, core.RequestRollback:
	}
	return api.Answer{}, rpc.Refuse("%s %s: use the command line on a node", core.Truncate(string(ask.Kind), 40), notOnWebPage)
}

// webDrill rehearses the failover of a service, under the conditions of `keepone drill failover`. It continues
// until the node can run services again even if the caller hangs up, because the node may have to be powered on.
func (s *Server) webDrill(ctx context.Context, c requests.Caller, service core.ServiceName, shown api.Shown, send func(any) error) (api.Answer, error) {
	if s.Cluster.State().Spec.Manager == core.ManagerPacemaker {
		return api.Answer{}, rpc.Refuse("Pacemaker manages the cluster, so this drill powers the node off, which %s: run `keepone drill failover %s` on a node that does not run it",
			notOnWebPage, service)
	}
	progress := requests.NewProgress(ctx, send)
	return requests.Detach(ctx, s.Server, progress.Say, func(ctx context.Context, say func(string)) (api.Answer, error) {
		if !s.drilling.TryLock() {
			return api.Answer{}, rpc.Refuse("%s is already running a drill: wait until it is complete", s.Node)
		}
		defer s.drilling.Unlock()
		plan, err := s.planDrill(ctx, service)
		if err != nil {
			return api.Answer{}, err
		}
		answer, err := s.Do(ctx, c, api.Request{Kind: core.RequestFailover, Service: service, Drill: true, Shown: shown}, func(line any) error {
			if p, ok := line.(api.Progress); ok {
				say(p.Text)
			}
			return nil
		})
		if rpc.IsRefused(err) || answer.State == core.RequestRefused {
			return answer, err
		}
		follower := drill.Follower{Cluster: drilledCluster{s}, Node: plan.Node, Say: say}
		if followed := follower.Follow(ctx, plan); err == nil { // even after an error, because the node may be off
			err = followed
		}
		return answer, err
	})
}

// planEvery is the interval between attempts to plan a drill while the leader is new.
const planEvery = 500 * time.Millisecond

// planDrill returns the plan for a drill, or an error if the drill must not start now.
func (s *Server) planDrill(ctx context.Context, service core.ServiceName) (whatif.DrillPlan, error) {
	d := whatif.Drill{Service: service, AskedOn: s.Node}
	found, err := s.Ceph(ctx)
	if err == nil {
		d.Ceph = found.Survey
	}
	for began := clock.Now(ctx); ; {
		snapshot, err := drilledCluster{s}.Snapshot(ctx)
		if err != nil {
			return whatif.DrillPlan{}, err
		}
		plan, err := report.PrepareDrill(snapshot, s.Views, d)
		if !whatif.IsTemporary(err) || clock.Since(ctx, began) >= requests.SettleTimeout {
			if err != nil {
				err = rpc.Refuse("%v", err)
			}
			return plan, err
		}
		if err := clock.Pause(ctx, planEvery); err != nil {
			return whatif.DrillPlan{}, fmt.Errorf("wait for the leader: %w", err)
		}
	}
}

// webDrillRestore rehearses a restore from the place in the cluster document. It continues if the caller
// hangs up.
func (s *Server) webDrillRestore(ctx context.Context, c requests.Caller, ask volume.DrillRequest, send func(any) error) (any, error) {
	if ask.From != nil {
		return nil, rpc.Refuse("a restore from another place %s: use the command line on a node", notOnWebPage)
	}
	body, err := format1.Marshal(ask)
	if err != nil {
		return nil, fmt.Errorf("encode request: %w", err)
	}
	progress := requests.NewProgress(ctx, send)
	return requests.Detach(ctx, s.Server, progress.Say, func(ctx context.Context, say func(string)) (any, error) {
		return s.Serve(ctx, c, volume.MethodDrillRestore, body, func(line any) error {
			if p, ok := line.(api.Progress); ok {
				say(p.Text)
			}
			return nil
		})
	})
}

// drilledCluster implements drill.Cluster.
type drilledCluster struct{ s *Server }

func (d drilledCluster) Snapshot(ctx context.Context) (api.Snapshot, error) {
	facts := d.s.Facts(ctx)
	if !facts.Quorum {
		return api.Snapshot{}, &rpc.Error{Code: rpc.CodeNoQuorum, Message: "no leader has a quorum now"}
	}
	return api.Snapshot{State: d.s.AwaitState(ctx, facts.StateTime), Facts: facts}, nil
}

func (d drilledCluster) PowerOn(ctx context.Context, node core.NodeName) bool {
	return d.s.PowerOn(ctx, node)
}
