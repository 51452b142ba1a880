//go:build lab

package netif

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"testing"
	"time"

	"github.com/mdlayher/packet"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/nstest"
)

// inNamespaces runs the rest of the test in a network namespace of its own. It has a bridge, and
// behind it a host with addr4 and addr6. All of it disappears with the test.
func inNamespaces(t *testing.T) nstest.Peer {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("needs root to make network namespaces")
	}
	runtime.LockOSThread() // never unlocked: the thread ends with the test's goroutine
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Skipf("make network namespace: %v", err)
	}
	peer := nstest.Bridge(t)
	peer.Bear(t, otherMAC, netip.PrefixFrom(addr4, 24))
	peer.Bear(t, otherMAC, netip.PrefixFrom(addr6, 64))
	return peer
}

func TestDuplicateOnABridge(t *testing.T) {
	inNamespaces(t)
	for _, row := range []struct {
		addr string
		want net.HardwareAddr
	}{
		{addr4.String(), otherMAC}, {"192.0.2.200", nil}, {addr6.String(), otherMAC}, {"2001:db8::200", nil},
	} {
		begin := time.Now()
		who, err := FindDuplicate(t.Context(), nstest.BridgeName, netip.MustParseAddr(row.addr))
		if err != nil || who.String() != row.want.String() {
			t.Errorf("Duplicate(%s) = %s, %v; want %s", row.addr, who, err, row.want)
		}
		t.Logf("%s: %s", row.addr, time.Since(begin).Round(100*time.Microsecond))
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := FindDuplicate(ctx, nstest.BridgeName, netip.MustParseAddr("192.0.2.200")); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: %v", err)
	}
}

// TestReachesBootingRouter: a host that checks its new address for duplicates keeps it, although
// nodes ask for it meanwhile.
func TestReachesBootingRouter(t *testing.T) {
	peer := inNamespaces(t)
	router := netip.MustParsePrefix("2001:db8::1/64")
	state := peer.Claim(t, router)
	for limit := time.Now().Add(10 * time.Second); time.Now().Before(limit); {
		reached, err := Reaches(t.Context(), nstest.BridgeName, router.Addr())
		if has, failed := state(); failed || err != nil {
			t.Fatalf("the host gave up its address: %t, %v", failed, err)
		} else if has && reached {
			return
		}
	}
	t.Fatal("the host has no address after 10 s")
}

// TestReaches: it finds a host, with and without an address of the node in the same network.
func TestReaches(t *testing.T) {
	inNamespaces(t)
	check := func() {
		t.Helper()
		for addr, want := range map[string]bool{addr4.String(): true, "192.0.2.200": false, addr6.String(): true, "2001:db8::200": false} {
			if got, err := Reaches(t.Context(), nstest.BridgeName, netip.MustParseAddr(addr)); got != want || err != nil {
				t.Errorf("%s: %t, %v", addr, got, err)
			}
		}
	}
	check()
	nstest.Command(t, "ip", "addr", "add", "192.0.2.1/24", "dev", nstest.BridgeName)
	check()
}

// TestCarriers: a lost carrier is noticed at once, also after the bridge was connected.
func TestCarriers(t *testing.T) {
	inNamespaces(t)
	var c Carriers
	for _, step := range []struct{ link, state, want string }{
		{nstest.PortName, "up", ""},
		{nstest.PortName, "up", ""},
		{nstest.PortName, "down", nstest.PortName + " is set down"},
		{nstest.PortName, "up", ""},
		{nstest.BridgeName, "down", nstest.BridgeName + " is set down"},
		{nstest.BridgeName, "up", ""},
	} {
		nstest.Command(t, "ip", "link", "set", step.link, step.state)
		if problem, err := c.Problem(nstest.BridgeName); problem != step.want || err != nil {
			t.Errorf("%s %s: %q, %v", step.link, step.state, problem, err)
		}
	}
}

