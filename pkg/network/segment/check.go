package segment

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/keepone-ha/keepone/pkg/network/firewall"
	"github.com/keepone-ha/keepone/pkg/network/netif"
	"github.com/keepone-ha/keepone/pkg/network/ovs"
)

// CheckConfiguration returns an error if a container could not be connected to the segment on this node, or if that can't
// be checked. The error says what to do. A missing bridge and a lost carrier are not errors.
//
// It also prepares the bridge for the requests of FindDuplicate and Reaches, so that a failover does not have to.
func (s Segment) CheckConfiguration(ctx context.Context) error {
	kind, err := s.kind()
	switch {
	case err != nil || kind == netif.KindMissing:
		return err
	case kind == netif.KindOpenVSwitch:
		return s.checkSwitch(ctx)
	case kind == netif.KindOther:
		return s.notABridge()
	case s.VLAN == 0:
		return nil
	case kind == netif.KindPlainBridge:
		return fmt.Errorf("%s is not VLAN-aware, so the container can't join VLAN %d: enable vlan_filtering on the bridge, "+
			"or remove vlan from [service.network] if the bridge is on a VLAN device", s.Bridge, s.VLAN)
	}
	vlan, err := netif.ReadVLAN(s.Bridge, s.VLAN)
	if err != nil {
		return fmt.Errorf("can't check %s: %w", s, err)
	}
	if vlan.Uplinks == 0 {
		return s.noUplink(fmt.Sprintf("run `bridge vlan add dev UPLINK vid %d`, and add the VLAN to the node's network configuration", s.VLAN))
	}
	if _, err := netif.JoinVLAN(s.Bridge, s.VLAN); err != nil {
		return fmt.Errorf("can't check addresses on %s: %w", s, err)
	}
	return nil
}

func (s Segment) checkSwitch(ctx context.Context) error {
	state, network, err := s.readSwitch(ctx)
	if err != nil {
		return err
	}
	if network.VLAN != 0 && state.Connection(network, netif.IsContainerPort).Uplinks == 0 {
		return s.noUplink(fmt.Sprintf("add VLAN %d to the trunks of the uplink (`ovs-vsctl show` lists the ports)", network.VLAN))
	}
	if slices.Contains(state.InternalPorts(network), s.probePortName()) {
		_, err = s.probePort(ctx)
	} else {
		_, err = s.repairProbePort(ctx)
	}
	if err != nil {
		return fmt.Errorf("can't check addresses on %s: %w", s, err)
	}
	return nil
}

// readSwitch returns the state of Open vSwitch, and the segment's network in it. It returns an error unless a port could
// be added there.
func (s Segment) readSwitch(ctx context.Context) (ovs.Switch, ovs.Network, error) {
	state, err := ovs.Read(ctx)
	if err == nil {
		err = ovs.CheckControl(ctx)
	}
	if err != nil {
		return state, ovs.Network{}, fmt.Errorf("%s belongs to Open vSwitch, but %w: install and start openvswitch-switch", s.Bridge, err)
	}
	network, found := state.Default(s.Bridge)
	isFake := network.Bridge != s.Bridge
	switch {
	case !found:
		return state, network, s.notABridge()
	case s.VLAN == 0:
	case isFake && s.VLAN != network.VLAN:
		return state, network, fmt.Errorf("%s is a fake bridge for VLAN %d, not %d: set bridge = %q in [service.network], or remove vlan",
			s.Bridge, network.VLAN, s.VLAN, network.Bridge)
	default:
		network.VLAN = s.VLAN
	}
	return state, network, nil
}

func (s Segment) notABridge() error {
	return fmt.Errorf("%s is neither a Linux bridge nor a bridge of Open vSwitch: correct bridge in [service.network]", s.Bridge)
}

func (s Segment) noUplink(advice string) error {
	return fmt.Errorf("%s: %s", s.uplinkMissing(), advice)
}

func (s Segment) uplinkMissing() string {
	if s.VLAN == 0 {
		return "no uplink carries the VLAN of " + s.Bridge
	}
	return fmt.Sprintf("no uplink of %s carries VLAN %d", s.Bridge, s.VLAN)
}

// Monitor checks repeatedly whether clients could reach a container on a segment. Its zero value works, also for several
// goroutines.
type Monitor struct {
	carriers netif.Carriers
	forwards firewall.Forwards
}

// CarrierProblem returns why the segment is not connected to the network outside, or "".
func (m *Monitor) CarrierProblem(ctx context.Context, s Segment) (string, error) {
	kind, err := s.kind()
	switch {
	case err != nil:
		return "", err
	case kind == netif.KindOpenVSwitch:
		return s.switchProblem(ctx)
	case s.VLAN == 0 || kind == netif.KindMissing:
		return m.carriers.Problem(s.Bridge)
	case kind != netif.KindVLANBridge:
		return s.Bridge + " is not VLAN-aware", nil
	}
	vlan, err := netif.ReadVLAN(s.Bridge, s.VLAN)
	if err == nil && vlan.Uplinks == 0 {
		return s.uplinkMissing(), nil
	}
	return vlan.Problem, err
}

// switchProblem is CarrierProblem for Open vSwitch. Without ovs-vswitchd the database contains old states of the links, and
// the kernel forwards only the flows that it knows.
func (s Segment) switchProblem(ctx context.Context) (string, error) {
	state, network, err := s.readSwitch(ctx)
	if err != nil {
		return err.Error(), ctx.Err()
	}
	connection := state.Connection(network, netif.IsContainerPort)
	if network.VLAN != 0 && connection.Uplinks == 0 {
		return s.uplinkMissing(), nil
	}
	return connection.Problem, nil
}

// DroppingChain returns the chain of the node's firewall that drops all connections to an IPv4 address on the segment, or "".
func (m *Monitor) DroppingChain(ctx context.Context, s Segment, addr netip.Addr) (string, error) {
	kind, err := s.kind()
	if err != nil || kind == netif.KindOpenVSwitch { // its packets bypass the rules for forwarding
		return "", err
	}
	if s.VLAN != 0 {
		vlan, err := netif.ReadVLAN(s.Bridge, s.VLAN)
		if err != nil {
			return "", err
		}
		if vlan.Tagged {
			return m.forwards.DropsTagged(ctx, s.Bridge, addr)
		}
	}
	return m.forwards.Drops(ctx, s.Bridge, addr)
}
