package cephsetup

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// TestGolden compares the scripts with the files in testdata. GOLDEN=write writes these again.
func TestGolden(t *testing.T) {
	for name, script := range map[string]Script{
		"ceph-setup.sh": {User: "keepone", Uses: []ceph.Use{{Pool: "rbd"}, {Pool: "data"}}, Tune: true, Settings: ceph.DefaultSettings()},
		"ceph-setup-unknown.sh": {
			User: "keepone", Uses: []ceph.Use{{Pool: "rbd", Namespace: "cloud"}}, Unknown: "Ceph was not queried", Settings: ceph.DefaultSettings(),
			Pools: []string{"rbd"},
		},
	} {
		path, got := filepath.Join("testdata", name), script.Text()
		if os.Getenv("GOLDEN") == "write" {
			if err := os.WriteFile(path, []byte(got), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if want, err := os.ReadFile(path); err != nil || got != string(want) {
			t.Errorf("%s: got\n%s\nwant\n%s%v", name, got, want, err)
		}
	}
}
