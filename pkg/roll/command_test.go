package roll

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/plan"
)

// testRunner returns a Runner in a directory of its own, on a machine that has booted an hour ago.
func testRunner(t *testing.T) Runner {
	dir := t.TempDir()
	m := NewRunner(dir, dir)
	m.rebootMark, m.bootDir, m.systemd = filepath.Join(dir, "reboot"), dir, false
	m.bootTime = func() (time.Time, error) { return time.Now().Add(-time.Hour), nil }
	// A surplus wrapper may start late. It must not create its mark while the directory is being removed.
	t.Cleanup(func() { _ = os.Rename(m.runs, m.runs+".done") })
	return m
}

func runToEnd(t *testing.T, m Runner, name string, timeout time.Duration, command ...string) plan.Result {
	t.Helper()
	for end := time.Now().Add(timeout + time.Minute); time.Now().Before(end); time.Sleep(time.Millisecond) {
		if result := m.Run(t.Context(), name, command, timeout); result != nil {
			return *result
		}
	}
	t.Fatalf("%s has not exited", name)
	return plan.Result{}
}

func TestACommandRunsOnce(t *testing.T) {
	m := testRunner(t)
	const word = `$HOME "it's"; *`
	result := runToEnd(t, m, "a", time.Minute, "sh", "-c", `printf %s "$1" >>"$0"`, m.rebootMark, word)
	if text, _ := os.ReadFile(m.rebootMark); result != (plan.Result{RebootRequired: true}) || string(text) != word {
		t.Errorf("%+v, and it has written %q", result, text)
	}
}

func TestFailureLacksTheArgumentsThatTheCommandRepeats(t *testing.T) {
	password := strings.Repeat("Passw0rd", 40) // it is longer than the line that is shown
	result := runToEnd(t, testRunner(t), "a", time.Minute, "sh", "-c", `echo "unknown option $0"; exit 2`, "-p"+password)
	if !strings.Contains(result.Failure, "exited with 2: unknown option (hidden). Its output") {
		t.Error(result.Failure)
	}
}

func TestCommandIsRunningUntilItExits(t *testing.T) {
	m := testRunner(t)
	command := []string{"sh", "-c", `until [ -e "$0" ]; do sleep 0.01; done`, m.rebootMark}
	m.Run(t.Context(), "a", command, time.Minute)
	for end := time.Now().Add(30 * time.Second); !m.IsRunning(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the command does not count as running")
		}
	}
	if err := os.WriteFile(m.rebootMark, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	runToEnd(t, m, "a", time.Minute, command...)
	if m.IsRunning() {
		t.Error("it counts as running after its exit")
	}
}

func TestFailedCommands(t *testing.T) {
	m := testRunner(t)
	for want, result := range map[string]plan.Result{
		"exited with 7: last. Its":  runToEnd(t, m, "a", time.Minute, "sh", "-c", "seq 200; echo last. >&2; exit 7"),
		"exited with 1: short. Its": runToEnd(t, m, "b", time.Minute, "sh", "-c", "echo short; exit 1"),
		"exited with 1. Its":        runToEnd(t, m, "c", time.Minute, "false"),
		"exited with 127":           runToEnd(t, m, "d", time.Minute, "no-such-program"),
		"timed out after 1s":        runToEnd(t, m, "e", time.Second, "sleep", "100"),
	} {
		if !strings.Contains(result.Failure, want) {
			t.Errorf("%q does not contain %q", result.Failure, want)
		}
	}
}

func TestCommandInAUnit(t *testing.T) {
	m := testRunner(t)
	m.systemd = true
	t.Setenv("PATH", t.TempDir()) // without systemd-run
	if result := m.Run(t.Context(), "a", []string{"true"}, time.Minute); result == nil || !strings.Contains(result.Failure, "not started") {
		t.Errorf("%+v", result)
	}
	stopped, cancel := context.WithCancel(t.Context())
	cancel()
	if result := m.Run(stopped, "a", []string{"true"}, time.Minute); result != nil {
		t.Errorf("the end of the daemon is a failure of the command: %+v", result)
	}
	if err := os.Mkdir(filepath.Join(m.runs, "a.begun"), 0o700); err != nil {
		t.Fatal(err)
	}
	if result := m.Run(t.Context(), "a", []string{"true"}, time.Minute); result != nil {
		t.Errorf("a command that runs was started again: %+v", result)
	}
}

func TestNewKernelRequiresAReboot(t *testing.T) {
	m := testRunner(t)
	if result := runToEnd(t, m, "a", time.Minute, "touch", m.bootDir+"/initrd.img-6.1.0-9-amd64"); result != (plan.Result{}) {
		t.Errorf("without a kernel: %+v", result)
	}
	// dpkg gives a file the time of its package.
	if result := runToEnd(t, m, "b", time.Minute, "touch", "-d", "2001-01-01", m.bootDir+"/vmlinuz-6.1.0-9-amd64"); !result.RebootRequired {
		t.Errorf("with a new kernel: %+v", result)
	}
	m.bootTime = func() (time.Time, error) { return time.Now().Add(time.Hour), nil }
	if result := runToEnd(t, m, "c", time.Minute, "true"); result != (plan.Result{}) {
		t.Errorf("with a kernel from before the boot: %+v", result)
	}
	m.bootTime = func() (time.Time, error) { return time.Time{}, errors.New("no /proc") }
	if result := runToEnd(t, m, "d", time.Minute, "true"); !strings.Contains(result.Failure, "no /proc") {
		t.Errorf("without the time of the boot: %+v", result)
	}
}

func TestBootTimeIsInThePast(t *testing.T) {
	booted, err := bootTime()
	if age := time.Since(booted); err != nil || age <= 0 || age > 10*365*24*time.Hour {
		t.Errorf("%s, %v", booted, err)
	}
}
