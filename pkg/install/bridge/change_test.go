package bridge

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	return string(text)
}

// TestRevert leaves a change in the middle, as after the death of its process. The old files return,
// also if a command fails, and only once.
func TestRevert(t *testing.T) {
	dir := t.TempDir()
	old, created, log := filepath.Join(dir, "old"), filepath.Join(dir, "br0.network.d", "created"), filepath.Join(dir, "log")
	change := Change{Dir: filepath.Join(dir, "change")}
	plan := Plan{
		Bridge: "br0", Port: "eth0",
		Files: []File{{Path: old, Old: "was\n", New: "is\n", Mode: 0o640}, {Path: created, New: "is\n", Created: true, Mode: 0o644}},
		After: [][]string{{"false"}},
		Undo:  [][]string{{"false"}, {"cp", old, log}}, Restore: [][]string{{"touch", log + "2"}},
	}
	if err := change.Save(plan); err != nil {
		t.Fatal(err)
	}
	if err := change.Revert(t.Context()); err != nil || read(t, log) != "" {
		t.Errorf("a change that was not begun is reverted: %v", err)
	}
	if err := errors.Join(change.mark(begun), os.WriteFile(old, []byte("was\n"), 0o640)); err != nil {
		t.Fatal(err)
	}
	if err := plan.apply(t.Context()); err == nil {
		t.Error("a command that fails is no error")
	}
	if read(t, old) != "is\n" || read(t, created) != "is\n" {
		t.Fatal("the new files are missing")
	}
	if err := change.Save(plan); err == nil {
		t.Error("a second change replaces the first one's old files")
	}
	if err := change.Revert(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Dir(created)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the new folder is left: %v", err)
	}
	if _, err := os.Stat(log + "2"); err != nil || read(t, old) != "was\n" || read(t, created) != "" || read(t, log) != "is\n" {
		t.Errorf("not restored: %v, %q, %q, undone with %q", err, read(t, old), read(t, created), read(t, log))
	}
	if reason := change.Failure(); !strings.Contains(reason, "interrupted") {
		t.Errorf("reason %q", reason)
	}
	if err := errors.Join(os.WriteFile(old, []byte("later\n"), 0o600), change.Revert(t.Context())); err != nil || read(t, old) != "later\n" {
		t.Errorf("reverted twice: %v", err)
	}
}

// TestRunNeedsNeighbour: without a machine that answers nothing could show that the bridge works.
func TestRunNeedsNeighbour(t *testing.T) {
	change := Change{Dir: filepath.Join(t.TempDir(), "change")}
	if err := change.Save(Plan{Bridge: "br0", Port: "eth0", Before: [][]string{{"touch", change.Dir + "/ran"}}}); err != nil {
		t.Fatal(err)
	}
	err := change.Run(t.Context())
	if err == nil || errors.Is(err, ErrReverted) || change.Failure() != err.Error() || !strings.Contains(err.Error(), "no other machine responds on eth0") {
		t.Errorf("%v, %q", err, change.Failure())
	}
	if _, err := os.Stat(change.Dir + "/ran"); err == nil {
		t.Error("it was begun")
	}
}
