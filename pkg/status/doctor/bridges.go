package doctor

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/network/segment"
)

// LocalNetwork returns the checks of this node's bridges.
func LocalNetwork() NetworkFunc {
	monitor := &segment.Monitor{}
	return func(ctx context.Context, vlan int) Network { return vlanChecks{ctx, monitor, vlan} }
}

// vlanChecks implements Network with pkg/network/segment, for one round of checks.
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
	return fmt.Sprintf("the node's firewall drops all connections that cross %s (%s): "+
		"with ufw run `ufw route allow to %s` and `ufw route allow from %[3]s`, "+
		"with Docker `iptables -I DOCKER-USER -i %[1]s -o %[1]s -j ACCEPT`, otherwise allow them in that chain", bridge, chain, addr), nil
}

func (v vlanChecks) Reaches(ctx context.Context, bridge string, addr netip.Addr) (bool, error) {
	return v.on(bridge).Reaches(ctx, addr)
}

func (v vlanChecks) ReachesAt(ctx context.Context, bridge string, addr netip.Addr, mac string) (bool, error) {
	return v.on(bridge).ReachesAt(ctx, addr, mac)
}

// CheckLocalNetwork returns an error if a container could not be connected to the network on this node.
func CheckLocalNetwork(ctx context.Context, network core.NetworkSpec) error {
	return segment.Of(network).CheckConfiguration(ctx)
}
