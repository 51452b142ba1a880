package app

import (
	"context"
	"encoding/json"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/op"
	"github.com/keepone-ha/keepone/pkg/readiness"
	"github.com/keepone-ha/keepone/pkg/release"
	"github.com/keepone-ha/keepone/pkg/status"
)

// newStatus returns the collector of what a status shows, and serves it to the other members.
func (a *App) newStatus() *status.Collector {
	certificate, ca := a.id.Ends()
	c := &status.Collector{
		Self: a.file.Name, Links: a.file.Links, Replica: a.replica, Observer: a.observer, Agent: nodeAgent{a}, Pacemaker: a.pacemaker.monitor,
		Voters: a.voters, BMCProblems: a.checks.bmcs.Problems, ClockSynced: readiness.ClockSynced, Leaving: func() bool { return release.ShuttingDown(a.file.RunDir) }, Volumes: a.checks.volumes.Use,
		Certificate: op.Validity{Node: certificate, CA: ca}, Repairs: a.requests.RepairsLeft, Unconnected: a.unconnected.list,
		Booting: func() []core.ServiceName { return a.agent.Booting() }, Drivers: a.drivers.Failed,
		AskLeader: func(ctx context.Context, leader core.NodeName, facts *op.Facts) error {
			return a.peers.Call(ctx, leader, status.Method, struct{}{}, facts)
		},
	}
	a.peers.Handle(status.Method, func(ctx context.Context, _ core.NodeName, _ json.RawMessage) (any, error) { return c.Serve(ctx) })
	return c
}
