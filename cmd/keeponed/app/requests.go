package app

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"

	"github.com/keepone-ha/keepone/cmd/features"
	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/version"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status/collect"
)

// newRequests returns the server for operators' requests. The context daemon is canceled when this daemon stops.
func (a *App) newRequests(daemon context.Context) *requests.Server {
	return &requests.Server{
		Node: a.file.Name, Cluster: a.replica, Keys: a.id, Log: a.log, Port: a.file.Ports.API, Started: a.began, Current: a.current, Token: rand.Text,
		Facts: func(ctx context.Context) api.Facts {
			facts := a.status.Best(ctx)
			a.offers.Manager.CorrectFacts(&facts, a.replica.State().Spec)
			return facts
		},
		AddLocal: func(ctx context.Context, facts *api.Facts, _ core.Spec) {
			facts.Guarded = collect.Guarded(ctx, a.file.RunDir)
		},
		Go:   func(f func(context.Context)) { a.wait.Go(func() { f(daemon) }) },
		Call: a.peers.Call, Views: features.Views,
	}
}

// openLocal serves the socket for operators and programs on this node.
func (a *App) openLocal() error {
	local := a.local
	a.power.Handle(a.requests)
	a.requests.ServeLocal(local)
	local.Handle(api.MethodPower, rpc.AccessChange, rpc.Typed(func(ctx context.Context, c rpc.Caller, ask api.Power, _ func(any) error) (any, error) {
		return a.power.Do(ctx, ask, c.Name())
	}))
	local.Handle(api.MethodFinalize, rpc.AccessChange, a.whenCurrent(a.opFinalize))
	local.Handle(api.MethodDoctor, rpc.AccessRead, a.whenCurrent(a.checks.opDoctor))
	local.Handle(api.MethodFenceCheck, rpc.AccessRead, a.whenCurrent(a.checks.opFenceCheck))
	local.Handle(api.MethodCosts, rpc.AccessRead, a.whenCurrent(rpc.Typed(a.opCosts)))
	local.Handle(api.MethodCeph, rpc.AccessRead, a.checks.opCeph)
	if err := local.Listen(rpc.Socket(a.file.RunDir)); err != nil {
		return err
	}
	a.onStop(func() { _ = local.Close() })
	return nil
}

// whenCurrent makes a request that comes right after the start of this daemon wait for State.
func (a *App) whenCurrent(h rpc.LocalHandler) rpc.LocalHandler {
	return func(ctx context.Context, c rpc.Caller, body json.RawMessage, send func(any) error) (any, error) {
		a.requests.AwaitCurrent(ctx)
		return h(ctx, c, body, send)
	}
}

// opFinalize raises the cluster to this version's level. The leader checks that too, but an older
// leader does not know the command. So this node checks first.
func (a *App) opFinalize(ctx context.Context, c rpc.Caller, _ json.RawMessage, _ func(any) error) (any, error) {
	command := core.Finalize{Level: core.Level, Version: version.Version, By: fmt.Sprintf("%s on %s", c.Name(), a.file.Name)}
	if facts := a.requests.SettledFacts(ctx); !facts.FromFollower {
		if err := core.CheckMemberLevels(a.replica.State(), command, func() core.View { return facts.View }); err != nil {
			return nil, &rpc.Error{Code: rpc.CodeRefused, Message: rpc.Refusal(err)}
		}
		if a.replica.State().Level >= command.Level {
			return api.Finalized{Version: version.Version, Same: true}, nil
		}
	}
	var err error
	state := a.replica.State()
	command.GuestsAfter, err = config.GuestsAfterValues(state.Document.Text)
	if err == nil {
		command.Configure, err = requests.NewDefaults(state)
	}
	if err != nil {
		return nil, rpc.Refuse("%v. Correct the document with `keepone config edit`, and finalize again", err)
	}
	done := api.Finalized{Version: version.Version}
	if command.Configure != nil {
		command.Configure.By = command.By
		done.Changes = command.Configure.Changes
	}
	if command.Keys, err = a.members.MissingKeys(ctx); err != nil {
		if a.replica.Leader() == "" {
			return nil, &rpc.Error{Code: rpc.CodeNoQuorum, Message: rpc.ErrNoLeader.Error()}
		}
		return nil, err
	}
	if err := a.requests.Commit(ctx, command); err != nil {
		return nil, err
	}
	return done, nil
}
