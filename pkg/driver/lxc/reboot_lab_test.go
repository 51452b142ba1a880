//go:build cgo && lab

package lxc

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	golxc "github.com/lxc/go-lxc"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/nstest"
	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/lxc/lxctest"
)

// cgroupOf returns the path of a process's cgroup on cgroup v2.
func cgroupOf(t *testing.T, pid string) string {
	t.Helper()
	text, err := os.ReadFile("/proc/" + pid + "/cgroup")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if path, ok := strings.CutPrefix(strings.TrimSpace(line), "0::"); ok {
			return filepath.Join(nstest.CgroupRoot, path)
		}
	}
	t.Fatal("not on cgroup v2")
	return ""
}

// TestReboot: after each reboot, init has the same cgroup, links and addresses as the first one.
func TestReboot(t *testing.T) {
	dir, run := filepath.Join(t.TempDir(), "svc"), t.TempDir()
	if err := lxctest.Make(dir); err != nil {
		t.Fatal(err)
	}
	if _, err := program.Run(t.Context(), "ip", "link", "add", "kobr1", "type", "bridge"); err != nil {
		t.Fatal(err)
	}
	line := startInProcess(t, Options{Dir: dir, RunDir: run, Link: "ko-svc", Cgroup: cgroupOf(t, "self"), Network: core.NetworkSpec{
		Bridge: "kobr1", Addresses: []netip.Prefix{netip.MustParsePrefix("10.55.0.9/24"), netip.MustParsePrefix("fd55::9/64")},
		Gateway: netip.MustParseAddr("fd55::1"),
	}})
	var pid, signal int
	if _, err := fmt.Sscanf(line, "init %d %d", &pid, &signal); err != nil {
		t.Fatalf("start printed %q", line)
	}
	t.Cleanup(func() { _ = unix.Kill(pid, unix.SIGKILL) })
	c, err := golxc.NewContainer("svc", filepath.Dir(dir))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Release() }()
	first := cgroupOf(t, fmt.Sprint(pid))
	for range 3 {
		_, _ = Exec(filepath.Dir(dir), "svc", 0, 0, []string{"/bin/reboot", "-f", "-n"}) // the command ends with the container
		last, began := pid, time.Now()
		for pid == last || pid <= 0 {
			if time.Since(began) > 10*time.Second {
				t.Fatalf("no next init: %s", loggedErrors(logFile(run)))
			}
			time.Sleep(5 * time.Millisecond)
			pid = c.InitPid()
		}
		t.Logf("the next init runs after %s", time.Since(began))
		if group := cgroupOf(t, fmt.Sprint(pid)); group != first {
			t.Errorf("the next init is in %s, the first was in %s", group, first)
		}
		out, err := program.Run(t.Context(), "nsenter", "-t", fmt.Sprint(pid), "-n", "sh", "-c", "ip -o addr; ip -6 route")
		for _, want := range []string{"10.55.0.9/24", "fd55::9/64", "default via fd55::1"} {
			if err != nil || !strings.Contains(string(out), want) {
				t.Errorf("inside: %s, %v; want %s", out, err, want)
			}
		}
	}
}
