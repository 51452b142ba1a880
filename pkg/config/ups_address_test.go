package config

import (
	"strings"
	"testing"
)

func TestAddressOfAUPS(t *testing.T) {
	const head = `cluster = "c"
[[node]]
name = "a"
links = ["10.0.0.1"]
[[service]]
name = "one"
[service.network]
bridge = "br0"
addresses = ["10.0.0.50/24"]
gateway = "10.0.0.254"
[[service.probe]]
kind = "tcp"
port = 22
[service.volume]
pool = "rbd"
image = "one"
[power]
[[power.ups]]
name = "ups"
`
	for address, want := range map[string]string{
		"10.0.0.9":         "",
		"10.0.0.1":         "",
		"10.0.0.254":       "",
		"nut.example.org":  "",
		"[fd00::9]:3494":   "",
		"10.0.0.256":       "not an IPv4 address",
		"10.0.0:3493":      "not an IPv4 address",
		"0.0.0.0":          "not a unicast address",
		"224.0.0.1":        "not a unicast address",
		"255.255.255.255":  "not a unicast address",
		"10.0.0.50":        "the address of service one",
		"10.0.0.50:3494":   "the address of service one",
		"::ffff:10.0.0.50": "the address of service one",
	} {
		document := head + "address = \"" + address + "\"\n"
		_, err := Parse(document, Options{UserInput: true})
		if (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v, want %q", address, err, want)
		}
		if _, err := Parse(document, Options{}); err != nil {
			t.Errorf("a stored document with %s does not open: %v", address, err)
		}
	}
}
