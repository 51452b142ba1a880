package install

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

func TestFindManagedCeph(t *testing.T) {
	if _, err := exec.LookPath("ceph-conf"); err != nil {
		t.Skip("ceph-common is not installed")
	}
	const (
		snap     = "var/snap/microceph/current/conf/"
		cephadm  = "var/lib/ceph/aaaa/"
		minimal  = "[global]\n\tfsid = aaaa0000-0000-0000-0000-000000000000\n\tmon_host = [v2:10.0.0.1:3300/0,v1:10.0.0.1:6789/0] [v2:10.0.0.2:3300/0,v1:10.0.0.2:6789/0]\n"
		snapConf = "[global]\nrun dir = /var/snap/microceph/current/run\nfsid = aaaa0000-0000-0000-0000-000000000000\nmon host = 10.0.0.1,10.0.0.2\n\n[client]\n"
		monitors = "10.0.0.1,10.0.0.2"
	)
	admin := "[client.admin]\n\tkey = " + cephconf.SampleKey(cephconf.AES) + "\n"
	for name, c := range map[string]struct {
		files           map[string]string
		monitors, admin string
	}{
		"nothing":   {nil, "", ""},
		"MicroCeph": {map[string]string{snap + "ceph.conf": snapConf, snap + "ceph.keyring": admin}, monitors, snap + "ceph.keyring"},
		"a shared keyring without the admin key": {
			map[string]string{snap + "ceph.conf": snapConf, snap + "ceph.keyring": strings.Replace(admin, "admin", "other", 1)}, monitors, "",
		},
		"cephadm, _admin": {
			map[string]string{cephadm + "config/ceph.conf": minimal, cephadm + "config/ceph.client.admin.keyring": admin, cephadm + "mon.n1/config": minimal},
			monitors, cephadm + "config/ceph.client.admin.keyring",
		},
		"cephadm, only an OSD": {map[string]string{cephadm + "osd.3/config": minimal}, monitors, ""},
		"two clusters": {
			map[string]string{cephadm + "osd.3/config": minimal, "var/lib/ceph/bbbb/osd.0/config": strings.Replace(minimal, "aaaa", "bbbb", 1)}, "", "",
		},
	} {
		root := t.TempDir()
		for path, text := range c.files {
			path = filepath.Join(root, path)
			if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		found := findManagedCeph(t.Context(), root)
		if found.monitors != c.monitors {
			t.Errorf("%s: %+v", name, found)
		}
		for conf, want := range map[string]string{
			newCephConf(monitors): c.admin, minimal: c.admin,
			newCephConf("10.9.0.1"): "", strings.Replace(minimal, "aaaa", "cccc", 1): "", // of another cluster
		} {
			path := filepath.Join(root, "asked.conf")
			if err := os.WriteFile(path, []byte(conf), 0o600); err != nil {
				t.Fatal(err)
			}
			if got := strings.TrimPrefix(found.adminKeyringFor(t.Context(), path), root+"/"); got != want {
				t.Errorf("%s: admin keyring %q for %q", name, got, conf)
			}
		}
	}
}
