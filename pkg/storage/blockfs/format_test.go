package blockfs

import (
	"strings"
	"testing"
)

// TestFormatWithoutProgram: xfsprogs is only recommended by the package.
func TestFormatWithoutProgram(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	for fs, want := range map[string]string{"xfs": "apt install xfsprogs", "ext4": "apt install e2fsprogs"} {
		if err := Format(t.Context(), "/dev/null", fs); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", fs, err)
		}
	}
}
