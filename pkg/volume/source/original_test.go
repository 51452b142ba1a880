package source

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
}

// withLXCInfo replaces lxc-info by a program that prints a state.
func withLXCInfo(t *testing.T, state string) {
	t.Helper()
	dir := t.TempDir()
	write(t, filepath.Join(dir, "lxc-info"), "#!/bin/sh\necho "+state+"\n")
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

// importFrom does what a job does with the directory of a container.
func importFrom(t *testing.T, from, lxcPath string) error {
	t.Helper()
	volume := t.TempDir()
	if err := Unpack(t.Context(), from, volume); err != nil {
		return err
	}
	original, err := FindOriginal(volume, lxcPath)
	if err != nil {
		return err
	}
	return original.Disable(t.Context(), t.Logf)
}

// I1: the original of an imported front-end does not start again.
func TestOriginalIsDisabled(t *testing.T) {
	const (
		here      = "lxc.rootfs.path = dir:LXC/old/rootfs\nlxc.net.0.hwaddr = 02:00:00:00:00:01\n"
		namesake  = "lxc.rootfs.path = dir:LXC/old/rootfs\nlxc.net.0.hwaddr = 02:00:00:00:00:02\n"
		onLVM     = "lxc.rootfs.path = lvm:/dev/lxc/old\n"
		autoStart = "lxc.start.auto = 1\n"
	)
	for name, c := range map[string]struct {
		onNode, imported, state string
		isTemplate, isDisabled  bool
		refusal                 string
	}{
		"stopped":                  {onNode: here + autoStart, imported: here + autoStart, state: "STOPPED", isDisabled: true},
		"edited copy":              {onNode: here + autoStart, imported: here + "lxc.pty.max = 9\n", state: "STOPPED", isDisabled: true},
		"on a logical volume":      {onNode: onLVM, imported: onLVM, state: "STOPPED", isDisabled: true},
		"running":                  {onNode: here, imported: here, state: "RUNNING", refusal: "is running"},
		"no front-end":             {onNode: here + autoStart, imported: here + autoStart, state: "RUNNING", isTemplate: true},
		"elsewhere":                {onNode: namesake, imported: here + autoStart + "lxc.start.auto = 0\n", state: "STOPPED"},
		"elsewhere with autostart": {onNode: namesake, imported: here + autoStart, state: "STOPPED", refusal: "lxc.start.auto = 0"},
	} {
		t.Run(name, func(t *testing.T) {
			withLXCInfo(t, c.state)
			lxcPath, copied := t.TempDir(), t.TempDir()
			write(t, filepath.Join(lxcPath, "old/config"), strings.ReplaceAll(c.onNode, "LXC", lxcPath))
			write(t, filepath.Join(copied, "config"), strings.ReplaceAll(c.imported, "LXC", lxcPath))
			write(t, filepath.Join(copied, "rootfs/etc/hostname"), "")
			if !c.isTemplate {
				write(t, filepath.Join(copied, "rootfs/etc/one/oned.conf"), "")
			}
			for range 2 { // the command can be repeated
				err := importFrom(t, copied, lxcPath)
				if (err == nil) != (c.refusal == "") || (err != nil && !strings.Contains(err.Error(), c.refusal)) {
					t.Errorf("the import returns %v", err)
				}
				if _, err := os.Stat(filepath.Join(lxcPath, "old/config")); (err != nil) != c.isDisabled {
					t.Errorf("the config of the container on the node: %v", err)
				}
			}
		})
	}
}

func TestDisabledOriginalCanBeImportedAgain(t *testing.T) {
	withLXCInfo(t, "STOPPED")
	original := filepath.Join(t.TempDir(), "old") // outside of LXC's usual directory
	write(t, filepath.Join(original, "config"), "lxc.start.auto = 1\nlxc.rootfs.path = "+original+"/rootfs\n")
	write(t, filepath.Join(original, "rootfs/etc/one/oned.conf"), "")
	for range 2 {
		if err := importFrom(t, original, t.TempDir()); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(filepath.Join(original, "config")); err == nil {
			t.Fatal("the original can start")
		}
	}
}
