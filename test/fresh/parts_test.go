package fresh

import (
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// realSuite is the path of the real build/test-suite.
var realSuite string

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "fresh-")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	realSuite = filepath.Join(dir, "test-suite")
	if out, err := exec.Command("go", "build", "-buildvcs=false", "-o", realSuite, "../internal/cmd/suite").CombinedOutput(); err != nil {
		log.Panicf("%v: %s", err, out)
	}
	m.Run()
}

// newWorkingMachine returns a machine on which every part passes at once, and each go test has one test. A make target
// fails while there is a file broken-TARGET, and no lab can run while there is a file no-root. The file commands lists
// what has run.
func newWorkingMachine(t *testing.T) machine {
	t.Helper()
	m := newMachine(t)
	for _, name := range []string{"test/deps.sh", "test/axe.sh", "bin/apt-get", "test/lab/frontend/go.mod", "cmd/doc.go", "test/mutants/doc.go"} {
		m.write(name, "#!/bin/sh\n")
	}
	m.write("build/keepone-lab", "#!/bin/sh\necho keepone-lab \"$@\"\n")
	m.write("build/sim", "#!/bin/sh\necho sim \"$@\"\n")
	m.write("test/lab.sh", "#!/bin/sh\necho lab \"$@\"\n")
	m.write("test/slow.txt", "ci ./pkg/slow # a reason\nfull TestSlowest\n")
	m.write("pkg/quick/a_test.go", "//go:build lab\n\nfunc TestQuick(t *testing.T) {}\n")
	m.write("pkg/slow/a_test.go", "//go:build cgo && lab\n\nfunc TestSlow(t *testing.T) {}\nfunc TestSlowest(t *testing.T) {}\n")
	m.write("build/test-suite", `#!/bin/bash
[ "$1" = machine ] || exec -a "$0" '`+realSuite+`' "$@"
[ ! -e no-root ] || { echo it needs root; exit 1; }
`)
	m.write("bin/go", `#!/bin/sh
[ "$1" = build ] || echo go "$@" >>"$HOME/commands"
[ "$1" != test ] || printf '{"Action":"pass","Package":"p","Test":"%s"}\n' TestA ''
`)
	m.write("bin/make", `#!/bin/sh
shift
echo make "$@" >>"$HOME/commands"
[ ! -e "broken-$1" ]
`)
	m.write("bin/git", "#!/bin/sh\nprintf 'go.mod\\0'\n") // the files of the fingerprint
	return m
}

// commands returns what has run since the last call.
func (m machine) commands() string {
	text, _ := os.ReadFile(filepath.Join(m.dir, "commands")) // nothing may have run
	m.write("commands", "")
	return string(text)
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

const ciParts = "check bindings wording drivers sim vm lab"

func TestCIAddsToMakeTest(t *testing.T) {
	m := newWorkingMachine(t)
	m.expect(m.expectParts("", true, "fast drivers lab"), "lab * -short\n", "\n3 passed, 0 failed, 0 skipped\n")
	if ran := m.commands(); !strings.Contains(ran, "^(TestQuick)$ ./pkg/quick") || strings.Contains(ran, "TestSlow") {
		t.Errorf("make test must run only the quick driver:\n%s", ran)
	}
	m.expect(m.expectParts("--ci", true, ciParts), "-short -ci\n")
	m.expect(m.commands(), "^(TestQuick)$ ./pkg/quick", "^(TestSlow)$ ./pkg/slow")
	m.expectParts("--ci sim check", true, "check sim")
	m.expect(m.expectParts("--ci chek", false, ""), "PARTS contains 'chek'")
	m.write("broken-check", "")
	m.expect(m.expectParts("--ci", false, ciParts), "failed parts: check\n3 passed, 1 failed, 0 skipped\n")
}

func TestWithoutRootTheRestIsSkippedExceptInCI(t *testing.T) {
	m := newWorkingMachine(t)
	m.write("no-root", "")
	m.expect(m.expectParts("", true, "fast drivers lab"), "skipped: TestQuick: it needs root\n2 passed, 0 failed, 1 skipped\n")
	if ran := m.commands(); strings.Contains(ran, "daemon") {
		t.Errorf("it installs or builds the daemon:\n%s", ran)
	}
	for _, args := range []string{"--ci", "power-cut"} {
		m.expect(m.expectParts(args, false, ""), "it needs root", "\n0 passed, 1 failed, 0 skipped\n")
	}
}

func TestLabThatDiesCountsAsFailed(t *testing.T) {
	m := newWorkingMachine(t)
	m.write("test/lab.sh", "#!/bin/sh\nkill -9 $$\n")
	m.expect(m.run("test/run.sh"), "failed parts: lab\n3 passed, 1 failed, 0 skipped\n")
}

func TestDemoIsSimulatedOnlyWithoutALab(t *testing.T) {
	m := newWorkingMachine(t)
	demo := func() string {
		cmd := exec.Command("bash", filepath.Join(m.dir, "test/demo.sh"), "keepone", "3")
		cmd.Env = m.environment()
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Errorf("%v: %s", err, out)
		}
		return string(out)
	}
	m.expect(demo(), "keepone-lab demo")
	m.expect(m.commands(), "SETS=--demo daemon-after-deps demo-programs\n")
	m.write("no-root", "")
	m.expect(demo(), "it needs root\nThe demo runs in the simulator instead.", "sim -demo -manager keepone -n 3")
	m.expect(m.run("test/demo.sh", "keepone", "2"), "3 to 15")
}

func TestEmulatedMachineStartsAfterTheCompilers(t *testing.T) {
	m := newWorkingMachine(t)
	m.expectParts("--ci", true, ciParts)
	if ran := m.commands(); !strings.HasSuffix(ran, "\nmake test-vm DAILY=1\n") {
		t.Errorf("make test-vm is not the last of these commands:\n%s", ran)
	}
}

func TestOthersRepeatOnlyPartsThatHaveNotPassed(t *testing.T) {
	m := newWorkingMachine(t)
	m.write("broken-check", "")
	m.expect(m.expectParts("--others 30 parts", false, "check bindings wording sim drivers"), "4 of 5 parts have passed on this code, 1 are left (check)")
	m.expect(m.commands(), "^(TestSlow|TestSlowest)$")
	if err := os.Remove(filepath.Join(m.dir, "broken-check")); err != nil {
		t.Fatal(err)
	}
	m.expect(m.expectParts("--others 30", true, "check package others"), "5 of 5 parts have passed")
	m.expectParts("--others 30 parts", true, "")
}

func TestOthersCanBeRestricted(t *testing.T) {
	m := newWorkingMachine(t)
	m.expect(m.expectParts("--others 0 namespaces", true, "others"), "-others -code ", " -only=namespaces -for=0s\n")
	m.expect(m.expectParts("--others 30 vm", true, "package others"), "-only=vm -for=1")
	m.expect(m.expectParts("--others 30 machines", false, ""), "ONLY is 'machines'")
	m.expect(m.expectParts("--others 1h", false, ""), "MINUTES is '1h'")
	m.write("broken-vm-packages", "")
	m.expectParts("--others 30 vm", false, "package")
}

func TestAdoptionsIncludeTheLUN(t *testing.T) {
	m := newWorkingMachine(t)
	m.expect(m.expectParts("adopt/*", true, "lab vm"), "lab adopt/*\n")
}
