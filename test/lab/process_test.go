package lab

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"
)

func TestMayRun(t *testing.T) {
	for name, c := range map[string]struct {
		listed string
		want   bool
	}{
		"a living process":                  {strconv.Itoa(os.Getpid()), true},
		"a process that can't be inspected": {"0", true},
		"the last process has exited":       {"", false},
	} {
		group := t.TempDir()
		if err := os.WriteFile(filepath.Join(group, "cgroup.procs"), []byte(c.listed+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := MayRun(group); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
