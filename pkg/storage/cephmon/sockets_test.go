package cephmon

import (
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestMonitorOfEachDeployment: the monitor is found, and follows a request.
func TestMonitorOfEachDeployment(t *testing.T) {
	const fsid = "11111111-2222-3333-4444-555555555555"
	for name, socket := range map[string]string{
		"packages":             "run/ceph/ceph-mon.n1.asok",
		"cephadm":              "run/ceph/" + fsid + "/ceph-mon.n1.asok",
		"cephadm, a long name": "run/ceph/" + fsid + "/ceph-mon." + strings.Repeat("n", 60) + ".asok",
		"MicroCeph":            "var/snap/microceph/current/run/ceph-mon.n1.asok",
	} {
		root := t.TempDir()
		path := filepath.Join(root, socket)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		f := &fakeMonitor{state: "peon", quorum: "[0,1,2]"}
		if err := os.Rename(f.listen(t).Socket, path); err != nil { // as a mount shows it at another path
			t.Fatal(err)
		}
		found := socketsBelow(root, monitorSockets)
		if len(found) != 1 {
			t.Errorf("%s: found %v", name, found)
			continue
		}
		elected, err := Monitor{Socket: found[0]}.ReplaceQuorum(t.Context(), []netip.Addr{netip.MustParseAddr("10.77.0.3")})
		if !elected || err != nil {
			t.Errorf("%s: elected %v, error %v", name, elected, err)
		}
	}
}

func TestOSDSocketsAreThoseOfOSDsOnly(t *testing.T) {
	run := t.TempDir()
	for _, name := range []string{"ceph-mon.n1.asok", "ceph-osd.0.asok", "ceph-mgr.n1.asok", "ceph-client.admin.asok"} {
		if err := os.WriteFile(filepath.Join(run, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want := []string{filepath.Join(run, "ceph-osd.0.asok")}
	if found := socketsIn(run, osdSockets); !slices.Equal(found, want) {
		t.Errorf("found %v, want %v", found, want)
	}
}
