package segment

import (
	"context"
	"slices"

	"github.com/keepone-ha/keepone/pkg/network/netif"
	"github.com/keepone-ha/keepone/pkg/network/ovs"
)

// Survey is what an installation needs to know about a segment. Finding it changes nothing.
type Survey struct {
	Exists bool
	// TakesVLAN is true if the bridge can put a port into a VLAN of the operator's choice.
	TakesVLAN bool
	// Isolated is true if the bridge has VLANs, and no uplink carries the segment.
	Isolated bool
	// Devices lists the links on which this machine can have addresses in the segment.
	Devices []string
}

// Describe returns the survey of a segment.
func Describe(ctx context.Context, s Segment) (Survey, error) {
	kind, err := s.kind()
	switch {
	case err != nil || kind == netif.KindMissing:
		return Survey{}, err
	case kind == netif.KindOpenVSwitch:
		state, network, err := s.readSwitch(ctx)
		if err != nil {
			return Survey{}, err
		}
		return Survey{
			Exists: true, TakesVLAN: network.Bridge == s.Bridge, Devices: state.InternalPorts(network),
			Isolated: state.Connection(network, netif.IsContainerPort).Uplinks == 0,
		}, nil
	case kind != netif.KindVLANBridge:
		return Survey{Exists: true, Devices: []string{s.Bridge}}, nil
	}
	vlan, err := netif.ReadVLAN(s.Bridge, s.VLAN)
	if err != nil {
		return Survey{}, err
	}
	found := Survey{Exists: true, TakesVLAN: true, Isolated: vlan.Uplinks == 0}
	if vlan.Device != "" {
		found.Devices = []string{vlan.Device}
	}
	return found, nil
}

// SwitchBridge is a bridge of Open vSwitch.
type SwitchBridge struct {
	Name    string
	Devices []string // this machine's links on the bridge, in any VLAN
}

// SwitchBridges returns the bridges of Open vSwitch that lead to other machines, and none if Open vSwitch is not running.
func SwitchBridges(ctx context.Context) ([]SwitchBridge, error) {
	if !ovs.Present() {
		return nil, nil
	}
	state, err := ovs.Read(ctx)
	if err != nil {
		return nil, err
	}
	var bridges []SwitchBridge
	for _, name := range state.Bridges() {
		b := SwitchBridge{Name: name}
		hasUplink := false
		for _, network := range state.Networks(name) {
			hasUplink = hasUplink || state.Connection(network, netif.IsContainerPort).Uplinks > 0
			b.Devices = append(b.Devices, state.InternalPorts(network)...)
		}
		if hasUplink {
			slices.Sort(b.Devices)
			b.Devices = slices.Compact(b.Devices)
			bridges = append(bridges, b)
		}
	}
	return bridges, nil
}
