package guard

import (
	"os"
	"testing"
)

func TestControlSocketIsPrivate(t *testing.T) {
	var c controlSocket
	if err := c.open(t.TempDir()); err != nil {
		t.Fatal(err)
	}
	defer c.close()
	info, err := os.Stat(c.path)
	if err != nil {
		t.Fatal(err)
	}
	if got := info.Mode().Perm(); got != 0o600 {
		t.Errorf("the mode is %o, want 600", got)
	}
}
