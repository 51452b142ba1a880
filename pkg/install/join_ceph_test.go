package install

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/config"
)

// TestWriteCephFiles: missing files are written, and others stay.
func TestWriteCephFiles(t *testing.T) {
	dir := t.TempDir()
	ceph := config.Ceph{Conf: filepath.Join(dir, "ceph/ceph.conf"), Keyring: filepath.Join(dir, "ceph/keyring")}
	files := &pki.CephFiles{Conf: []byte("[global]\nfsid = a\nmon host = 10.0.0.1\n"), Keyring: []byte("[client.keepone]\n\tkey = SECRET\n")}
	var told strings.Builder
	c := &console.Console{Out: io.Discard, Err: &told}
	if err := writeCephFiles(c, ceph, files); err != nil || told.Len() > 0 {
		t.Fatalf("%v, told %q", err, told.String())
	}
	if info, err := os.Stat(ceph.Keyring); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the keyring has the mode %v, %v", info.Mode(), err)
	}
	if err := writeCephFiles(c, ceph, &pki.CephFiles{Conf: []byte("# the same\n[global]\nfsid=a\nmon_host = 10.0.0.1"), Keyring: files.Keyring}); err != nil || told.Len() > 0 {
		t.Errorf("equal files: %v, told %q", err, told.String())
	}
	if err := writeCephFiles(c, ceph, &pki.CephFiles{Conf: []byte("[global]\nfsid = b\nmon host = 10.0.0.1\n"), Keyring: []byte("[client.keepone]\nkey = OTHER\n")}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{ceph.Conf + " already exists and was not changed. It differs from the cluster's in [global] fsid.", "in [client.keepone] key."} {
		if !strings.Contains(told.String(), want) {
			t.Errorf("told %q, want %q", told.String(), want)
		}
	}
	if strings.Contains(told.String(), "SECRET") || strings.Contains(told.String(), "OTHER") {
		t.Error("a key was printed")
	}
	if have, err := os.ReadFile(ceph.Conf); err != nil || string(have) != string(files.Conf) {
		t.Errorf("the file was replaced by %q, %v", have, err)
	}
}
