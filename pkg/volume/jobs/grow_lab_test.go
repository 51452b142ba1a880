//go:build cgo && lab

package jobs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestHelperResume: a volume does not stay suspended when the process that grows it dies. If that
// process has ended as planned, its device is left alone.
func TestHelperResume(t *testing.T) {
	dir := t.TempDir()
	calls := filepath.Join(dir, "calls")
	if err := os.WriteFile(filepath.Join(dir, "dmsetup"), []byte("#!/bin/sh\necho $* >>"+calls+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for _, c := range []struct{ stdin, want string }{{"\n", ""}, {"", "clear keepone-one-1\nresume keepone-one-1\n"}} {
		if err := runResume(t.Context(), []string{"keepone-one-1"}, strings.NewReader(c.stdin), nil, nil); err != nil {
			t.Error(err)
		}
		if text, _ := os.ReadFile(calls); string(text) != c.want {
			t.Errorf("after %q: %q, want %q", c.stdin, text, c.want)
		}
	}
}
