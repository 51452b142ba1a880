package config

import (
	"strings"
	"testing"
)

// documentWithHost is the good document with a host that does not run keepone.
func documentWithHost(t *testing.T) string {
	return goodDocument(t) + "\n[[host]]\nname = \"kvm1\"\nhost_name = \"10.0.0.21\"\n[host.bmc]\naddress = \"10.0.9.21\"\nuser = \"admin\"\npassword = \"secret-k\"\n"
}

// TestAddressesThatCannotWork: each such pair of a service, gateway, link, host and BMC is one problem
// with its cause. A stored document with it is still read.
func TestAddressesThatCannotWork(t *testing.T) {
	const ownAddress = `: a BMC needs its own address. If this one is correct, add the port: `
	for _, c := range []struct{ name, old, with, want string }{
		{"BMC at another node's address", `"10.0.9.1"`, `"10.0.1.2"`, `c.toml:11:1: node.bmc.address is 10.0.1.2, which is an address of node b (line 17)` + ownAddress + `"10.0.1.2:623"`},
		{"BMC at its node's address", `"10.0.9.2"`, `"10.0.0.2"`, `c.toml:18:9: node.bmc.address is 10.0.0.2, which is an address of node b (line 17)` + ownAddress + `"10.0.0.2:623"`},
		{"BMC at a mapped address", `"10.0.9.1"`, `"::ffff:10.0.0.3"`, `c.toml:11:1: node.bmc.address is ::ffff:10.0.0.3, which is an address of node w (line 22)` + ownAddress + `"[::ffff:10.0.0.3]:623"`},
		{"BMC at the service's address", `"10.0.9.1"`, `"10.0.2.10"`, `c.toml:11:1: node.bmc.address is 10.0.2.10, which is the address of service front (line 34)` + ownAddress + `"10.0.2.10:623"`},
		{"BMC at the gateway's address", `"10.0.9.1"`, `"10.0.2.1"`, `c.toml:11:1: node.bmc.address is 10.0.2.1, which is the gateway of service front (line 35)` + ownAddress + `"10.0.2.1:623"`},
		{"BMC on loopback", `"10.0.9.1"`, `"::1"`, `c.toml:11:1: node.bmc.address is ::1, which is a different machine on each node` + ownAddress + `"[::1]:623"`},
		{"BMC without an address", `"10.0.9.1"`, `"0.0.0.0"`, `c.toml:11:1: node.bmc.address is 0.0.0.0, which is not a unicast address`},
		{"host's BMC at a node's address", `"10.0.9.21"`, `"10.0.0.1"`, `c.toml:45:1: host.bmc.address is 10.0.0.1, which is an address of node a (line 9)` + ownAddress + `"10.0.0.1:623"`},
		{"host's BMC at its host's address", `"10.0.9.21"`, `"10.0.0.21"`, `c.toml:45:1: host.bmc.address is 10.0.0.21, which is the address of host kvm1 (line 43)` + ownAddress + `"10.0.0.21:623"`},
		{"host with the service's address", `"10.0.0.21"`, `"10.0.2.10"`, `c.toml:43:1: host.host_name is 10.0.2.10, which is the address of service front (line 34): use OpenNebula's name for host kvm1`},
		{"service on loopback", "\"10.0.2.10/24\"]\ngateway = \"10.0.2.1\"", `"127.0.0.50/8"]`, `c.toml:34:1: service.network.addresses is 127.0.0.50, which is a different machine on each node: use an address that other machines reach`},
		{"BMC with a port at the service's address", `"10.0.9.1"`, `"10.0.2.10:623"`, `c.toml:11:1: node.bmc.address is 10.0.2.10, which is the address of service front (line 34): a BMC needs its own address`},
		{"BMC at the broadcast address", `"10.0.9.1"`, `"10.0.2.255"`, `c.toml:11:1: node.bmc.address is 10.0.2.255, which no machine can have in 10.0.2.0/24, the network of service front: correct the address, or that prefix length`},
		{"fence device at the service's address", "[host.bmc]", "[host.fence]\nagent = \"fence_redfish\"\noptions = { ip = \"10.0.2.10\" }\n[host.bmc]", `c.toml:44:7: a fence device of host kvm1 is at 10.0.2.10, which is the address of service front (line 34): it must respond while that service is down`},
		{"gateway is the service", `gateway = "10.0.2.1"`, `gateway = "10.0.2.10"`, `c.toml:35:1: service.network.gateway is 10.0.2.10, the address of the service itself: use the router's address, or omit the key`},
		{"gateway is the network", `gateway = "10.0.2.1"`, `gateway = "10.0.2.0"`, `c.toml:35:1: service.network.gateway is 10.0.2.0, the address of the whole network: use the router's address, or omit the key`},
		{"gateway is the broadcast address", `gateway = "10.0.2.1"`, `gateway = "10.0.2.255"`, `c.toml:35:1: service.network.gateway is 10.0.2.255, the broadcast address of its network: use the router's address, or omit the key`},
		{"service at the broadcast address", `"10.0.2.10/24"`, `"10.0.2.10/24", "10.0.2.127/25"`, `c.toml:34:30: service.network.addresses: 10.0.2.127/25 is the broadcast address of its network: use another address`},
		{"IPv6 gateway is the service", "\"10.0.2.10/24\"]\ngateway = \"10.0.2.1\"", "\"fd00::a/64\"]\ngateway = \"fd00:0::A\"", `c.toml:35:1: service.network.gateway is fd00::a, the address of the service itself: use the router's address, or omit the key`},
	} {
		text := strings.Replace(documentWithHost(t), c.old, c.with, 1)
		if _, err := Parse(text, Options{File: "c.toml", UserInput: true}); err == nil || err.Error() != c.want {
			t.Errorf("%s: got\n%v\nwant\n%s", c.name, err, c.want)
		}
		if _, err := Parse(text, Options{File: "c.toml"}); err != nil {
			t.Errorf("%s: a stored document: %v", c.name, err)
		}
	}
}

