//go:build lab

package nstest

import (
	"io"
	"net"
	"net/netip"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// The bridge of a test, and its port to the host behind it.
const (
	BridgeName = "kobr"
	PortName   = "kop"
)

// Peer is a host in a network namespace of its own, with one link, eth0.
type Peer struct{ pid string }

// NewPeer makes a host behind a veth pair, whose end in the test's namespace has the name port and is up. Both go with
// the test.
func NewPeer(t *testing.T, port string) Peer {
	t.Helper()
	host := exec.Command("unshare", "--net", "sh", "-c", "echo ready; exec sleep 300") //nolint:noctx // it ends with the test
	host.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: unix.SIGKILL}
	said, err := host.StdoutPipe()
	if err == nil {
		err = host.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = host.Process.Kill(); _ = host.Wait() })
	if _, err := io.ReadFull(said, make([]byte, len("ready"))); err != nil {
		t.Fatalf("the peer has no network namespace of its own: %v", err)
	}
	p := Peer{pid: strconv.Itoa(host.Process.Pid)}
	AddLink(t, port, "up", "type", "veth", "peer", "name", "eth0", "netns", p.pid)
	p.SetLink(t, "up")
	return p
}

// AddLink runs `ip link add`, and removes the link at the end of the test.
func AddLink(t *testing.T, name string, args ...string) {
	t.Helper()
	Command(t, "ip", append([]string{"link", "add", name}, args...)...)
	t.Cleanup(func() { _ = exec.Command("ip", "link", "del", name).Run() }) //nolint:noctx // it is short, and the namespace ends anyway
}

// Bridge makes a bridge in the namespace that the test is in already, with a host behind it. Both go with the test.
func Bridge(t *testing.T) Peer {
	t.Helper()
	AddLink(t, BridgeName, "address", "02:00:00:00:00:01", "type", "bridge")
	p := NewPeer(t, PortName)
	Command(t, "ip", "link", "set", PortName, "master", BridgeName)
	Command(t, "ip", "link", "set", BridgeName, "up")
	awaitCarrier(t)
	return p
}

// Namespace returns the path of the host's network namespace.
func (p Peer) Namespace() string { return "/proc/" + p.pid + "/ns/net" }

// SetLink sets the host's link "up" or "down". The other end then has or lacks a carrier.
func (p Peer) SetLink(t *testing.T, state string) {
	t.Helper()
	p.ip(t, "link", "set", "eth0", state)
}

// awaitCarrier waits until the bridge forwards: the kernel notices a carrier up to a second late, and drops frames before.
func awaitCarrier(t *testing.T) {
	t.Helper()
	for range 300 {
		if bridge, err := net.InterfaceByName(BridgeName); err == nil && bridge.Flags&net.FlagRunning != 0 {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	t.Fatalf("bridge %s has no carrier after 3 s", BridgeName)
}

// Bear gives the host an address, and its link a hardware address.
func (p Peer) Bear(t *testing.T, mac net.HardwareAddr, addr netip.Prefix) {
	t.Helper()
	p.ip(t, "link", "set", "eth0", "address", mac.String())
	line := []string{"addr", "add", addr.String(), "dev", "eth0"}
	if addr.Addr().Is6() {
		line = append(line, "nodad")
	}
	p.ip(t, line...)
}

// Claim gives the host an IPv6 address that it first checks for duplicates. The function reports whether the
// host has it now, and whether it gave it up.
func (p Peer) Claim(t *testing.T, addr netip.Prefix) func() (has, failed bool) {
	t.Helper()
	p.ip(t, "addr", "add", addr.String(), "dev", "eth0")
	return func() (has, failed bool) {
		out, err := exec.CommandContext(t.Context(), "nsenter", "--net="+p.Namespace(), "ip", "-o", "addr", "show", "to", addr.Addr().String()).Output()
		if err != nil {
			t.Fatal(err)
		}
		return !strings.Contains(string(out), "tentative"), strings.Contains(string(out), "dadfailed")
	}
}

// ip configures the host's network.
func (p Peer) ip(t *testing.T, line ...string) {
	t.Helper()
	Command(t, "nsenter", append([]string{"--net=" + p.Namespace(), "ip"}, line...)...)
}

// Command runs a program, and fails the test if it does.
func Command(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %v: %v: %s", name, args, err, out)
	}
}
