//go:build lab

package netif

import (
	"errors"
	"net/netip"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/nstest"
)

func TestHeldPortPassesNothingUntilItsRelease(t *testing.T) {
	inNamespaces(t)
	nstest.Command(t, "ip", "address", "add", "192.0.2.1/24", "dev", nstest.BridgeName)
	nstest.Command(t, "ip", "address", "add", "2001:db8::1/64", "dev", nstest.BridgeName, "nodad")
	nstest.Command(t, "ip", "link", "set", nstest.PortName, "alias", "of the operator")
	nstest.Command(t, "ip", "tuntap", "add", "one-2-0", "mode", "tap") // it is down
	awaitReplies := func() {
		t.Helper()
		for _, addr := range []netip.Addr{addr4, addr6} {
			for began := time.Now(); Ping(t.Context(), addr) != nil; time.Sleep(100 * time.Millisecond) {
				if time.Since(began) > 20*time.Second {
					t.Fatal(Ping(t.Context(), addr))
				}
			}
		}
	}
	expectHeld := func(change error, want ...string) {
		t.Helper()
		if held, err := (HeldPorts{}).Held(); errors.Join(change, err) != nil || !slices.Equal(held, want) {
			t.Fatalf("held are %v: %v", held, errors.Join(change, err))
		}
	}
	var ports HeldPorts
	awaitReplies()
	expectHeld(errors.Join(ports.Hold(nstest.PortName), ports.Hold(nstest.PortName), ports.Hold("one-2-0"), ports.Hold("gone")), nstest.PortName)
	if Ping(t.Context(), addr4) == nil || Ping(t.Context(), addr6) == nil {
		t.Error("the machine behind the port replies")
	}
	expectHeld(errors.Join(ports.Release(nstest.PortName), ports.Release("one-2-0"), ports.Release("gone")))
	awaitReplies()
	if port, err := find(nstest.PortName); err != nil || port.Attrs().Alias != "of the operator" {
		t.Errorf("the alias is lost: %v", err)
	}
	if other, err := find("one-2-0"); err != nil || other.Attrs().RawFlags&unix.IFF_UP != 0 {
		t.Errorf("a port that somebody else has taken down is up: %v", err)
	}
}
