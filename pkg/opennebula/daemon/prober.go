package daemon

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/network/segment"
)

// localProber implements hostfence.Prober with the networks and the mounts of this node.
type localProber struct{ libvirt.Host }

func networkOf(a oned.Address) segment.VMNetwork {
	return segment.VMNetwork{Segment: segment.Segment{Bridge: a.Bridge, VLAN: a.VLAN}, Device: a.Device}
}

func (localProber) IsConnected(a oned.Address) bool { return networkOf(a).IsConnected() }

func (localProber) Responds(ctx context.Context, a oned.Address) (bool, error) {
	return networkOf(a).RespondsAs(ctx, a.IP, a.MAC)
}