// TestUnusualAddressesThatWork: a node may be the router, and a simulated BMC a process on a node.
func TestUnusualAddressesThatWork(t *testing.T) {
	for name, c := range map[string][2]string{
		"as it is":                {"", ""},
		"a node is the gateway":   {"\"10.0.2.10/24\"]\ngateway = \"10.0.2.1\"", "\"10.0.0.10/24\"]\ngateway = \"10.0.0.3\""},
		"a BMC with a port":       {`"10.0.9.1"`, `"10.0.0.2:6230"`},
		"a BMC shares an address": {`"10.0.9.1"`, `"10.0.0.1:623"`},
		"two hosts in a network":  {"\"10.0.2.10/24\"]\ngateway = \"10.0.2.1\"", "\"10.0.2.1/31\"]\ngateway = \"10.0.2.0\""},
		"first address of IPv6":   {"\"10.0.2.10/24\"]\ngateway = \"10.0.2.1\"", "\"fd00::a/64\"]\ngateway = \"fd00::\""},
		"last address of IPv6":    {"\"10.0.2.10/24\"]\ngateway = \"10.0.2.1\"", "\"fd00::ffff:ffff:ffff:ffff/64\"]\ngateway = \"fe80::1\""},
	} {
		text := documentWithHost(t)
		if c[0] != "" && !strings.Contains(text, c[0]) {
			t.Fatalf("%s: the document does not hold %q", name, c[0])
		}
		if _, err := Parse(strings.Replace(text, c[0], c[1], 1), Options{File: "c.toml", UserInput: true}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestParseChange: a problem that the present document has does not prevent another change.
func TestParseChange(t *testing.T) {
	good := documentWithHost(t)
	slip := strings.Replace(good, `"10.0.9.1"`, `"10.0.1.2"`, 1)
	two := "cluster = \"c\"\n[[node]]\nname = \"a\"\nlinks = [\"10.0.0.1\"]\n[[node]]\nname = \"b\"\nlinks = [\"10.0.0.2\"]\n"
	for _, c := range []struct {
		name, present, text string
		known               int
		ok                  bool
	}{
		{"new cluster", "", slip, 0, false},
		{"nothing is wrong", good, good, 0, true},
		{"the slip is new", good, slip, 0, false},
		{"the slip is known", slip, "# a line more\n" + strings.Replace(slip, `start_limit = "1m"`, `start_limit = "2m"`, 1), 1, true},
		{"the slip is corrected", slip, good, 0, true},
		{"a second one", slip, strings.Replace(slip, `gateway = "10.0.2.1"`, `gateway = "10.0.2.10"`, 1), 1, false},
		{"the same for another node", slip, strings.Replace(slip, `"10.0.9.2"`, `"10.0.1.2"`, 1), 1, false},
		{"two nodes stay", two, two + "[timing]\ndown = \"4s\"\n", 1, true},
		{"a third one joins", two, two + "[[node]]\nname = \"c\"\nlinks = [\"10.0.0.3\"]\n", 0, true},
		{"one of three leaves", two + "[[node]]\nname = \"c\"\nlinks = [\"10.0.0.3\"]\n", two, 0, false},
		{"never valid", slip, slip + "x = 1\n", 1, false},
	} {
		spec, known, err := ParseChange(c.text, c.present, Options{File: "c.toml"})
		if (err == nil) != c.ok || len(known) != c.known || c.ok != (len(spec.Nodes) > 0) {
			t.Errorf("%s: known %v, error %v", c.name, known, err)
		}
	}
}

// TestParseChangeMovedLines: a known problem stays known if the lines that its message refers to have moved.
func TestParseChangeMovedLines(t *testing.T) {
	for name, edit := range map[string]*strings.Replacer{
		"shared BMC":             strings.NewReplacer(`"10.0.9.1"`, `"10.0.9.2:623"`),
		"BMC at a link":          strings.NewReplacer(`"10.0.9.1"`, `"10.0.1.2"`),
		"host name of a link":    strings.NewReplacer(`"10.0.0.21"`, `"10.0.1.2"`),
		"several placeholders":   strings.NewReplacer(`"secret-a"`, `"…"`, `'secret-b'`, `"…"`, `"secret-k"`, `"…"`),
		"shared wake_on_lan MAC": strings.NewReplacer("links = [", "wake_on_lan = \"00:25:90:00:00:01\"\nlinks = ["),
	} {
		present := edit.Replace(documentWithHost(t))
		_, known, err := ParseChange("# one more line\n"+present, present, Options{File: "c.toml"})
		if err != nil || len(known) == 0 || !strings.Contains(known[0].Message, "line ") {
			t.Errorf("%s: known %v, error %v", name, known, err)
		}
	}
}

// TestParseChangeQuotedValue: a value that looks like a line number is part of a problem's identity.
func TestParseChangeQuotedValue(t *testing.T) {
	present := strings.Replace(documentWithHost(t), `"10.0.0.21"`, `"line 1"`, 1)
	changed := strings.Replace(present, `"line 1"`, `"line 2"`, 1)
	if _, known, err := ParseChange(changed, present, Options{File: "c.toml"}); err == nil {
		t.Errorf("another invalid host_name is accepted as known: %v", known)
	}
}
