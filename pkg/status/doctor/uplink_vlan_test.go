package doctor

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// TestUplinksByVLAN: the checks use the service's VLAN, and what was learned about one VLAN does not apply to another.
func TestUplinksByVLAN(t *testing.T) {
	vlans := map[int]*fakeNetwork{
		0:  {noCarrier: "the default VLAN is checked"},
		20: {silent: map[netip.Addr]bool{}},
		30: {silent: map[netip.Addr]bool{testGateway: true}},
	}
	u := NewUplinksByVLAN("a", func(_ context.Context, vlan int) Network { return vlans[vlan] })
	check := func(vlan int) core.Uplink {
		svc := core.ServiceSpec{Name: "one", Network: core.NetworkSpec{Bridge: "br0", VLAN: vlan, Gateway: testGateway}}
		for range silentRounds {
			u.check(t.Context(), core.State{}, svc)
		}
		return u.Report(time.Now())["one"]
	}
	if got := check(20); got.Problem != "" || !got.Gateway {
		t.Errorf("connected: %+v", got)
	}
	vlans[20].silent[testGateway] = true
	if got := check(20); got.Problem != "the gateway 192.0.2.1 does not respond on br0 (VLAN 20)" {
		t.Errorf("silent gateway: %+v", got)
	}
	if got := check(30); got.Problem != "" || got.Gateway {
		t.Errorf("another VLAN: %+v", got)
	}
}

// hostWithVLAN20 is a Host on which only VLAN 20 works.
type hostWithVLAN20 struct{ Host }

func (hostWithVLAN20) CheckNetwork(_ context.Context, network core.NetworkSpec) error {
	if network.VLAN != 20 {
		return errors.New("no uplink carries it")
	}
	return nil
}

func TestNetworkProblem(t *testing.T) {
	s, _ := newFakeStorage(t)
	s.host = hostWithVLAN20{s.host}
	for _, c := range []struct {
		bridge string
		vlan   int
		want   string
	}{{"", 0, ""}, {"br0", 20, ""}, {"br0", 21, "no uplink"}, {"br9", 21, "no bridge br9"}} {
		got := s.networkProblem(t.Context(), core.ServiceSpec{Network: core.NetworkSpec{Bridge: c.bridge, VLAN: c.vlan}})
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
