//go:build lab

// Package ovstest runs the real Open vSwitch for a test. Its bridges use the userspace datapath, which needs no kernel
// module. The test must run in a network namespace of its own, see package nstest.
package ovstest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Daemons are the two daemons of Open vSwitch.
type Daemons struct {
	Database, Switch *os.Process
}

// Start starts the daemons with an empty database, and stops them with the test. Programs find them by the
// environment.
func Start(t *testing.T) Daemons {
	t.Helper()
	if _, err := exec.LookPath("ovs-vswitchd"); err != nil {
		t.Skip("needs the package openvswitch-switch")
	}
	dir, err := os.MkdirTemp("/run", "ovs") // the path of a socket must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	for _, name := range []string{"OVS_RUNDIR", "OVS_DBDIR", "OVS_LOGDIR", "OVS_SYSCONFDIR"} {
		t.Setenv(name, dir)
	}
	run(t, "ovsdb-tool", "create")
	var d Daemons
	d.Database = daemon(t, "ovsdb-server", "--remote=punix:"+filepath.Join(dir, "db.sock"))
	Vsctl(t, "--retry --no-wait init")
	d.Switch = daemon(t, "ovs-vswitchd", "--pidfile", "--disable-system")
	return d
}

func daemon(t *testing.T, name string, args ...string) *os.Process {
	t.Helper()
	cmd := exec.Command(name, append(args, "-vsyslog:off")...) //nolint:noctx // the cleanup stops it
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	return cmd.Process
}

// AddBridge adds a bridge, whose own device stays down.
func AddBridge(t *testing.T, name string) {
	t.Helper()
	Vsctl(t, "add-br "+name+" -- set Bridge "+name+" datapath_type=netdev")
	t.Cleanup(func() { _ = exec.Command("ip", "link", "del", name).Run() }) //nolint:noctx // the device outlives the daemon
}

// Vsctl runs ovs-vsctl with the words of a line, and returns its output.
func Vsctl(t *testing.T, line string) string {
	t.Helper()
	return run(t, "ovs-vsctl", strings.Fields("--timeout=30 "+line)...)
}

// Await waits until check returns the wanted text. Open vSwitch updates its database shortly after a change of a device.
func Await(t *testing.T, want string, check func() string) {
	t.Helper()
	var got string
	for limit := time.Now().Add(20 * time.Second); time.Now().Before(limit); time.Sleep(20 * time.Millisecond) {
		got = check()
		if got == want {
			return
		}
	}
	t.Fatalf("got %q, want %q", got, want)
}

func run(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v: %s", name, args, err, out)
	}
	return strings.TrimSpace(string(out))
}
