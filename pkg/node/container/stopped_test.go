package container

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/node/release"
)

// TestEndStoppedServer: only a process of the container that a signal has stopped, and that listens on a port of the
// probes, is killed.
func TestEndStoppedServer(t *testing.T) {
	if os.Getenv("KEEPONE_TEST_LISTEN") != "" { // the server
		l, err := net.Listen("tcp", "127.0.0.1:0") //nolint:noctx // loopback
		if err != nil {
			t.Fatal(err)
		}
		fmt.Println("port", portOf(l))
		time.Sleep(time.Minute)
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestEndStoppedServer$")
	cmd.Env = append(os.Environ(), "KEEPONE_TEST_LISTEN=1")
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	t.Cleanup(func() { _ = cmd.Process.Kill() })
	port := 0
	if line, err := bufio.NewReader(out).ReadString('\n'); err != nil || strings.TrimSpace(line) == "" {
		t.Fatalf("%q, %v", line, err)
	} else if _, err := fmt.Sscanf(line, "port %d", &port); err != nil {
		t.Fatal(err)
	}
	go func() { ended <- cmd.Wait() }()
	container, other := t.TempDir(), t.TempDir()
	if err := os.WriteFile(filepath.Join(container, "cgroup.procs"), fmt.Appendln(nil, cmd.Process.Pid), 0o600); err != nil {
		t.Fatal(err)
	}
	record := func(dir string) release.Record {
		return release.Record{Init: release.Process{PID: os.Getpid()}, Cgroups: release.Cgroups{Container: dir}}
	}
	try := func(when string, r release.Record, port int, want bool) {
		t.Helper()
		if name, err := endStoppedServer(r, []int{port}); (name != "") != want || err != nil {
			t.Errorf("%s: %q, %v", when, name, err)
		}
	}
	try("it runs", record(container), port, false)
	if err := cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	for state := ""; !strings.Contains(state, ") T "); time.Sleep(time.Millisecond) {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", cmd.Process.Pid))
		if err != nil {
			t.Fatal(err)
		}
		state = string(text)
	}
	own, err := net.Listen("tcp", "127.0.0.1:0") //nolint:noctx // loopback
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = own.Close() }()
	try("another process serves the port", record(container), portOf(own), false)
	try("it is outside of the container", record(other), port, false)
	select {
	case err := <-ended:
		t.Fatalf("it was killed: %v", err)
	case <-time.After(50 * time.Millisecond):
	}
	try("it is stopped", record(container), port, true)
	select {
	case <-ended:
	case <-time.After(10 * time.Second):
		t.Error("it still runs")
	}
}

func portOf(l net.Listener) int { return l.Addr().(*net.TCPAddr).Port }
