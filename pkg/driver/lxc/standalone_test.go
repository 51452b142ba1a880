//go:build cgo

package lxc

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestStandaloneConfig(t *testing.T) {
	const own = "lxc.uts.name = front\nlxc.net.0.link = old0\n lxc.rootfs.path=/old\nlxc.net.1.type = veth\nlxc.net.1.link = br1"
	service := core.ServiceSpec{
		Name:    "one",
		Network: core.NetworkSpec{Bridge: "br0", MAC: "02:00:00:00:00:01", VLAN: 20, Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.50/24")}},
		Shares:  []core.ShareSpec{{Mount: "/mnt/a b", Path: "/var/lib/one/datastores"}},
	}
	config, err := StandaloneConfig(own, service, "/var/lib/lxc/one")
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"lxc.rootfs.path = dir:/var/lib/lxc/one/rootfs", "lxc.uts.name = front", "lxc.net.0.link = br0", "lxc.net.0.veth.vlan.id = 20",
		"lxc.net.0.hwaddr = 02:00:00:00:00:01", "lxc.net.0.ipv4.address = 10.0.0.50/24", "lxc.net.1.link = br1", "lxc.net.1.hwaddr = " + hardwareAddress("one", 1),
		`lxc.mount.entry = /mnt/a\040b var/lib/one/datastores none bind,create=dir 0 0`, `lxc.hook.pre-start = '/bin/sh' '-c' 'mountpoint "$1"' 'sh' '/mnt/a b'`,
	} {
		if !strings.Contains(config, want+"\n") {
			t.Errorf("%q is missing in:\n%s", want, config)
		}
	}
	if strings.Contains(config, "old") || strings.Contains(config, "veth.pair") {
		t.Errorf("a replaced line or the name of a port is in:\n%s", config)
	}
}
