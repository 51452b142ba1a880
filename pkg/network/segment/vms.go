package segment

import (
	"context"
	"fmt"
	"net"
	"net/netip"

	"github.com/keepone-ha/keepone/pkg/network/netif"
)

// VMNetwork is a network of OpenNebula's VMs. OpenNebula creates its bridge only on the hosts that run such a VM.
type VMNetwork struct {
	Segment
	Device string // that carries the network, with its VLAN as a tag. It may be empty
}

// IsConnected reports whether this node has a way into the network.
func (n VMNetwork) IsConnected() bool {
	if _, hasBridge := n.bridged(); hasBridge {
		return true
	}
	kind, err := netif.KindOf(n.Device)
	return n.Device != "" && err == nil && kind != netif.KindMissing
}

// bridged returns the network as a segment of its bridge, or false if this node lacks the bridge.
func (n VMNetwork) bridged() (Segment, bool) {
	kind, _ := n.kind() // without a bridge the device is tried
	switch kind {
	case netif.KindPlainBridge: // a VLAN device among its ports adds the tag
		return Segment{Bridge: n.Bridge}, true
	case netif.KindVLANBridge, netif.KindOpenVSwitch:
		return n.Segment, true
	}
	return Segment{}, false
}

// RespondsAs reports whether the machine with this MAC address responds for addr. See netif.Endpoint.RespondsAs.
func (n VMNetwork) RespondsAs(ctx context.Context, addr netip.Addr, mac string) (bool, error) {
	expected, err := net.ParseMAC(mac)
	if err != nil {
		return false, fmt.Errorf("probe %s: %w", addr, err)
	}
	endpoint := netif.OnDevice(n.Device, n.VLAN)
	if s, hasBridge := n.bridged(); hasBridge {
		endpoint, err = s.endpoint(ctx)
	}
	if err != nil {
		return false, err
	}
	return endpoint.RespondsAs(ctx, addr, expected)
}
