//go:build lab

package segment

import (
	"net"
	"net/netip"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/nstest"
)

func TestOnlyTheVMItselfResponds(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root to make network namespaces")
	}
	runtime.LockOSThread() // never unlocked: the thread ends with the test's goroutine
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Skipf("make network namespace: %v", err)
	}
	mac := net.HardwareAddr{2, 0, 0, 0, 0, 7}
	addresses := []netip.Prefix{netip.MustParsePrefix("192.0.2.7/24"), netip.MustParsePrefix("2001:db8::7/64")}
	vm := nstest.Bridge(t)
	for _, address := range addresses {
		vm.Bear(t, mac, address)
	}
	for _, network := range []VMNetwork{
		{Segment: Segment{Bridge: nstest.BridgeName, VLAN: 20}}, // a port of such a bridge adds the tag
		{Segment: Segment{Bridge: "onebr9"}, Device: nstest.PortName},
	} {
		for _, address := range addresses {
			for expected, want := range map[string]bool{mac.String(): true, "02:00:00:00:00:08": false, "ff:ff:ff:ff:ff:ff": false} {
				got, err := network.RespondsAs(t.Context(), address.Addr(), expected)
				if got != want || err != nil || !network.IsConnected() {
					t.Errorf("%s at %s in %+v: %t, %v", address, expected, network, got, err)
				}
			}
		}
	}
	if (VMNetwork{Segment: Segment{Bridge: "onebr9"}, Device: "eth9"}).IsConnected() {
		t.Error("a node without the bridge and the device is connected")
	}
}
