//go:build cgo && lab

package lxc

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	golxc "github.com/lxc/go-lxc"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/nstest"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/lxc/lxctest"
	"github.com/keepone-ha/keepone/pkg/network/ovs/ovstest"
)

// TestOpenVSwitch: the container starts although Open vSwitch remembers its ports, and has its tag after a reboot too.
func TestOpenVSwitch(t *testing.T) {
	daemons := ovstest.Start(t)
	ovstest.AddBridge(t, "ovs0")
	dir := filepath.Join(t.TempDir(), "svc")
	if err := lxctest.Make(dir); err != nil {
		t.Fatal(err)
	}
	nstest.Command(t, "sh", "-c", `printf 'lxc.net.1.type = veth\nlxc.net.1.link = ovs0\n' >>"$0"/config`, dir)
	o := Options{Dir: dir, RunDir: t.TempDir(), Link: "ko-svc", Cgroup: cgroupOf(t, "self"), Network: core.NetworkSpec{Bridge: "ovs0", VLAN: 20}}
	c, err := golxc.NewContainer("svc", filepath.Dir(dir))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Release() }()
	var pid int
	start := func() {
		t.Helper()
		var signal int
		line := startInProcess(t, o)
		if _, err := fmt.Sscanf(line, "init %d %d", &pid, &signal); err != nil {
			t.Fatalf("start printed %q", line)
		}
	}
	// kill kills LXC's monitor before init, so that nothing removes the ports.
	kill := func() {
		t.Helper()
		nstest.Command(t, "sh", "-c", `kill -9 $(awk '/^PPid/ { print $2 }' /proc/$0/status) && { kill -9 $0 || true; }`, fmt.Sprint(pid))
		ovstest.Await(t, "false", func() string { return fmt.Sprint(c.Running()) })
		if err := removeLinks([]string{"ko-svc"}); err != nil {
			t.Log(err) // the kernel has removed it meanwhile
		}
	}
	tagged := func() string {
		return strings.Join(strings.Fields(ovstest.Vsctl(t, "get Port ko-svc tag vlan_mode -- get Interface ko-svc link_state")), " ")
	}

	start()
	t.Cleanup(func() { _ = unix.Kill(pid, unix.SIGKILL) })
	ovstest.Await(t, "20 access up", tagged)

	_, _ = Exec(filepath.Dir(dir), "svc", 0, 0, []string{"/bin/reboot", "-f", "-n"}) // the command ends with the container
	for last, began := pid, time.Now(); pid == last || pid <= 0 || c.State() != golxc.RUNNING; pid = c.InitPid() {
		if time.Since(began) > 20*time.Second {
			pid = last
			t.Fatalf("no next init: %s", loggedErrors(logFile(o.RunDir)))
		}
		time.Sleep(10 * time.Millisecond)
	}
	ovstest.Await(t, "20 access up", tagged)

	kill()
	if left := ovstest.Vsctl(t, "list-ports ovs0"); left != "k1-svc\nko-svc" {
		t.Fatalf("Open vSwitch remembers %q, so the test shows nothing", left)
	}
	o.Network.VLAN = 30
	start()
	ovstest.Await(t, "30 access up", tagged)

	kill()
	if err := daemons.Database.Kill(); err != nil {
		t.Fatal(err)
	}
	if line := startInProcess(t, o); !strings.Contains(line, "Check that ovsdb-server and ovs-vswitchd are running") {
		t.Errorf("without the database, start printed %q", line)
	}
}

func TestVLANItem(t *testing.T) {
	dir := t.TempDir()
	for path, text := range map[string]string{"usual/bridge/default_pvid": "1\n", "strict/bridge/default_pvid": "0\n", "ovs/mtu": "1500\n"} {
		path = filepath.Join(dir, path)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	byLXC := [2]string{"lxc.net.0.veth.vlan.id", "20"}
	for name, want := range map[string][2]string{
		"usual": byLXC, "ovs": byLXC, "missing": byLXC,
		"strict": {"lxc.net.0.script.up", "/bin/sh -c 'bridge vlan add dev ko-one vid 20 pvid untagged'"},
	} {
		b := readBridge(dir, name)
		if got := vlanItem(b, "ko-one", 20); got != want || b.isOpenVSwitch != (name == "ovs") {
			t.Errorf("%s: %+v, %v", name, b, got)
		}
	}
}
