package app

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// TestForget: Forget removes only what belongs to the cluster. Volumes and unknown files stay.
// it.
func TestForget(t *testing.T) {
	dir := t.TempDir()
	file := config.NodeFile{
		Name: "a", DataDir: filepath.Join(dir, "data"), RunDir: filepath.Join(dir, "run"),
		VolumesDir: filepath.Join(dir, "data/volumes"),
	}
	if _, err := pki.Init(file.DataDir, file.Name); err != nil {
		t.Fatal(err)
	}
	was, err := release.BootID(file.RunDir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"data/raft/raft.db", "data/level", "run/guard.leases", "run/services/one/marks", "data/volumes/one/kept", "run/kept"} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := forget(file); err != nil {
		t.Fatal(err)
	}
	var left []string
	if err := filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			left = append(left, strings.TrimPrefix(path, dir))
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(left, " "); got != "/data/volumes/one/kept /run/kept" {
		t.Errorf("left: %s", got)
	}
	if now, err := release.BootID(file.RunDir); err != nil || now == was {
		t.Errorf("it is still %s: %v", now, err)
	}
	if _, err := pki.Init(file.DataDir, file.Name); err != nil {
		t.Errorf("it can't join again: %v", err)
	}
}

// TestSaveFencing: the agent's settings are for root alone, and no password stands in them in clear.
func TestSaveFencing(t *testing.T) {
	state := core.State{Spec: core.Spec{Nodes: []core.NodeSpec{{Name: "b", BMC: &core.BMCSpec{Address: "bmc-b", Password: "sealed:x"}}}}}
	dir := t.TempDir()
	a := &App{file: config.NodeFile{DataDir: dir}}
	if err := a.saveFencing(state); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(filepath.Join(dir, fence.SettingsFile))
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info.Mode(), err)
	}
	settings, err := fence.LoadSettings(dir)
	if err != nil || settings.Node("b") == nil || settings.Node("b").BMC.Password != "sealed:x" || settings.Node("x") != nil {
		t.Errorf("%+v, %v", settings, err)
	}
	if err := os.Chmod(filepath.Join(dir, fence.SettingsFile), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := fence.LoadSettings(dir); err == nil || !strings.Contains(err.Error(), "can be read by other users") {
		t.Errorf("read a file that others may read: %v", err)
	}
}
