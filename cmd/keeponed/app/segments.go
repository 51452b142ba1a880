package app

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/container"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/node/segment"
	"github.com/keepone-ha/keepone/pkg/operate/readiness"
)

// segmentChecks returns the checks of this node's bridges.
func segmentChecks() readiness.NetworkFunc {
	monitor := &segment.Monitor{}
	return func(ctx context.Context, vlan int) readiness.Network { return vlanChecks{ctx, monitor, vlan} }
}

// vlanChecks implements readiness.Network with pkg/node/segment, for one round of checks.
type vlanChecks struct {
	round   context.Context
	monitor *segment.Monitor
	vlan    int
}

func (v vlanChecks) on(bridge string) segment.Segment {
	return segment.Segment{Bridge: bridge, VLAN: v.vlan}
}

func (v vlanChecks) CarrierProblem(bridge string) (string, error) {
	return v.monitor.CarrierProblem(v.round, v.on(bridge))
}

func (v vlanChecks) DropProblem(ctx context.Context, bridge string, addr netip.Addr) (string, error) {
	chain, err := v.monitor.DroppingChain(ctx, v.on(bridge), addr)
	if chain == "" || err != nil {
		return "", err
	}
	return fmt.Sprintf("the node's firewall drops all connections that cross %s (%s): with Docker run `iptables -I DOCKER-USER -i %[1]s -o %[1]s -j ACCEPT`, "+
		"otherwise allow them in that chain", bridge, chain), nil
}

func (v vlanChecks) Reaches(ctx context.Context, bridge string, addr netip.Addr) (bool, error) {
	return v.on(bridge).Reaches(ctx, addr)
}

var _ readiness.NetworkChecker = host{}

// CheckNetwork implements readiness.NetworkChecker.
func (host) CheckNetwork(ctx context.Context, network core.NetworkSpec) error {
	return segment.Of(network).CheckConfiguration(ctx)
}

// probePortsEvery is the pause between two searches for unused probe ports.
const probePortsEvery = time.Minute

// removeUnusedProbePorts removes the probe ports that neither the cluster document nor a running container needs, until
// ctx is cancelled.
func (a *App) removeUnusedProbePorts(ctx context.Context) {
	for clock.Pause(ctx, probePortsEvery) == nil {
		records, err := release.List(a.file.RunDir)
		if err != nil {
			continue
		}
		var used []segment.Segment
		for _, r := range records {
			used = append(used, container.SegmentOf(r))
		}
		for _, svc := range a.replica.State().Spec.Services {
			used = append(used, segment.Of(svc.Network))
		}
		if err := segment.RemoveProbePorts(ctx, used); err != nil {
			a.log.Debug("can't remove unused ports of Open vSwitch", "err", err)
		}
	}
}
