//go:build cgo && lab

package rbd

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/storage/cephcli"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
)

// TestLostMonitor: ceph.conf names only a monitor that is lost. Clients and Ceph's programs find the
// monitor that Ceph reported earlier.
func TestLostMonitor(t *testing.T) {
	const lost = "127.0.0.77:6789"
	client := cluster.Client("ha")
	client.Monitors = filepath.Join(t.TempDir(), cephconf.MonitorsFile)
	first, err := Control(client)
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	if err := first.RememberMonitors(); err != nil {
		t.Fatal(err)
	}
	known := cephconf.LoadMonitors(client.Monitors)
	if len(known.Monitors) != 1 || known.Setting != cephconf.MonHost(t.Context(), client.Conf, client.User) {
		t.Fatalf("%+v", known)
	}
	text, err := os.ReadFile(client.Conf)
	if err != nil {
		t.Fatal(err)
	}
	client.Conf = filepath.Join(t.TempDir(), "ceph.conf")
	text = regexp.MustCompile(`(?m)^mon_host = .*$`).ReplaceAll(text, []byte("mon_host = "+lost))
	if err := os.WriteFile(client.Conf, text, 0o600); err != nil {
		t.Fatal(err)
	}
	_, err = Control(client) // known belongs to another mon_host
	wantCode(t, err, fault.CodeCephAway)

	known.Setting = lost
	if err := known.Save(client.Monitors); err != nil {
		t.Fatal(err)
	}
	again, err := Control(client)
	if err != nil {
		t.Fatal(err)
	}
	defer again.Close()
	if again.Monitors() != known.Monitors[0] {
		t.Errorf("monitors in quorum: %s, want %v", again.Monitors(), known.Monitors)
	}
	program := cephcli.Client{Conf: client.Conf, Keyring: client.Keyring, User: client.User, MonitorsFile: client.Monitors}
	if _, err := program.Monitors(t.Context()); err != nil {
		t.Error(err)
	}
}
