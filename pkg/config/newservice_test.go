package config

import (
	"net/netip"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestServiceSection(t *testing.T) {
	service := core.ServiceSpec{
		Name:   "one",
		Volume: core.VolumeSpec{Pool: "vms", Image: "front", FS: "ext4", Mapper: "librbd"},
		Network: core.NetworkSpec{
			Bridge: "br7", Addresses: []netip.Prefix{netip.MustParsePrefix("10.3.0.50/24")}, Gateway: netip.MustParseAddr("10.3.0.254"),
		},
		Probes: []core.ProbeSpec{
			{Kind: "opennebula", Port: 2633, User: "oneadmin", Password: `"quoted" \ and ü`},
			{Kind: "tcp", Port: 2616, Action: core.ActionWarn},
		},
	}
	text := "cluster = \"evening\"\n" + NodeSection(core.NodeSpec{Name: "n1", Links: []netip.Addr{netip.MustParseAddr("10.3.0.1")}}) + ServiceSection(service)
	spec, err := Parse(text, Options{File: "document"})
	if err != nil {
		t.Fatalf("%v:\n%s", err, text)
	}
	got := spec.Services[0]
	service.Volume.Snapshots = core.SnapshotSpec{Hourly: 24, Daily: 7} // by default
	if got.Name != service.Name || got.Volume != service.Volume || got.Network.Bridge != "br7" ||
		got.Network.Addresses[0] != service.Network.Addresses[0] || got.Network.Gateway != service.Network.Gateway {
		t.Errorf("%+v became %+v", service, got)
	}
	for i, want := range service.Probes {
		have := got.Probes[i]
		if have.Kind != want.Kind || have.Port != want.Port || have.User != want.User || have.Password != want.Password || have.Action != want.Action {
			t.Errorf("%+v became %+v", want, have)
		}
	}
}
