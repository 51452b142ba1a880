package guard

import (
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/core"
)

func freePort(t *testing.T) netip.AddrPort {
	t.Helper()
	fd, err := openSocket(netip.MustParseAddrPort("127.0.0.1:0"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Close(fd) }()
	sa, err := unix.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), uint16(sa.(*unix.SockaddrInet4).Port))
}

// TestForgedAck: an acknowledgement counts only with the key of the node that it names.
func TestForgedAck(t *testing.T) {
	l := udpLinks{conf: Conf{Peers: []Peer{{Node: "n2", Key: Key{9}}}}}
	for name, tt := range map[string]struct {
		from core.NodeName
		key  Key
		want bool
	}{"good": {"n2", Key{9}, true}, "wrong key": {"n2", Key{8}, false}, "unknown node": {"n3", Key{9}, false}} {
		datagram, err := AppendAck(nil, Ack{Node: tt.from, BootID: "i"}, &tt.key)
		if err != nil {
			t.Fatal(err)
		}
		if _, ok := l.verify(datagram); ok != tt.want {
			t.Errorf("%s: accepted %t", name, ok)
		}
	}
}

// TestAckFlood: however many datagrams are waiting, the guard reads a limited number before it
// looks at its deadlines again.
func TestAckFlood(t *testing.T) {
	socket, err := openSocket(netip.MustParseAddrPort("127.0.0.1:0"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Close(socket) }()
	sa, err := unix.Getsockname(socket)
	if err != nil {
		t.Fatal(err)
	}
	to := netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), uint16(sa.(*unix.SockaddrInet4).Port))
	key := Key{9}
	datagram, err := AppendAck(nil, Ack{Node: "n2", BootID: "i"}, &key)
	if err != nil {
		t.Fatal(err)
	}
	for range maxReceive + 10 {
		if err := send(socket, datagram, to); err != nil {
			t.Fatal(err)
		}
	}
	l := udpLinks{conf: Conf{Peers: []Peer{{Node: "n2", Key: key}}}, sockets: []int{socket}, buf: make([]byte, MaxDatagram+1)}
	for _, want := range []int{maxReceive, 10, 0} {
		got := 0
		for _, ok := l.ReceiveAck(); ok; _, ok = l.ReceiveAck() {
			got++
		}
		if got != want {
			t.Errorf("read %d acknowledgements in a row, want %d", got, want)
		}
	}
}

func TestReceiverDropsInvalidDatagrams(t *testing.T) {
	h := newHarness(t)
	key := &h.conf.Peers[0].Key
	good, _ := AppendHeartbeat(nil, Heartbeat{Cluster: "c", Node: "n1", BootID: "i", Seq: 5}, key)
	older, _ := AppendHeartbeat(nil, Heartbeat{Cluster: "c", Node: "n1", BootID: "i", Seq: 4}, key)
	forged, _ := AppendHeartbeat(nil, Heartbeat{Cluster: "c", Node: "n1", BootID: "i", Seq: 6}, &Key{})
	unknown, _ := AppendHeartbeat(nil, Heartbeat{Cluster: "c", Node: "n9", BootID: "i", Seq: 6}, key)
	cluster, _ := AppendHeartbeat(nil, Heartbeat{Cluster: "d", Node: "n1", BootID: "i", Seq: 6}, key)
	if _, ok := h.receiver.verify(0, good); !ok {
		t.Fatal("a good heartbeat was dropped")
	}
	for name, datagram := range map[string][]byte{
		"replayed": good, "older": older, "forged": forged, "unknown node": unknown, "other cluster": cluster, "empty": nil,
	} {
		if _, ok := h.receiver.verify(0, datagram); ok {
			t.Errorf("%s: accepted", name)
		}
	}
	if _, ok := h.receiver.verify(1, good); !ok {
		t.Error("the same heartbeat on the other link was dropped")
	}
}

func TestMissingLink(t *testing.T) {
	h := newHarness(t)
	missing := netip.MustParseAddrPort("192.0.2.77:7482") // TEST-NET-1: no machine has it
	h.conf.Links = []netip.AddrPort{missing, h.conf.Links[0]}
	h.conf.Peers[0].Links = []netip.AddrPort{netip.MustParseAddrPort("192.0.2.78:7481"), h.conf.Peers[0].Links[0]}
	h.writeConf()
	h.start()
	h.waitHeartbeat("the other link works", func(Heartbeat) bool { return true })
}