// Announcements leave the bridge through its ports, with the container's hardware address as their
// source.
func TestAnnounceLeavesTheBridge(t *testing.T) {
	inNamespaces(t)
	link, err := net.InterfaceByName(nstest.PortName)
	if err != nil {
		t.Fatal(err)
	}
	heard, err := packet.Listen(link, packet.Raw, unix.ETH_P_ALL, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer heard.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	a := Announcement{Bridge: nstest.BridgeName, MAC: testMAC, Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.9"), netip.MustParseAddr("2001:db8::9")}}
	Announce(ctx, a, always, func(err error) { t.Error(err) })
	want := [][]byte{garp(testMAC, a.Addresses[0]), unsolicited(testMAC, a.Addresses[1])}
	_ = heard.SetReadDeadline(time.Now().Add(2 * time.Second))
	for buffer := make([]byte, 2048); len(want) > 0; {
		n, _, err := heard.ReadFrom(buffer)
		if err != nil {
			t.Fatalf("%d frames not heard: %v", len(want), err)
		}
		if bytes.Equal(buffer[:n], want[0]) {
			want = want[1:]
		}
	}
}

// A frame of an old holder arrives through the uplink with the container's hardware address. The
// bridge must still send frames for this address to the container.
func TestPinnedAgainstTheUplink(t *testing.T) {
	inNamespaces(t)
	for _, port := range []string{"container", "uplink"} {
		nstest.Command(t, "ip", "link", "add", port, "type", "veth", "peer", "name", port+"-far")
		nstest.Command(t, "ip", "link", "set", port, "master", nstest.BridgeName)
		nstest.Command(t, "ip", "link", "set", port, "up")
		nstest.Command(t, "ip", "link", "set", port+"-far", "up")
	}
	knows := func(port string) bool {
		out, err := exec.Command("bridge", "fdb", "show", "br", nstest.BridgeName).Output()
		if err != nil {
			t.Fatal(err)
		}
		return bytes.Contains(out, []byte(testMAC.String()+" dev "+port+" "))
	}
	old, err := net.InterfaceByName("uplink-far")
	if err != nil {
		t.Fatal(err)
	}
	holder, err := packet.Listen(old, packet.Raw, etherARP, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer holder.Close()
	speak := func() {
		frame := garp(testMAC, netip.MustParseAddr("192.0.2.9"))
		if _, err := holder.WriteTo(frame, &packet.Addr{HardwareAddr: net.HardwareAddr(frame[:6])}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(50 * time.Millisecond)
	}
	for limit := time.Now().Add(5 * time.Second); !knows("uplink"); speak() { // a port needs a moment before it forwards
		if time.Now().After(limit) {
			t.Fatal("the bridge does not learn")
		}
	}
	for range 2 {
		if err := PinAddress("container", testMAC); err != nil {
			t.Fatal(err)
		}
		if speak(); !knows("container") || knows("uplink") {
			t.Error("the old holder's frame changed the port of the address")
		}
	}
	if err := PinAddress("gone", testMAC); !errors.Is(err, ErrNoLink) {
		t.Errorf("a port that is gone: %v", err)
	}
}

func TestReachesAtQueriesAllHostsOnlyAsALastResort(t *testing.T) {
	inNamespaces(t)
	link, err := net.InterfaceByName(nstest.PortName)
	if err != nil {
		t.Fatal(err)
	}
	port, err := packet.Listen(link, packet.Raw, unix.ETH_P_ALL, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	wereAllQueried := func(addr netip.Addr) (found bool) {
		_ = port.SetReadDeadline(time.Now().Add(200 * time.Millisecond))
		for frame := make([]byte, maxFrame); ; {
			size, _, err := port.ReadFrom(frame)
			if err != nil {
				return found
			}
			isToGroup := frame[0]&1 != 0
			found = found || (isToGroup && bytes.Contains(frame[:size], addr.AsSlice()))
		}
	}
	for _, addr := range []netip.Addr{addr4, addr6} {
		for _, expected := range []net.HardwareAddr{otherMAC, testMAC} {
			reached, err := OnBridge(nstest.BridgeName).ReachesAt(t.Context(), addr, expected)
			if all := wereAllQueried(addr); !reached || err != nil || all == bytes.Equal(expected, otherMAC) {
				t.Errorf("%s at %s: reached %t, all hosts queried %t, %v", addr, expected, reached, all, err)
			}
		}
	}
}
