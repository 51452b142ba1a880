package config

import (
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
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

func TestDefaultSnapshots(t *testing.T) {
	const image, lun = "pool = \"keepone\"\nimage = \"one\"\n", "lun = \"/dev/disk/by-id/wwn-0x6001405a1b2c3d4e\"\n"
	for volume, want := range map[string]core.SnapshotSpec{
		image:                          {Hourly: 24, Daily: 7},
		lun + "thin = true":            {Hourly: 24, Daily: 7},
		lun:                            {},
		image + "hourly_snapshots = 0": {Daily: 7},
		image + "weekly_snapshots = 4": {Hourly: 24, Daily: 7, Weekly: 4},
		image + "hourly_snapshots = 0\ndaily_snapshots = 0":     {},
		image + "daily_snapshots = 200\nweekly_snapshots = 140": {Hourly: 10, Daily: 200, Weekly: 140},
	} {
		text := "cluster = \"c\"\n[[node]]\nname = \"a\"\nlinks = [\"10.0.0.1\"]\n[[service]]\nname = \"one\"\n" +
			"[service.network]\nbridge = \"br0\"\naddresses = [\"10.0.0.9/24\"]\n[service.volume]\n" + volume
		spec, err := Parse(text, Options{})
		if err != nil || spec.Services[0].Volume.Snapshots != want {
			t.Errorf("%q: %+v, %v", volume, spec.Services, err)
		}
	}
}
