package bridge

import (
	"path/filepath"
	"strings"
	"testing"
)

// status is what networkctl of systemd 252 prints.
const status = `● 2: eth0
                     Link File: /usr/lib/systemd/network/99-default.link
                  Network File: /etc/systemd/network/20-cards.network
                         State: routable (configured)
                  Online state: online
                          Type: ether
              Hardware Address: 52:54:00:77:00:01
                       Address: 10.77.0.1 (DHCP4 via 10.77.0.254)
               DHCP4 Client ID: IAID:0xeb1af3d1/DUID
             DHCP6 Client IAID: 0xeb1af3d1
             DHCP6 Client DUID: DUID-EN/Vendor:0000ab11a6f5ba1a5cd7a5a9
`

func TestParseNetworkctl(t *testing.T) {
	if l := parseNetworkctl(status); l.file != "/etc/systemd/network/20-cards.network" || l.iaid != "3944412113" || l.iaid6 != l.iaid {
		t.Errorf("%+v", l)
	}
	if l := parseNetworkctl("  Network File: n/a\n"); l.file != "" {
		t.Errorf("not managed: %+v", l)
	}
}

func TestNetworkdFiles(t *testing.T) {
	const old = `# cards
[Match]
Name=en* eth*

[Link]
MTUBytes=9000
[Network]
DHCP=ipv4
VLAN=eth0.20
Address = 10.0.0.1/24
[Route]
Destination=10.9.0.0/16
Gateway=10.0.0.253
`
	want := map[string]string{
		"0-br0.netdev": `# The bridge into the front-end's network.

[NetDev]
Name=br0
Kind=bridge
MACAddress=52:54:00:77:00:01

[Bridge]
STP=no
ForwardDelaySec=0
`,
		"0-br0-port.network": `# eth0 is a port of br0. This file replaces /etc/systemd/network/20-cards.network for it.

[Match]
Name=eth0

[Link]
MTUBytes=9000

[Network]
Bridge=br0
LinkLocalAddressing=no
VLAN=eth0.20
`,
		"0-br0.network": `# The addresses that eth0 had in /etc/systemd/network/20-cards.network.

[Match]
Name=br0

[Network]
DHCP=ipv4
Address = 10.0.0.1/24

[Route]
Destination=10.9.0.0/16
Gateway=10.0.0.253

[DHCPv4]
IAID=7

[DHCPv6]
IAID=8
`,
	}
	files := networkdFiles(networkdDir, old, "eth0", "br0", "52:54:00:77:00:01", link{file: "/etc/systemd/network/20-cards.network", iaid: "7", iaid6: "8"})
	if len(files) != len(want) {
		t.Fatalf("%d files", len(files))
	}
	for _, f := range files {
		name := filepath.Base(f.Path)
		if f.New != want[name] || !f.Created {
			t.Errorf("%s: %s", name, f.New)
		}
		if name > "00-first.network" || strings.ContainsAny(name, "/ ") {
			t.Errorf("%s comes too late", name)
		}
	}
}
