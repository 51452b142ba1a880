package container

import (
	"fmt"
	"os"

	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/node/segment"
)

// SegmentOf returns the segment on which a run was started. A change of the cluster document applies at the next start.
func SegmentOf(r release.Record) segment.Segment {
	return segment.Segment{Bridge: r.Network.Bridge, VLAN: r.Network.VLAN}
}

// OpenNetwork opens the network namespace of a run's container.
func OpenNetwork(r release.Record) (*os.File, error) {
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
