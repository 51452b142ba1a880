package fresh

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// release tags a small project as v1.2.3, with some files replaced, and returns the output of a command there.
func release(t *testing.T, changed map[string]string, command string) (string, error) {
	t.Helper()
	m := newMachine(t)
	script, err := os.ReadFile("../../packaging/release.sh")
	if err != nil {
		t.Fatal(err)
	}
	m.write("packaging/release.sh", string(script))
	m.write("pkg/base/version/version.go", `var Version = "1.2.3"`)
	m.write("packaging/deb/changelog", "keepone (1.2.3) unstable\n")
	m.write("CHANGELOG.md", "# Changelog\n\n## 1.2.3 (2027-01-02)\n\n- New.\n\n## 1.2.2 (2027-01-01)\n\n- Old.\n")
	m.write("Makefile", "deb packages:\n\tmkdir -p build/bookworm\n\tsh contents | tee build/keepone_1.2.3_all.deb build/bookworm/keepone_1.2.3_all.deb\n")
	m.write("contents", "echo tagged")
	m.write("bin/go", "#!/bin/sh\necho go1.99.0\n")
	m.write("bin/dpkg-deb", `#!/bin/sh
[ "$1" = --extract ] || exec echo amd64
mkdir -p "$3/usr/sbin" "$3/usr/share/doc/keepone"
cp "$2" "$3/usr/sbin/keepone" && echo licences >"$3/usr/share/doc/keepone/third-party-notices.txt"
`)
	for name, text := range changed {
		m.write(name, text)
	}
	const tag = "git init -q && git add . && git -c user.name=test -c user.email=test@example.invalid commit -qm test && git tag v1.2.3 && "
	cmd := exec.Command("bash", "-c", tag+command)
	cmd.Dir = m.dir
	cmd.Env = m.environment()
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestReleaseContainsOnlyWhatIsTagged(t *testing.T) {
	out, err := release(t, nil, "echo echo edited >contents && packaging/release.sh v1.2.3 && cd build/release && sha256sum -c SHA256SUMS && cat *.deb NOTES.md")
	const want = "keepone_1.2.3_all.deb: OK\nkeepone-linux-amd64: OK\nthird-party-notices.txt: OK\ntagged\n# keepone 1.2.3\n\n- New.\n\nBuilt from commit "
	if err != nil || !strings.Contains(out, want) {
		t.Errorf("got %v, want %q in:\n%s", err, want, out)
	}
}

func TestReleaseIsRefused(t *testing.T) {
	for want, c := range map[string]struct {
		tag     string
		changed map[string]string
	}{
		"expected a version":          {"main", nil},
		"there is no tag v1.2.4":      {"v1.2.4", nil},
		"has the version 1.2.2":       {"v1.2.3", map[string]string{"pkg/base/version/version.go": `var Version = "1.2.2"`}},
		"does not begin with 1.2.3":   {"v1.2.3", map[string]string{"packaging/deb/changelog": "keepone (1.2.2) unstable\n"}},
		"begins with '## Unreleased'": {"v1.2.3", map[string]string{"CHANGELOG.md": "## Unreleased\n- A.\n## 1.2.3 (2027-01-02)\n- B.\n"}},
		"two builds of v1.2.3 differ": {"v1.2.3", map[string]string{"contents": "pwd"}},
	} {
		out, err := release(t, c.changed, "! packaging/release.sh "+c.tag+" && test ! -e build/release")
		if err != nil || !strings.Contains(out, want) {
			t.Errorf("got %v, want %q in:\n%s", err, want, out)
		}
	}
}
