// Package model checks the lease protocol of lease.pml with the model checker spin.
package model

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// verify searches all states of the model, and returns the verifier's report.
func verify(t *testing.T, macro string) string {
	t.Helper()
	for _, program := range []string{"spin", "gcc"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("%s is not installed: run `make model` as root", program)
		}
	}
	model, err := os.ReadFile("lease.pml")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "lease.pml"), model, 0o644); err != nil {
		t.Fatal(err)
	}
	run := func(argv ...string) string {
		cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v\n%s", argv, err, out)
		}
		return string(out)
	}
	run("spin", "-D"+macro, "-a", "lease.pml")
	run("gcc", "-w", "-DSAFETY", "-DBFS", "-o", "pan", "pan.c")
	return run("./pan", "-w20")
}

func TestLeaseProtocol(t *testing.T) {
	report := verify(t, "ALL_RULES")
	isComplete := !strings.Contains(report, "not completed") && !strings.Contains(report, "too small")
	if !strings.Contains(report, "errors: 0") || !isComplete {
		t.Error(report)
	}
}

// Each variant must violate the assertion that its rule protects. The last two assert that a pause never ends and that
// consent has no effect, so they show that the model reaches those states.
func TestBrokenVariants(t *testing.T) {
	for _, c := range []struct{ macro, assertion string }{
		{"NO_BARRIER", "leaseOver"},
		{"NO_CLOSED_FENCE", "forbidden"},
		{"NO_RELEASE", "forbidden"},
		{"NO_FRESH_ACK", "forbidden"},
		{"NO_MARK", "knowsPause"},
		{"NO_LEVEL", "older"},
		{"NO_LOCK", "leaseOver"},
		{"NO_UNANIMITY", "leaseOver"},
		{"NO_LIVE_LEASE", "leaseOver"},
		{"NO_MEMBER_LIST", "leaseOver"},
		{"NEVER_RESUMES", "0 "},
		{"NEVER_EXTENDS", "lease==0"},
	} {
		t.Run(c.macro, func(t *testing.T) {
			report := verify(t, c.macro)
			_, violation, _ := strings.Cut(report, "assertion violated")
			violation, _, _ = strings.Cut(violation, "\n")
			if !strings.Contains(violation, c.assertion) {
				t.Errorf("want a violated assertion with %q:\n%s", c.assertion, report)
			}
		})
	}
}
