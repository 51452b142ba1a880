package guard

import (
	"log/slog"
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/core"
)

var (
	nodePeer = Peer{Node: "n1", Links: []netip.AddrPort{netip.MustParseAddrPort("127.0.0.2:1")}}
	hostPeer = Peer{Node: "kvm1"}
)

func receiverAt(t *testing.T, address netip.AddrPort, deliver func(Arrival), peers ...Peer) *Receiver {
	t.Helper()
	r, err := NewReceiver(ReceiverConf{Cluster: "c", Links: []netip.AddrPort{address}, Peers: peers, Deliver: deliver, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func sendHeartbeatFrom(t *testing.T, from string, to netip.AddrPort, name core.NodeName) {
	t.Helper()
	conn, err := net.DialUDP("udp", &net.UDPAddr{IP: net.ParseIP(from)}, net.UDPAddrFromAddrPort(to))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	datagram, err := AppendHeartbeat(nil, Heartbeat{Cluster: "c", Node: name, BootID: "b", Seq: 1}, &Key{})
	if err == nil {
		_, err = conn.Write(datagram)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// arrivesInBatch waits for a datagram, and reports whether the kernel has put it into the batch socket.
func arrivesInBatch(t *testing.T, r *Receiver) bool {
	t.Helper()
	sockets := []unix.PollFd{{Fd: int32(r.links[0].Fd()), Events: unix.POLLIN}, {Fd: int32(r.batches[0]), Events: unix.POLLIN}}
	n, err := unix.Poll(sockets, int(time.Minute.Milliseconds()))
	for err == unix.EINTR {
		n, err = unix.Poll(sockets, int(time.Minute.Milliseconds()))
	}
	if n != 1 {
		t.Fatalf("%d sockets have a datagram: %v", n, err)
	}
	return sockets[1].Revents != 0
}

// The heartbeats of nodes decide about leases and failovers, so they must not wait for a batch.
func TestOnlyOtherSendersThanNodesAreBatched(t *testing.T) {
	for name, c := range map[string]struct {
		from    string
		peers   []Peer
		batched bool
	}{
		"a node":                      {"127.0.0.2", []Peer{nodePeer, hostPeer}, false},
		"a standalone host":           {"127.0.0.3", []Peer{nodePeer, hostPeer}, true},
		"any sender without any host": {"127.0.0.3", []Peer{nodePeer}, false},
	} {
		for range 8 { // without the filter the kernel chooses a socket by the sender's port
			address := freePort(t)
			r := receiverAt(t, address, nil)
			r.SetPeers(c.peers)
			sendHeartbeatFrom(t, c.from, address, "n1")
			if got := arrivesInBatch(t, r); got != c.batched {
				t.Errorf("%s: batched is %t", name, got)
			}
			r.close()
			r.closeBatches()
		}
	}
}

func TestHeartbeatOfANewHostIsDelivered(t *testing.T) {
	address, arrivals := freePort(t), make(chan Arrival, 1)
	r := receiverAt(t, address, func(a Arrival) { arrivals <- a }, nodePeer)
	done := make(chan error, 1)
	go func() { done <- r.Run(t.Context()) }()
	t.Cleanup(func() { <-done })
	r.SetPeers([]Peer{nodePeer, hostPeer})
	sendHeartbeatFrom(t, "127.0.0.3", address, hostPeer.Node)
	select {
	case a := <-arrivals:
		if a.Heartbeat.Node != hostPeer.Node {
			t.Errorf("delivered %+v", a)
		}
	case <-time.After(time.Minute):
		t.Error("nothing was delivered")
	}
}

func TestSecondDaemonDoesNotShareTheAddress(t *testing.T) {
	address := freePort(t)
	first := receiverAt(t, address, nil)
	defer first.closeBatches()
	defer first.close()
	if _, err := NewReceiver(ReceiverConf{Links: []netip.AddrPort{address}}); err == nil {
		t.Error("a second receiver has bound the address")
	}
}

func TestHeartbeatWithARevokedKeyIsDroppedOnTheSecondLink(t *testing.T) {
	r := receiverAt(t, freePort(t), nil, hostPeer)
	defer r.closeBatches()
	defer r.close()
	datagram, err := AppendHeartbeat(nil, Heartbeat{Cluster: "c", Node: hostPeer.Node, BootID: "b", Seq: 1}, &hostPeer.Key)
	if _, ok := r.verify(0, datagram); !ok {
		t.Fatalf("the heartbeat was dropped: %v", err)
	}
	r.SetPeers([]Peer{{Node: hostPeer.Node, Key: Key{1}}})
	if _, ok := r.verify(1, datagram); ok {
		t.Error("the heartbeat was accepted")
	}
}
