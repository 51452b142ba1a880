package vmlab

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"
)

func TestClockEnvSlowsTheClock(t *testing.T) {
	if _, err := os.Stat(libfaketime); err != nil {
		t.Skip("libfaketime is not installed")
	}
	const behind = 30 * time.Second
	// The first process removes the shared memory of libfaketime when it exits, unless it is a shell.
	cmd := exec.CommandContext(t.Context(), "timeout", "60", "sh", "-c", "date +%s.%N; sleep 0.1; date +%s.%N")
	cmd.Env = append(clockEnv(2, behind), "PATH="+os.Getenv("PATH"))
	began := time.Now()
	out, err := cmd.Output()
	ended := time.Now()
	if err != nil {
		t.Fatal(err)
	}
	var first, last float64
	if _, err := fmt.Sscan(string(out), &first, &last); err != nil {
		t.Fatalf("read %q: %v", out, err)
	}
	if elapsed := ended.Sub(began).Seconds(); last-first > elapsed/2 {
		t.Errorf("the clock advanced by %.3f s in %.3f s, expected half of that at most", last-first, elapsed)
	}
	if start := time.UnixMicro(int64(first * 1e6)).Add(behind); start.Before(began) || start.After(ended) {
		t.Errorf("the clock began at %v, expected %v before %v", start.Add(-behind), behind, began)
	}
}
