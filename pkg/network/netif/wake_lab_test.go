//go:build lab

package netif

import (
	"bytes"
	"net"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// cable adds a bridge with an address and one port. It returns a socket at the other end of that port's cable.
func cable(t *testing.T, name, address string) *packet.Conn {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	bridge := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: name}}
	must(netlink.LinkAdd(bridge))
	must(netlink.LinkAdd(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: name + "-port", MasterIndex: bridge.Index}, PeerName: name + "-far"}))
	for _, each := range []string{name + "-far", name + "-port", name} {
		link, err := netlink.LinkByName(each)
		must(err)
		must(netlink.LinkSetUp(link))
	}
	own, err := netlink.ParseAddr(address)
	must(err)
	must(netlink.AddrAdd(bridge, own))
	far, err := net.InterfaceByName(name + "-far")
	must(err)
	conn, err := packet.Listen(far, packet.Raw, etherWakeOnLAN, nil)
	must(err)
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// received returns the payload of the next frame, or nil.
func received(conn *packet.Conn) []byte {
	const header = 14
	frame := make([]byte, 2048)
	_ = conn.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	n, _, err := conn.ReadFrom(frame)
	if err != nil {
		return nil
	}
	return frame[header:n]
}

func TestWakeReachesTheNetworksOfTheLinks(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root to make a network namespace")
	}
	runtime.LockOSThread() // never unlocked: the thread ends with the test's goroutine
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Skipf("make network namespace: %v", err)
	}
	first, second, other := cable(t, "v4", "192.0.2.1/24"), cable(t, "v6", "2001:db8::1/64"), cable(t, "other", "198.51.100.1/24")
	card := net.HardwareAddr{0x3c, 0xec, 0xef, 0, 0, 1}
	want := []byte(strings.Repeat("\xff", 6) + strings.Repeat("\x3c\xec\xef\x00\x00\x01", 16))
	links := []netip.Addr{netip.MustParseAddr("192.0.2.2"), netip.MustParseAddr("2001:db8::2")}
	for _, conn := range []*packet.Conn{first, second} {
		var got []byte
		for attempt := 0; got == nil && attempt < 200; attempt++ { // a new port needs a moment until it forwards
			if err := Wake(card, links); err != nil {
				t.Fatal(err)
			}
			got = received(conn)
		}
		if !bytes.Equal(got, want) {
			t.Errorf("received %x", got)
		}
	}
	if got := received(other); got != nil {
		t.Errorf("another network received %x", got)
	}
	if err := Wake(card, []netip.Addr{netip.MustParseAddr("203.0.113.2")}); err == nil || !strings.Contains(err.Error(), "router") {
		t.Errorf("a node behind a router: %v", err)
	}
}
