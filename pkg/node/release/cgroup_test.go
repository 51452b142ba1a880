package release

import (
	"os"
	"path/filepath"
	"testing"
)

// TestKillCreatesNoFile: in a directory that is not a cgroup, Kill creates no control files.
func TestKillCreatesNoFile(t *testing.T) {
	dir := t.TempDir()
	_ = (cgroupFS{proc: "/proc", anyFileSystem: true}).Kill(dir)
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left %v, %v", left, err)
	}
}

// TestHasProcess: a process belongs to the container if it is in its cgroup or below it.
func TestHasProcess(t *testing.T) {
	dir := t.TempDir()
	below := filepath.Join(dir, "lxc.payload.one", "init.scope")
	if err := os.MkdirAll(below, 0o700); err != nil {
		t.Fatal(err)
	}
	for path, pids := range map[string]string{dir: "7\n", below: "0\n8\n9\n"} {
		if err := os.WriteFile(filepath.Join(path, "cgroup.procs"), []byte(pids), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	r := Record{Cgroups: Cgroups{Container: dir}}
	for pid, want := range map[int]bool{7: true, 9: true, 1: false, 0: false, -1: false} {
		if is, err := r.HasProcess(pid); is != want || err != nil {
			t.Errorf("process %d: %t, %v", pid, is, err)
		}
	}
	if is, _ := (Record{}).HasProcess(7); is {
		t.Error("a service without a cgroup has a process")
	}
}
