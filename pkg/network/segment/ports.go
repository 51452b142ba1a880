package segment

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/network/netif"
	"github.com/keepone-ha/keepone/pkg/network/ovs"
)

// A probe port is an internal port of Open vSwitch with the same VLAN as the container's port. The bridge's own internal
// port can't serve: it belongs to the administrator, is often down, and may be in another VLAN.

// probePortName returns a name that differs for each segment, so that the port can be used without the database.
func (s Segment) probePortName() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s/%d", s.Bridge, s.VLAN))
	return fmt.Sprintf("kp-%x", sum[:4])
}

// changingPorts is locked while a probe port is added, because several checks may miss the port at the same time. It is a
// channel so that a context can cancel the wait.
var changingPorts = make(chan struct{}, 1)

// probePort returns the endpoint of the segment's probe port, which it adds if necessary.
func (s Segment) probePort(ctx context.Context) (netif.Endpoint, error) {
	e, err := netif.OnProbePort(s.probePortName())
	if errors.Is(err, netif.ErrNoLink) {
		return s.repairProbePort(ctx)
	}
	return e, err
}

// repairProbePort adds the probe port, unless it exists and is in the right network.
func (s Segment) repairProbePort(ctx context.Context) (netif.Endpoint, error) {
	select {
	case changingPorts <- struct{}{}:
		defer func() { <-changingPorts }()
	case <-ctx.Done():
		return netif.Endpoint{}, ctx.Err()
	}
	state, network, err := s.readSwitch(ctx)
	if err != nil {
		return netif.Endpoint{}, err
	}
	name := s.probePortName()
	if slices.Contains(state.InternalPorts(network), name) {
		if e, err := netif.OnProbePort(name); !errors.Is(err, netif.ErrNoLink) {
			return e, err
		}
	}
	if err := ovs.AddInternalPort(ctx, s.Bridge, name, s.VLAN); err != nil {
		return netif.Endpoint{}, err
	}
	return netif.OnProbePort(name)
}

// RemoveProbePorts removes the probe ports of all segments but the given ones.
func RemoveProbePorts(ctx context.Context, keep []Segment) error {
	if !ovs.Present() {
		return nil
	}
	state, err := ovs.Read(ctx)
	if err != nil {
		return err
	}
	unused := slices.DeleteFunc(state.OwnPorts(), func(name string) bool {
		return slices.ContainsFunc(keep, func(s Segment) bool { return s.probePortName() == name })
	})
	return ovs.RemovePorts(ctx, unused...)
}

// tidyTimeout is short, because another node waits for the end of the stop. The next start removes what is left.
const tidyTimeout = 500 * time.Millisecond

// RemoveContainerPorts removes the ports of a stopped container from Open vSwitch. LXC does that only if it was not
// killed.
func RemoveContainerPorts(ctx context.Context, ports []string) error {
	if !ovs.Present() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, tidyTimeout)
	defer cancel()
	return ovs.RemovePorts(ctx, ports...)
}
