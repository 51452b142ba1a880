package membership

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
)

func TestNewNodeGetsTheRotatedCephUser(t *testing.T) {
	keyring := filepath.Join(t.TempDir(), "new.keyring")
	if err := os.WriteFile(keyring, []byte("new key"), 0o600); err != nil {
		t.Fatal(err)
	}
	m := &Members{cfg: Config{
		Ceph:     pki.Ceph{Conf: os.DevNull, Keyring: "/old.keyring", User: "old"},
		CephUser: func() (string, string) { return "new", keyring },
	}}
	if got, want := m.ceph(), (pki.Ceph{Conf: os.DevNull, Keyring: keyring, User: "new"}); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
	if files := m.cephFiles(); string(files.Keyring) != "new key" || files.Problem != "" {
		t.Errorf("%+v", files)
	}
}
