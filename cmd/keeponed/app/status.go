package app

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/keepone-ha/keepone/cmd/features"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/status/collect"
	"github.com/keepone-ha/keepone/pkg/status/doctor"
	"github.com/keepone-ha/keepone/pkg/status/metrics"
)

// newStatus returns the collector of what a status shows, and serves it to the other members.
func (a *App) newStatus() *collect.Collector {
	certificate, ca := a.id.Ends()
	c := &collect.Collector{
		Self: a.file.Name, Links: a.file.Links, Replica: a.replica, Observer: a.observer, Agent: services{app: a},
		Voters: a.voters, BMCProblems: a.checks.bmcs.Problems, ClockSynced: doctor.ClockSynced, Leaving: func() bool { return release.ShuttingDown(a.file.RunDir) },
		Certificate: api.Validity{Node: certificate, CA: ca}, AddOwn: append(a.offers.Own, a.addOwnFacts, a.checks.outlook.AddOwn), AddFacts: a.offers.Manager.AddFacts,
		Booting: func() []core.ServiceName { return a.agent.Booting() },
		AskLeader: func(ctx context.Context, leader core.NodeName, facts *api.Facts) error {
			return a.peers.Call(ctx, leader, collect.Method, struct{}{}, facts)
		},
	}
	a.peers.Handle(collect.Method, func(ctx context.Context, _ core.NodeName, _ json.RawMessage) (any, error) { return c.Serve(ctx) })
	return c
}

// addOwnFacts adds what the agent and the readiness checks know.
func (a *App) addOwnFacts(own *api.Own) {
	a.checks.bmcs.AddFailing(own)
	own.MissingImages = a.checks.storage.MissingImages(a.replica.State())
	own.Runs = a.agent.RunStates()
}

// startMetrics serves Prometheus metrics if the node file configures an address.
func (a *App) startMetrics(ctx context.Context) error {
	if a.file.Metrics == "" {
		return nil
	}
	server, err := metrics.New(metrics.Options{
		Address: a.file.Metrics, DataDir: a.file.DataDir, Features: features.Views, Log: a.log,
		Status: func() api.Snapshot {
			ctx, cancel := context.WithTimeout(context.Background(), collect.Limit)
			defer cancel()
			facts := a.status.Best(ctx)
			facts.Guarded = collect.Guarded(ctx, a.file.RunDir)
			return api.Snapshot{State: a.replica.State(), Facts: facts}
		},
	})
	if err != nil {
		return fmt.Errorf("start keeponed: %w", err)
	}
	a.wait.Go(func() { server.Run(ctx) })
	return nil
}
