package config

import (
	"strings"
	"testing"
)

// TestSnapshotsInAll: the kernel maps no image with too many snapshots, so the next failover would find
// no node. A document that is stored already stays readable.
func TestSnapshotsInAll(t *testing.T) {
	const text = `cluster = "garage"
[[node]]
name = "n1"
links = ["10.0.0.1"]
[[node]]
name = "n2"
links = ["10.0.0.2"]
[[node]]
name = "n3"
links = ["10.0.0.3"]
[[service]]
name = "one"
[service.volume]
pool = "rbd"
image = "one"
hourly_snapshots = 200
daily_snapshots = 100
weekly_snapshots = 51
[service.network]
bridge = "br0"
addresses = ["10.0.0.9/24"]
[[service.probe]]
kind = "tcp"
port = 80
`
	if _, err := Parse(text, Options{File: "c.toml", UserInput: true}); err == nil || !strings.Contains(err.Error(), "c.toml:16") || !strings.Contains(err.Error(), "keep 351 snapshots in total") {
		t.Errorf("351 snapshots: %v", err)
	}
	if _, err := Parse(strings.Replace(text, "= 51", "= 50", 1), Options{File: "c.toml", UserInput: true}); err != nil {
		t.Errorf("350 snapshots: %v", err)
	}
	if _, err := Parse(text, Options{File: "c.toml"}); err != nil {
		t.Errorf("a stored document: %v", err)
	}
}
