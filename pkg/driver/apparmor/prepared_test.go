package apparmor

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/lxc/lxcspec"
)

const volume = "/var/lib/keepone/volumes/one"

// nodeWith returns a node that has stored p for volume.
func nodeWith(t *testing.T, p prepared) Node {
	t.Helper()
	n := Node{Store: t.TempDir(), LXCCache: t.TempDir(), Parameter: filepath.Join(t.TempDir(), "enabled"), Policy: t.TempDir()}
	text, err := json.Marshal(p)
	if err := errors.Join(err, os.WriteFile(n.storedPath(volume), text, 0o600), os.WriteFile(n.Parameter, []byte("Y\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	return n
}

func TestInstallReplacesOtherProfiles(t *testing.T) {
	name := lxcspec.ProfileFile(volume)
	n := nodeWith(t, prepared{Compiled: []byte("prepared"), Kernel: "old.0", ModTime: sourceTime})
	other := prepared{Compiled: []byte("of another config"), Kernel: "new.0", ModTime: time.Now()}
	if err := other.writeCache(n.LXCCache, name); err != nil {
		t.Fatal(err)
	}
	if source, err := n.Install(volume); source == "" || err != nil {
		t.Fatalf("got %q, %v", source, err)
	}
	if cached, err := readCache(n.LXCCache, name); err != nil || len(cached) != 1 || string(cached[0].Compiled) != "prepared" {
		t.Errorf("the cache has %+v, %v", cached, err)
	}
}

func TestInstallRefusesAProfileFromTheFuture(t *testing.T) {
	n := nodeWith(t, prepared{Kernel: "k.0", ModTime: time.Now().Add(time.Hour)})
	source, err := n.Install(volume)
	if cached, _ := cachedFiles(n.LXCCache, lxcspec.ProfileFile(volume)); source != "" || err == nil || len(cached) > 0 {
		t.Errorf("got %q, %v, and the cache has %q", source, err, cached)
	}
}

func TestInstallWithNothingToDo(t *testing.T) {
	n := nodeWith(t, prepared{Kernel: "k.0", ModTime: sourceTime})
	if source, err := n.Install(volume + "2"); source != "" || err != nil {
		t.Errorf("without a prepared profile: %q, %v", source, err)
	}
	if err := os.WriteFile(n.Parameter, []byte("N\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if source, err := n.Install(volume); source != "" || err != nil {
		t.Errorf("with AppArmor disabled: %q, %v", source, err)
	}
}
