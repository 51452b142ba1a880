package release

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// startInit starts a process in the role of a container's init.
func startInit(t *testing.T) Process {
	t.Helper()
	child := exec.Command("sleep", "60")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() { defer close(ended); _ = child.Wait() }()
	t.Cleanup(func() { _ = child.Process.Kill(); <-ended })
	p, err := ProcessOf(child.Process.Pid)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// recordAfterReboot returns a record whose init has exited.
func recordAfterReboot() Record {
	r := exampleRecord()
	r.Init, r.HaltSignal = Process{PID: 1 << 30, Start: 1}, 15
	return r
}

// TestCurrentInit: after a reboot of the container, a stop uses its new init, and never that of a
// later run (I7).
func TestCurrentInit(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Record)
		later  bool
		want   bool
	}{
		"rebooted":            {func(*Record) {}, false, true},
		"a later run is here": {func(*Record) {}, true, false},
		"not started yet":     {func(r *Record) { r.Init = Process{} }, false, false},
		"contained":           {func(r *Record) { r.Marks.Contained = true }, false, false},
	} {
		w, dir, r := newFakeHost(), t.TempDir(), recordAfterReboot()
		w.init = startInit(t)
		c.change(&r)
		saved := r
		if c.later {
			saved.Run++
		}
		if err := saved.Save(dir); err != nil {
			t.Fatal(err)
		}
		if got := w.host().withCurrentInit(dir, r); (got.Init == w.init) != c.want {
			t.Errorf("%s: init %+v", name, got.Init)
		}
	}
	w, dir := newFakeHost(), t.TempDir()
	w.init = startInit(t)
	if c := w.host().containGrant(t.Context(), dir, recordAfterReboot(), LeaseEnded); !c.Done {
		t.Errorf("not contained: %v", c.Reasons)
	}
	if alive, err := w.init.Alive(); alive || err != nil {
		t.Errorf("the container's new init is alive: %t, %v", alive, err)
	}
}

// TestInitOfCgroup: the container's init has PID 1 in a namespace directly below this one.
func TestInitOfCgroup(t *testing.T) {
	group, proc, init := t.TempDir(), t.TempDir(), startInit(t)
	write := func(path, text string) {
		t.Helper()
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	numbers := map[int]string{os.Getpid(): "%d", os.Getppid(): "%d 7 1"} // LXC's monitor, and the init of a nested container
	for pid, text := range numbers {
		write(filepath.Join(proc, fmt.Sprint(pid), "status"), "Name:\tx\nNSpid:\t"+fmt.Sprintf(text, pid)+"\n")
	}
	write(filepath.Join(group, "lxc.monitor.one", "cgroup.procs"), fmt.Sprintln(os.Getpid()))
	write(filepath.Join(group, "lxc.payload.one", "cgroup.procs"), fmt.Sprintf("%d\n%d\n", os.Getppid(), init.PID))
	tree := cgroupFS{proc: proc}
	if got, ok := tree.Init(group); ok {
		t.Errorf("found %+v, want none", got)
	}
	write(filepath.Join(proc, fmt.Sprint(init.PID), "status"), fmt.Sprintf("NSpid:\t%d\t1\n", init.PID))
	if got, ok := tree.Init(group); !ok || got != init {
		t.Errorf("found %+v, %t, want %+v", got, ok, init)
	}
}

// TestRebooting: between two inits, only LXC's monitor is running.
func TestRebooting(t *testing.T) {
	gap := Facts{HasProcesses: true, Mounted: true, MapperAlive: true, MapperHasProcesses: true}
	runs, ended := gap, gap
	runs.InitAlive, ended.HasProcesses = true, false
	for name, c := range map[string]struct {
		change func(*Record)
		facts  Facts
		want   bool
	}{
		"between two inits":  {func(*Record) {}, gap, true},
		"running":            {func(*Record) {}, runs, false},
		"ended":              {func(*Record) {}, ended, false},
		"first start":        {func(r *Record) { r.Init = Process{} }, gap, false},
		"asked to shut down": {func(r *Record) { r.Marks.ShutdownRequested = true }, gap, false},
		"contained":          {func(r *Record) { r.Marks.Contained = true }, gap, false},
	} {
		r := recordAfterReboot()
		c.change(&r)
		if got := r.Rebooting(c.facts); got != c.want {
			t.Errorf("%s: rebooting %t", name, got)
		}
	}
}
