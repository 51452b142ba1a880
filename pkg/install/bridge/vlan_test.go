package bridge

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/network/hostnet"
	"github.com/keepone-ha/keepone/pkg/network/segment"
)

// surveyOfSite describes a plain bridge, a bridge whose uplink carries the default VLAN and 20, and one with only 20.
func surveyOfSite(_ context.Context, s segment.Segment) (segment.Survey, error) {
	switch s.Bridge {
	case "plain":
		return segment.Survey{Exists: true}, nil
	case "native":
		return segment.Survey{Exists: true, TakesVLAN: true, Isolated: s.VLAN != 0 && s.VLAN != 20}, nil
	case "trunk":
		return segment.Survey{Exists: true, TakesVLAN: true, Isolated: s.VLAN != 20}, nil
	}
	return segment.Survey{}, nil
}

func TestChooseVLAN(t *testing.T) {
	for _, c := range []struct {
		bridge, given, earlier string
		want                   int
		refusal                string
	}{
		{bridge: "plain"},
		{bridge: "plain", given: "none"},
		{bridge: "plain", earlier: "20"},
		{bridge: "plain", given: "20", refusal: "use a VLAN-aware bridge"},
		{bridge: "native"},
		{bridge: "native", given: "20", want: 20},
		{bridge: "native", earlier: "20", want: 20},
		{bridge: "native", given: "21", refusal: "no uplink of native carries VLAN 21"},
		{bridge: "native", given: "0", refusal: "not a VLAN ID"},
		{bridge: "native", given: "4095", refusal: "not a VLAN ID"},
		{bridge: "native", given: "twenty", refusal: "not a VLAN ID"},
		{bridge: "trunk", refusal: "Set vlan in the file of --answers"},
		{bridge: "trunk", given: "20", want: 20},
		{bridge: "missing"},
		{bridge: "missing", given: "20", want: 20},
		{bridge: "missing", earlier: "20", want: 20},
	} {
		a, _ := newAnswersFor(map[string]string{})
		if c.given != "" {
			a.Given["vlan"] = c.given
		}
		if c.earlier != "" {
			a.Earlier = map[string]string{"vlan": c.earlier}
		}
		got, err := chooseVLAN(t.Context(), a, c.bridge, surveyOfSite)
		if got != c.want || (err == nil) != (c.refusal == "") || !strings.Contains(fmt.Sprint(err), c.refusal) {
			t.Errorf("%+v: %d, %v", c, got, err)
		}
	}
}

// TestProposals: the bridge of Open vSwitch is first if one of its internal ports has the default route.
func TestProposals(t *testing.T) {
	host := hostnet.Host{
		Interfaces: []hostnet.Interface{
			{Name: "eno1", Kind: "device", Index: 1, Master: 2, Up: true},
			{Name: "br0", Kind: "bridge", Index: 2, Up: true},
			{Name: "mgmt", Kind: "openvswitch", Index: 3, Up: true},
		},
		Gateways: []hostnet.Gateway{{Interface: 3, Address: netip.MustParseAddr("10.0.0.254")}},
	}
	got := proposals(host, []segment.SwitchBridge{{Name: "ovs-a"}, {Name: "ovs-b", Devices: []string{"mgmt", "ovs-b"}}})
	if want := []string{"ovs-b", "br0", "ovs-a"}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
