package container

import (
	"context"
	"fmt"
	"os"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/network/segment"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// segmentOf returns the segment on which a run was started. A change of the cluster document applies at the next start.
func segmentOf(r release.Record) segment.Segment {
	return segment.Segment{Bridge: r.Network.Bridge, VLAN: r.Network.VLAN}
}

// openNetwork opens the network namespace of a run's container.
func openNetwork(r release.Record) (*os.File, error) {
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", r.Init.PID))
	if err != nil {
		return nil, fmt.Errorf("the container's init has exited: %w", err)
	}
	if alive, err := r.Init.Alive(); err != nil || !alive { // another process may have its PID
		_ = namespace.Close()
		return nil, fmt.Errorf("the container's init, process %d, has exited", r.Init.PID)
	}
	return namespace, nil
}

// RemovePorts removes the ports of a stopped run from Open vSwitch, whose database outlives the links.
func RemovePorts(ctx context.Context, r release.Record) error {
	return segment.RemoveContainerPorts(ctx, r.Network.Links)
}

// RemoveUnusedProbePorts removes the ports for network checks that neither one of the services nor a run with a record
// below runDir needs.
func RemoveUnusedProbePorts(ctx context.Context, runDir string, services []core.ServiceSpec) error {
	records, err := release.List(runDir)
	if err != nil {
		return err
	}
	var used []segment.Segment
	for _, r := range records {
		used = append(used, segmentOf(r))
	}
	for _, svc := range services {
		used = append(used, segment.Of(svc.Network))
	}
	return segment.RemoveProbePorts(ctx, used)
}
