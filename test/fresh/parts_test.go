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

// newWorkingMachine returns a machine on which every part passes at once. A make target fails while
// there is a file broken-TARGET.
func newWorkingMachine(t *testing.T) machine {
	t.Helper()
	m := newMachine(t)
	m.write("test/deps.sh", "#!/bin/sh\n")
	m.write("test/axe.sh", "#!/bin/sh\n")
	m.write("test/lab.sh", "#!/bin/sh\necho lab \"$@\"; echo 2 passed, 0 failed, 0 skipped\n")
	m.write("test/slow.txt", "TestSim\n")
	m.write("pkg/cluster/fence/sim_lab_test.go", "//go:build lab\n\nfunc TestSim(t *testing.T) {}\n")
	m.write("bin/go", `#!/bin/sh
[ "$1" = build ] || exit 0
if [ "$3" = build/test-progress ]; then cp progress "$3"; else cp /bin/true "$3"; fi
`)
	m.write("progress", `#!/bin/sh
case $1 in
fingerprint) echo abc ;;
passed) grep -qsx "$2 $3" recorded ;;
record) echo "$2 $3" >>recorded ;;
esac
`)
	m.write("bin/make", `#!/bin/sh
[ "$2" != test-vm ] || echo vm: scenarios=1 passed=1 failed=0 skipped=0 accel=tcg
[ ! -e "broken-$2" ]
`)
	return m
}

// expectParts runs test/run.sh, checks its result and the parts that followed the build, and returns
// the output.
func (m machine) expectParts(args string, passes bool, want string) string {
	m.t.Helper()
	cmd := exec.Command("bash", append([]string{filepath.Join(m.dir, "test/run.sh")}, strings.Fields(args)...)...)
	cmd.Env = m.environment()
	out, err := cmd.CombinedOutput()
	var parts []string
	for _, match := range regexp.MustCompile(`(?m)^== (\w+)$`).FindAllStringSubmatch(string(out), -1) {
		if match[1] != "deps" && match[1] != "build" {
			parts = append(parts, match[1])
		}
	}
	if (err == nil) != passes || !slices.Equal(parts, strings.Fields(want)) {
		m.t.Errorf("run.sh %s: %v, parts %q, expected %q:\n%s", args, err, parts, want, out)
	}
	return string(out)
}

func TestCIAddsChecksAndUpgradesToMakeTest(t *testing.T) {
	m := newWorkingMachine(t)
	m.expectParts("", true, "fast drivers sim vm lab")
	const parts = "check bindings wording drivers sim vm lab upgrades"
	m.expect(m.expectParts("--ci", true, parts), "lab upgrade/from-*\n", "\n5 passed, 0 failed, 0 skipped\n")
	m.write("broken-check", "")
	m.expect(m.expectParts("--ci", false, parts), "failed parts: check\n5 passed, 1 failed, 0 skipped\n")
}

func TestEmulatedMachineStartsAfterTheCompilers(t *testing.T) {
	m := newWorkingMachine(t)
	m.write("bin/go", `#!/bin/sh
if [ "$1" = build ]; then cp /bin/true "$3"; else echo go "$1" >>commands; fi
`)
	m.write("bin/make", `#!/bin/sh
echo make "$2" >>commands
[ "$2" != test-vm ] || echo vm: scenarios=1 passed=1 failed=0 skipped=0 accel=tcg
`)
	m.expectParts("--ci", true, "check bindings wording drivers sim vm lab upgrades")
	commands, err := os.ReadFile(filepath.Join(m.dir, "commands"))
	if err != nil {
		t.Fatal(err)
	}
	if !strings.HasSuffix(string(commands), "\nmake test-vm\n") {
		t.Errorf("make test-vm is not the last of these commands:\n%s", commands)
	}
}

func TestOthersRepeatOnlyPartsThatHaveNotPassed(t *testing.T) {
	m := newWorkingMachine(t)
	m.write("broken-check", "")
	m.expect(m.expectParts("--others 30 parts", false, "check bindings wording sim drivers"), "4 of 5 parts have passed on this code, 1 are left (check)")
	if err := os.Remove(filepath.Join(m.dir, "broken-check")); err != nil {
		t.Fatal(err)
	}
	m.expect(m.expectParts("--others 30", true, "check package others"), "5 of 5 parts have passed")
	m.expectParts("--others 30 parts", true, "")
}

func TestOthersCanBeRestricted(t *testing.T) {
	m := newWorkingMachine(t)
	m.expect(m.expectParts("--others 0 namespaces", true, "others"), "-others -code abc -only=namespaces -for=0s\n")
	m.expect(m.expectParts("--others 30 vm", true, "package others"), "-only=vm -for=1")
	m.expect(m.expectParts("--others 30 machines", false, ""), "ONLY is 'machines'")
	m.expect(m.expectParts("--others 1h", false, ""), "MINUTES is '1h'")
	m.write("broken-vm-packages", "")
	m.expectParts("--others 30 vm", false, "package")
}

func TestAdoptionsIncludeTheLUN(t *testing.T) {
	m := newWorkingMachine(t)
	m.expect(m.expectParts("adopt/*", true, "lab vm"), "lab adopt/*\n", "\n3 passed, 0 failed, 0 skipped\n")
}
