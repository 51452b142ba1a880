//go:build cgo && lab

package lxc

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/driver/lxc/lxctest"
)

// pretendAppArmor makes LXC generate profiles on any kernel. Its parser loads nothing: it copies the source, with
// its modification time, to the returned path, and fails.
func pretendAppArmor(t *testing.T) (seen string) {
	t.Helper()
	for _, dir := range []string{"/sys/module", "/var/cache"} {
		if err := unix.Mount("tmpfs", dir, "tmpfs", 0, ""); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	}
	writeFile(t, "/sys/module/apparmor/parameters/enabled", "Y\n")
	bin := t.TempDir()
	seen = filepath.Join(bin, "seen")
	script := "#!/bin/sh\n[ \"$1\" = --version ] && exec echo AppArmor parser version 3.0.8\ncp -p \"$3\" " + shell.Quote(seen) + "\nexit 1\n"
	if err := os.WriteFile(filepath.Join(bin, "apparmor_parser"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	return seen
}

// The installed LXC keeps a source from GenerateProfile for a container with the same config, and only for that.
func TestLXCKeepsThePreparedSource(t *testing.T) {
	skipWithoutAppArmor(t)
	seen := pretendAppArmor(t)
	const config = "lxc.apparmor.profile = generated\nlxc.apparmor.allow_nesting = 1\n"
	source, err := GenerateProfile(t.Context(), filepath.Join(t.TempDir(), "scratch"), config)
	if err != nil {
		t.Fatal(err)
	}
	for more, wantKept := range map[string]bool{"": true, "lxc.apparmor.raw = deny /srv w,\n": false, "lxc.apparmor.allow_nesting = 0\n": false} {
		o := Options{Dir: filepath.Join(t.TempDir(), "one"), RunDir: t.TempDir(), Profile: filepath.Join(t.TempDir(), "source")}
		o.Console = filepath.Join(o.RunDir, "console")
		if err := lxctest.Make(o.Dir); err != nil {
			t.Fatal(err)
		}
		writeFile(t, filepath.Join(o.Dir, "config"), config+more)
		writeFile(t, o.Profile, string(source.For(o.Dir)))
		if err := unix.Utimes(o.Profile, []unix.Timeval{{Sec: 1}, {Sec: 1}}); err != nil {
			t.Fatal(err)
		}
		if out := startInProcess(t, o); !strings.Contains(out, "Failed to run apparmor_parser") {
			t.Fatalf("the start did not reach the parser: %s", out)
		}
		info, err := os.Stat(seen)
		if err != nil {
			t.Fatal(err)
		}
		if kept := info.ModTime().Unix() == 1; kept != wantKept {
			t.Errorf("with %q LXC kept the source: %t", more, kept)
		}
	}
}
