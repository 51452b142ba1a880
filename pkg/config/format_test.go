package config

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"net/netip"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
	"github.com/keepone-ha/keepone/pkg/core"
)

func format1File(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("testdata/format1/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestFormat1Document: a cluster document with every key of the first release has the same meaning.
// docs/dev/formats.md says how a format is changed.
func TestFormat1Document(t *testing.T) {
	got, err := Parse(format1File(t, "cluster.toml"), Options{File: "cluster.toml", Sealed: true, FormerDefaults: true})
	if err != nil {
		t.Fatal(err)
	}
	var want core.Spec
	read := json.NewDecoder(bytes.NewReader(format1.WithGoNames([]byte(format1File(t, "spec.json")), &want)))
	read.DisallowUnknownFields()
	if err := read.Decode(&want); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got:  %+v\nwant: %+v", got, want)
	}
}

// TestFormat1NodeFile is the same for a node file.
func TestFormat1NodeFile(t *testing.T) {
	got, err := ParseNode(format1File(t, "node.toml"), "node.toml")
	if err != nil {
		t.Fatal(err)
	}
	want := NodeFile{
		Name: "n1", Links: []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.1.0.1")},
		Ports:   Ports{API: 7580, Heartbeat: 7581, Guard: 7582},
		DataDir: "/srv/keepone", RunDir: "/run/ko", VolumesDir: "/srv/volumes", CgroupRoot: "/sys/fs/cgroup/ko",
		Ceph:    Ceph{Conf: "/etc/ceph/two.conf", Keyring: "/etc/ceph/two.keyring", User: "ko"},
		Metrics: "10.0.0.1:9480", Watchdog: Watchdog{Device: "/dev/watchdog1", Timeout: 40 * time.Second}, Log: slog.LevelWarn,
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got:  %+v\nwant: %+v", got, want)
	}
}

// TestFormat1Defaults: a minimal node file has the paths and ports of the first release.
func TestFormat1Defaults(t *testing.T) {
	got, err := ParseNode("name = \"n1\"\nlinks = [\"10.0.0.1\"]\n", "node.toml")
	if err != nil {
		t.Fatal(err)
	}
	want := NodeFile{
		Name: "n1", Links: []netip.Addr{netip.MustParseAddr("10.0.0.1")}, Ports: Ports{API: 7480, Heartbeat: 7481, Guard: 7482},
		DataDir: "/var/lib/keepone", RunDir: "/run/keepone", VolumesDir: "/var/lib/keepone/volumes", CgroupRoot: "/sys/fs/cgroup/keepone",
		Ceph: Ceph{Conf: "/etc/ceph/ceph.conf", Keyring: "/etc/ceph/ceph.client.keepone.keyring", User: "keepone"},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got:  %+v\nwant: %+v", got, want)
	}
}
