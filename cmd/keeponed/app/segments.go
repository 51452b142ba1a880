package app

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/container"
	"github.com/keepone-ha/keepone/pkg/status/doctor"
)

// CheckNetwork implements doctor.Host.
func (host) CheckNetwork(ctx context.Context, network core.NetworkSpec) error {
	return doctor.CheckLocalNetwork(ctx, network)
}

// probePortsEvery is the pause between two searches for unused probe ports.
const probePortsEvery = time.Minute

// removeUnusedProbePorts removes the probe ports that neither the cluster document nor a running container needs, until
// ctx is cancelled.
func (a *App) removeUnusedProbePorts(ctx context.Context) {
	for clock.Pause(ctx, probePortsEvery) == nil {
		if err := container.RemoveUnusedProbePorts(ctx, a.file.RunDir, a.replica.State().Spec.Services); err != nil {
			a.log.Debug("can't remove unused ports of Open vSwitch", "err", err)
		}
	}
}
