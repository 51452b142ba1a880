package install

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/cephcli"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

func TestMapperNotice(t *testing.T) {
	oldKernel := &cephconf.UnsupportedError{Type: cephconf.AES256K, Kernel: "6.8.0"}
	for _, c := range []struct {
		mapper  string
		problem error
		want    string
	}{
		{"auto", nil, "with krbd, because"},
		{"auto", oldKernel, "with librbd, because Linux 6.8.0 can't use a Ceph key of type aes256k."},
		{"krbd", nil, ""},
		{"krbd", oldKernel, `can't run one with krbd, because Linux 6.8.0 can't use a Ceph key of type aes256k: set mapper = "auto" in [service.volume], or boot`},
		{"krbd", errNoModule, `no module rbd: set mapper = "auto" in [service.volume].`},
	} {
		got := mapperNotice(core.ServiceSpec{Name: "one", Volume: core.VolumeSpec{Mapper: c.mapper}}, c.problem)
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s, %v: %q", c.mapper, c.problem, got)
		}
	}
}

// TestExplainLibrary uses the type 3, which no version of Ceph knows.
func TestExplainLibrary(t *testing.T) {
	if _, err := exec.LookPath("ceph-authtool"); err != nil {
		t.Skip("ceph-common is not installed")
	}
	future := "Aw" + cephconf.SampleKey(cephconf.AES256K)[2:]
	failed := errors.New("exit status 1")
	for text, isTooNew := range map[string]bool{
		"[client.admin]\nkey = " + future + "\n":                           true,
		"[client.admin]\nkey = " + cephconf.SampleKey(cephconf.AES) + "\n": false,
		"[client.admin]\nkey = " + future + "\nnonsense\n":                 false,
	} {
		client := cephcli.Client{Keyring: filepath.Join(t.TempDir(), "keyring"), User: "admin"}
		if err := os.WriteFile(client.Keyring, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		err := explainLibrary(t.Context(), failed, client)
		if errors.Is(err, errOldLibrary) != isTooNew || errors.Is(err, failed) == isTooNew || strings.Contains(err.Error(), future) {
			t.Errorf("%q: %v", text, err)
		}
	}
}
