package app

import (
	"context"
	"crypto/rand"
	"encoding/json"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/libvirt"
	"github.com/keepone-ha/keepone/pkg/op"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/requests"
	"github.com/keepone-ha/keepone/pkg/status"
)

// newRequests returns the server for operators' requests. daemon ends with this daemon.
func (a *App) newRequests(daemon context.Context) *requests.Server {
	return &requests.Server{
		Node: a.file.Name, Cluster: a.replica, Keys: a.id, Pacemaker: crmTools{}, Log: a.log, Port: a.file.Ports.API, Started: a.began, Current: a.current, Token: rand.Text,
		Facts: func(ctx context.Context) op.Facts { return a.status.Best(ctx) },
		AddLocal: func(ctx context.Context, facts *op.Facts, spec core.Spec) {
			facts.Manager = a.pacemaker.monitor.FactsFromHere(facts.Manager, spec)
			facts.Guarded = status.Guarded(ctx, a.file.RunDir)
		},
		Go:       func(f func(context.Context)) { a.wait.Go(func() { f(daemon) }) },
		Call:     a.peers.Call,
		Volumes:  requests.Volumes{Ceph: cephOf(a.file), Mounts: a.file.VolumesDir, RunDir: a.file.RunDir, Run: a.helpers.Volume, BackUp: a.helpers.Backup, WriteBack: a.writeBack},
		Rehearse: a.rehearsals.Run, DrillRestore: a.rehearsals.Drill, RunCommand: a.runInService,
		Ceph: func(ctx context.Context) (op.Ceph, error) {
			return a.checks.surveys.do(ctx, a.file.Name, a.checks.checker.Ceph)
		},
		PowerOn: func(ctx context.Context, node core.NodeName) bool {
			power, err := a.pacemaker.power.Do(ctx, op.Power{Node: node, On: true}, "a drill of the web page")
			return err == nil && power.On
		},
		ListVMs: func(ctx context.Context) ([]libvirt.VM, error) { return libvirt.VMs(ctx, libvirt.Here) },
		Targets: a.newTargets(), FrontEnds: a.newFrontEnds(),
		IsOff: a.isOff,
	}
}

// openLocal serves the socket for operators and for Pacemaker's agents on this node.
func (a *App) openLocal() error {
	local := api.NewLocal(a.log)
	a.requests.ServeLocal(local)
	pacemaker.Serve(local, a.pacemaker.node, a.pacemaker.fencing, a.pacemaker.power)
	local.Handle(op.MethodFinalize, api.AccessChange, a.whenCurrent(a.opFinalize))
	local.Handle(op.MethodDoctor, api.AccessRead, a.whenCurrent(a.checks.opDoctor))
	local.Handle(op.MethodFenceCheck, api.AccessRead, a.whenCurrent(a.checks.opFenceCheck))
	local.Handle(op.MethodCosts, api.AccessRead, a.whenCurrent(api.Typed(a.opCosts)))
	local.Handle(op.MethodCeph, api.AccessRead, a.checks.opCeph)
	if err := local.Listen(api.Socket(a.file.RunDir)); err != nil {
		return err
	}
	a.onStop(func() { _ = local.Close() })
	return nil
}

// whenCurrent makes a request that comes right after the start of this daemon wait for State.
func (a *App) whenCurrent(h api.LocalHandler) api.LocalHandler {
	return func(ctx context.Context, c api.Caller, body json.RawMessage, send func(any) error) (any, error) {
		a.requests.AwaitCurrent(ctx)
		return h(ctx, c, body, send)
	}
}
