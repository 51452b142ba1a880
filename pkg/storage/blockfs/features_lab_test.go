//go:build lab

package blockfs

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestXFSWithUnknownDefault: a later mkfs.xfs enables a feature that no option of keepone disables.
func TestXFSWithUnknownDefault(t *testing.T) {
	program, err := exec.LookPath("mkfs.xfs")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	// It reports a version from before the option for this feature.
	script := "#!/bin/sh\nif [ $1 = -V ]; then echo mkfs.xfs version 5.0.0; else exec " + program + " -i nrext64=1 \"$@\"; fi\n"
	if err := os.WriteFile(filepath.Join(dir, "mkfs.xfs"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	if err := Format(t.Context(), newFile(t, 320<<20), "xfs"); err == nil || !strings.Contains(err.Error(), "older kernel") {
		t.Errorf("got %v, want a refusal", err)
	}
}
