//go:build lab

package netif

import (
	"encoding/binary"
	"net"
	"os"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/mdlayher/ethernet"
	"github.com/mdlayher/packet"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/nstest"
)

// TestTaggedEndpoint: a request has its tag, and only a response in the same VLAN counts. The test plays the hosts, because
// it must also run on a kernel without VLAN devices.
func TestTaggedEndpoint(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root to make network namespaces")
	}
	runtime.LockOSThread() // never unlocked: the thread ends with the test's goroutine
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Skipf("make network namespace: %v", err)
	}
	peer := nstest.Bridge(t)
	namespace, err := os.Open(peer.Namespace())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = namespace.Close() }()
	var requests *packet.Conn
	err = inside(namespace, func() error {
		link, err := net.InterfaceByName("eth0")
		if err == nil {
			requests, err = Endpoint{receives: 20}.listen(link, addr4)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() { // responds to each request in VLAN 20, first for the hosts of other VLANs
		defer close(ended)
		for {
			if _, _, err := requests.ReadFrom(make([]byte, maxFrame)); err != nil {
				return
			}
			for _, vlan := range []uint16{0, 21, 20} {
				frame := garp(net.HardwareAddr{2, 0, 0, 0, 1, byte(vlan)}, addr4)
				if vlan != 0 {
					const priority = 5 << 13
					frame = slices.Insert(frame, 12, binary.BigEndian.AppendUint16([]byte{0x81, 0}, priority|vlan)...)
				}
				_, _ = requests.WriteTo(frame, &packet.Addr{HardwareAddr: ethernet.Broadcast})
			}
		}
	}()
	defer func() { _ = requests.SetReadDeadline(time.Now()); <-ended; _ = requests.Close() }()
	bridge, err := net.InterfaceByName(nstest.BridgeName)
	if err != nil {
		t.Fatal(err)
	}
	// A VLAN-aware bridge ignores the tag in a frame of its own unless the kernel's metadata has the tag's type too.
	filter, err := bpf.Assemble([]bpf.Instruction{
		bpf.LoadExtension{Num: bpf.ExtProto},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.ETH_P_8021Q, SkipFalse: 1},
		bpf.RetConstant{Val: maxFrame},
		bpf.RetConstant{Val: 0},
	})
	if err != nil {
		t.Fatal(err)
	}
	sent, err := packet.Listen(bridge, packet.Raw, unix.ETH_P_ALL, &packet.Config{Filter: filter})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = sent.Close() }()
	for _, c := range []struct {
		sends, receives uint16
		want            string
	}{{20, 20, "02:00:00:00:01:14"}, {20, 0, "02:00:00:00:01:00"}, {21, 21, ""}} {
		e := Endpoint{link: nstest.BridgeName, tag: tag{unix.ETH_P_8021Q, c.sends}, receives: c.receives}
		if owner, err := e.FindDuplicate(t.Context(), addr4); err != nil || owner.String() != c.want {
			t.Errorf("%+v: %s, %v", c, owner, err)
		}
	}
	_ = sent.SetReadDeadline(time.Now().Add(time.Second))
	if _, _, err := sent.ReadFrom(make([]byte, maxFrame)); err != nil {
		t.Errorf("the kernel saw no request as a tagged frame: %v", err)
	}
}
