// Package fresh tests the scripts behind `make demo`, `make test` and CI: which parts they run, and what
// they print on a machine that lacks something.
package fresh

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// machine is a copy of the scripts with its own programs first in PATH.
type machine struct {
	t   *testing.T
	dir string
}

func newMachine(t *testing.T) machine {
	t.Helper()
	m := machine{t, t.TempDir()}
	for _, name := range []string{"go.mod", "test/deps.sh", "test/run.sh", "test/prepare.sh", "test/demo.sh", "test/drivers.sh"} {
		text, err := os.ReadFile(filepath.Join("../..", name))
		if err != nil {
			t.Fatal(err)
		}
		m.write(name, string(text))
	}
	return m
}

func (m machine) write(name, text string) {
	m.t.Helper()
	path := filepath.Join(m.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		m.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		m.t.Fatal(err)
	}
}

func (m machine) environment() []string {
	return []string{"PATH=" + filepath.Join(m.dir, "bin") + ":/usr/bin:/bin", "HOME=" + m.dir}
}

// run returns the output of a script, which must fail.
func (m machine) run(script string, args ...string) string {
	m.t.Helper()
	cmd := exec.Command("bash", append([]string{filepath.Join(m.dir, script)}, args...)...)
	cmd.Env = m.environment()
	out, err := cmd.CombinedOutput()
	if err == nil {
		m.t.Errorf("%s ended well: %s", script, out)
	}
	return string(out)
}

func (m machine) expect(said string, parts ...string) {
	m.t.Helper()
	for _, part := range parts {
		if !strings.Contains(said, part) {
			m.t.Errorf("expected %q in:\n%s", part, said)
		}
	}
}

func TestGoIsMissingBeforeAnythingIsInstalled(t *testing.T) {
	for name, version := range map[string]string{"old": "echo go1.19.8", "none": "echo no such program >&2; exit 127"} {
		t.Run(name, func(t *testing.T) {
			m := newMachine(t)
			m.write("bin/go", "#!/bin/sh\n"+version+"\n")
			m.write("bin/dpkg-query", "#!/bin/sh\nexit 1\n")
			m.write("bin/id", "#!/bin/sh\necho 1000\n") // a user who may not install packages
			said := m.run("test/deps.sh")
			m.expect(said, "Go 1.27", "go.dev/doc/install")
			if strings.Contains(said, "Debian packages") {
				t.Errorf("it looked for packages first: %s", said)
			}
		})
	}
}

func TestOnlyTheLabNeedsItsPackages(t *testing.T) {
	m := newMachine(t)
	m.write("bin/go", "#!/bin/sh\necho go1.99.0\n")
	m.write("bin/dpkg-query", "#!/bin/sh\nexit 1\n")
	m.write("bin/id", "#!/bin/sh\necho 1000\n") // a user who may not install packages
	const building = "missing Debian packages: gcc libc6-dev pkg-config librados-dev librbd-dev lxc-dev"
	m.expect(m.run("test/deps.sh", "--build"), building+"\n")
	m.expect(m.run("test/deps.sh", "--deb"), building+" debhelper\n")
	m.expect(m.run("test/deps.sh"), building, " ceph-osd ", " pacemaker ", " qemu-system-x86 ")
	m.expect(m.run("test/deps.sh", "--demo", "--guests"), building, " ceph-osd ", " libvirt-daemon ")
	m.expect(m.run("test/deps.sh", "--test"), building, " pacemaker ", " libvirt-daemon ", " chromium ")
	for set, unused := range map[string]string{"--demo": "qemu|openvswitch|lintian|pacemaker|chromium", "--short": "qemu|openvswitch|lintian"} {
		if found := regexp.MustCompile(unused).FindString(m.run("test/deps.sh", set)); found != "" {
			t.Errorf("%s installs %s", set, found)
		}
	}
	m.expect(m.run("test/deps.sh", "--tset"), "unknown argument")
}

// TestMakeDebInstallsNoLab reads the commands that make would run.
func TestMakeDebInstallsNoLab(t *testing.T) {
	for target, want := range map[string]string{"deb": "test/deps.sh --deb", "test-deb": "test/deps.sh", "build": "test/deps.sh --build"} {
		cmd := exec.Command("make", "--dry-run", "-C", "../..", target, "MAKE=true")
		cmd.Env = append(os.Environ(), "MAKEFLAGS=")
		out, err := cmd.Output()
		if got := regexp.MustCompile(`test/deps.sh.*`).FindAllString(string(out), -1); err != nil || !slices.Equal(got, []string{want}) {
			t.Errorf("make %s runs %q, expected %q: %v", target, got, want, err)
		}
	}
}

// TestSlowTestsExist: a name in test/slow.txt that no test has would make `make test` slow again.
func TestSlowTestsExist(t *testing.T) {
	list, err := os.ReadFile("../slow.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(list)) {
		entry, _, _ := strings.Cut(line, "#")
		class, name, _ := strings.Cut(strings.TrimSpace(entry), " ")
		if class == "" {
			continue
		}
		if class != "ci" && class != "full" {
			t.Errorf("%s has the class %q, so nothing would run it", name, class)
		}
		if _, err := os.Stat(filepath.Join("../..", name)); err == nil {
			continue
		}
		if out, err := exec.Command("grep", "-rl", "--include=*_test.go", "^func "+name+"(", "../../pkg", "../../cmd", "../mutants").Output(); err != nil || strings.Count(string(out), "\n") != 1 {
			t.Errorf("%s must be a package or the name of one test, and is in %q: %v", name, out, err)
		}
	}
}
