package debian

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestRepack installs a package in a root of its own, edits its configuration, packs it again, and
// installs the result in another root.
func TestRepack(t *testing.T) {
	if _, err := exec.LookPath("dpkg-deb"); err != nil {
		t.Skip("needs dpkg: ", err)
	}
	first, second, dir := newRoot(t, true), newRoot(t, false), t.TempDir()
	tree := t.TempDir()
	writeFile(t, tree, "DEBIAN/control", "Package: demo\nVersion: 1.2-3\nArchitecture: all\nMaintainer: m <m@example.invalid>\nDescription: short\n long\n .\n longer\n", 0o644)
	writeFile(t, tree, "DEBIAN/conffiles", "/etc/default/demo\n/etc/demo.conf\n", 0o644)
	writeFile(t, tree, "etc/default/demo", "OPTS=\n", 0o644)
	writeFile(t, tree, "etc/demo.conf", "as delivered\n", 0o640)
	writeFile(t, tree, "lib/demo/unit", "in a linked folder\n", 0o644)
	writeFile(t, tree, "usr/sbin/demo", "#!/bin/sh\n", 0o755)
	if err := os.Symlink("demo", filepath.Join(tree, "usr/sbin/alias")); err != nil {
		t.Fatal(err)
	}
	run(t, "sh", "-c", `cd "$0" && find etc lib usr -type f | xargs md5sum | grep -v etc/ >DEBIAN/md5sums`, tree)
	run(t, "dpkg-deb", "--root-owner-group", "--build", tree, filepath.Join(dir, "original.deb"))
	install(t, first, filepath.Join(dir, "original.deb"))
	writeFile(t, first, "etc/default/demo", "OPTS=--secret\n", 0o644)

	packed, err := Repack(t.Context(), first, "demo", dir)
	if err != nil {
		t.Fatal(err)
	}
	install(t, second, packed)
	for path, want := range map[string]string{"etc/demo.conf": "as delivered\n", "lib/demo/unit": "in a linked folder\n", "usr/sbin/alias": "#!/bin/sh\n"} {
		if have, err := os.ReadFile(filepath.Join(second, path)); err != nil || string(have) != want {
			t.Errorf("%s: %q, %v", path, have, err)
		}
	}
	if _, err := os.Stat(filepath.Join(second, "etc/default/demo")); err == nil {
		t.Error("the edited configuration was copied")
	}
	if info, err := os.Stat(filepath.Join(second, "usr/sbin/demo")); err != nil || info.Mode().Perm() != 0o755 {
		t.Errorf("the program has the mode %v, %v", info, err)
	}
	version := run(t, "dpkg-query", "--admindir="+filepath.Join(second, "var/lib/dpkg"), "-W", "-f", "${Version} ${Description}", "demo")
	if version != "1.2-3 short\n long\n .\n longer" {
		t.Errorf("version and description: %q", version)
	}

	writeFile(t, first, "usr/sbin/demo", "#!/bin/sh\nchanged\n", 0o755)
	if _, err := Repack(t.Context(), first, "demo", dir); err == nil || !strings.Contains(err.Error(), "/usr/sbin/demo differs from what the package installed") {
		t.Errorf("a changed program was packed: %v", err)
	}
	if _, err := Repack(t.Context(), first, "other", dir); err == nil {
		t.Error("packed a package that is not installed")
	}
}

// newRoot returns a root in which packages without scripts can be installed by any user.
func newRoot(t *testing.T, merged bool) string {
	t.Helper()
	root := t.TempDir()
	writeFile(t, root, "var/lib/dpkg/status", "", 0o644)
	for _, dir := range []string{"var/lib/dpkg/info", "var/lib/dpkg/updates", "var/lib/dpkg/triggers", "usr/lib"} {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if merged {
		if err := os.Symlink("usr/lib", filepath.Join(root, "lib")); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func install(t *testing.T, root, file string) {
	t.Helper()
	run(t, "dpkg", "--root="+root, "--force-not-root", "--force-bad-path", "--log=/dev/null", "--install", file)
}

func writeFile(t *testing.T, root, path, text string, mode os.FileMode) {
	t.Helper()
	full := filepath.Join(root, path)
	if err := os.MkdirAll(filepath.Dir(full), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(full, []byte(text), mode); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(full, mode); err != nil {
		t.Fatal(err)
	}
}

func run(t *testing.T, argv ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), argv[0], argv[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", strings.Join(argv, " "), err, out)
	}
	return string(out)
}
