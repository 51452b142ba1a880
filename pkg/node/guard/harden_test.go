package guard

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// inOwnProcess runs the test in a process of its own. It returns true in that process.
func inOwnProcess(t *testing.T) bool {
	t.Helper()
	if os.Getenv("KEEPONE_OWN_PROCESS") != "" {
		return true
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), "KEEPONE_OWN_PROCESS=1")
	out, err := cmd.CombinedOutput()
	switch {
	case err != nil:
		t.Errorf("%v: %s", err, out)
	case !bytes.Contains(out, []byte("--- PASS")):
		t.Skipf("%s", out)
	}
	return false
}

// TestRealtimePolicy needs a process of its own: later tests would keep the priority.
func TestRealtimePolicy(t *testing.T) {
	if !inOwnProcess(t) {
		return
	}
	runtime.GOMAXPROCS(min(2, runtime.NumCPU()))
	if err := setRealtime(); err != nil {
		t.Skipf("real-time priority is not permitted here: %v", err)
	}
	tasks, err := os.ReadDir("/proc/self/task")
	if err != nil {
		t.Fatal(err)
	}
	for _, task := range tasks {
		tid, err := strconv.Atoi(task.Name())
		if err != nil {
			t.Fatal(err)
		}
		attr, err := unix.SchedGetAttr(tid, 0)
		if err != nil {
			continue // it has exited
		}
		if attr.Policy != unix.SCHED_RR || attr.Priority != realtimePriority {
			t.Errorf("thread %d has policy %d, priority %d", tid, attr.Policy, attr.Priority)
		}
	}
}

// TestProgramIsLocked needs a process of its own, in which most of the program has never run.
func TestProgramIsLocked(t *testing.T) {
	if !inOwnProcess(t) {
		return
	}
	err := lockProgram()
	if errors.Is(err, unix.ENOMEM) || errors.Is(err, unix.EPERM) {
		t.Skipf("memory can't be locked here: %v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Fatal(err)
	}
	own, size, resident := false, 0, 0
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		switch {
		case !strings.HasSuffix(fields[0], ":"):
			own = strings.Contains(line, ".test") && strings.Contains(line, " r-xp ")
		case own && fields[0] == "Size:":
			size, _ = strconv.Atoi(fields[1])
		case own && fields[0] == "Rss:":
			resident, _ = strconv.Atoi(fields[1])
		}
	}
	if size == 0 || resident != size {
		t.Errorf("%d of %d kB are in memory", resident, size)
	}
}
