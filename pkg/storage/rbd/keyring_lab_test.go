//go:build cgo && lab

package rbd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

// TestKeyTooNewForLibrary uses the type 3, which no version of Ceph knows. The libraries of Ceph 16 and 18 fail before
// they connect. That of Ceph 20 connects without a key, and the monitor refuses it.
func TestKeyTooNewForLibrary(t *testing.T) {
	future := "Aw" + cephconf.SampleKey(cephconf.AES256K)[2:]
	client := cluster.Client("ha")
	client.Keyring = filepath.Join(t.TempDir(), "keyring")
	if err := os.WriteFile(client.Keyring, []byte("[client.ha]\n\tkey = "+future+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	conn, err := Control(client)
	if err == nil {
		conn.Close()
		t.Fatal("Ceph has accepted the key")
	}
	for _, want := range []string{"has the type 3", "upgrade"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("the error lacks %q: %v", want, err)
		}
	}
}
