package bridge

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/diff"
)

func TestNetplan(t *testing.T) {
	const mac = "52:54:00:77:00:01"
	for _, c := range []struct{ name, before, after string }{
		{"static", `# by hand
network:
  version: 2
  ethernets:
    eth0:
      addresses: [10.0.0.1/24] # the node
      routes:
        - to: default
          via: 10.0.0.254
      mtu: 9000
    eth1:
      addresses: [10.1.0.1/24]
`, `# by hand
network:
  version: 2
  ethernets:
    eth0:
      mtu: 9000
    eth1:
      addresses: [10.1.0.1/24]
  bridges:
    br0:
      interfaces:
        - eth0
      macaddress: 52:54:00:77:00:01
      parameters:
        forward-delay: 0
        stp: false
      addresses: [10.0.0.1/24] # the node
      routes:
        - to: default
          via: 10.0.0.254
`},
		{"cloud image", `network:
    ethernets:
        primary:
            dhcp4: true
            match:
                macaddress: "52:54:00:77:00:01"
            set-name: eth0
    bridges:
        br9: {interfaces: []}
    version: 2
`, `network:
  ethernets:
    primary:
      match:
        macaddress: "52:54:00:77:00:01"
      set-name: eth0
  bridges:
    br9: {interfaces: []}
    br0:
      interfaces:
        - primary
      macaddress: 52:54:00:77:00:01
      parameters:
        forward-delay: 0
        stp: false
      dhcp4: true
  version: 2
`},
		{"nothing else", "network:\n  ethernets:\n    eth0:\n      dhcp4: true\n", `network:
  ethernets:
    eth0: {}
  bridges:
    br0:
      interfaces:
        - eth0
      macaddress: 52:54:00:77:00:01
      parameters:
        forward-delay: 0
        stp: false
      dhcp4: true
`},
	} {
		got, found, err := bridgeNetplan(c.before, "eth0", "br0", mac)
		if err != nil || !found || got != c.after {
			t.Errorf("%s: %t, %v\n%s", c.name, found, err, diff.Diff("want", []byte(c.after), "got", []byte(got)))
		}
	}
	for text, want := range map[string]string{
		"network: {ethernets: {all: {match: {name: \"e*\"}, dhcp4: true}}}":             "pattern e*",
		"network: {ethernets: {eth0: {dhcp4: true}}, bridges: {br0: {interfaces: []}}}": "already contains a bridge br0",
	} {
		if _, _, err := bridgeNetplan(text, "eth0", "br0", mac); !errors.Is(err, ErrByHand) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", text, err)
		}
	}
	for _, text := range []string{"", "network: {version: 2}", "network: {ethernets: {eth1: {dhcp4: true}}}", "[]"} {
		if _, found, err := bridgeNetplan(text, "eth0", "br0", mac); found || err != nil {
			t.Errorf("%s: %t, %v", text, found, err)
		}
	}
}

// TestNetplanKeepsLease: the bridge asks DHCP servers as the card did. One with a static address, or with
// its MAC address as the identity, needs nothing.
func TestNetplanKeepsLease(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "50-cloud-init.yaml"), []byte("network:\n  ethernets:\n    eth0:\n      dhcp4: true\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, was := range []link{{}, {iaid: "3944412113"}} {
		plan, err := Plan{Port: "eth0", Bridge: "br0"}.netplan(dir, "52:54:00:77:00:01", was)
		if err != nil {
			t.Fatal(err)
		}
		files := map[string]string{}
		for _, f := range plan.Files {
			files[f.Path] = f.New
		}
		identity, found := files["/etc/systemd/network/10-netplan-br0.network.d/keepone.conf"]
		if found != (was.iaid != "") || found && !strings.HasSuffix(identity, "\n[DHCPv4]\nIAID=3944412113\n") {
			t.Errorf("%+v: %+v", was, files)
		}
	}
}
