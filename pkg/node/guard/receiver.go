package guard

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"sync"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Arrival is a verified heartbeat that has arrived on a link. A heartbeat arrives at most once on
// each link.
type Arrival struct {
	Link      int
	At        boottime.Time // this node's clock, read after the heartbeat was received
	Heartbeat Heartbeat
}

// ReceiverConf is what a Receiver needs.
type ReceiverConf struct {
	Cluster string
	Node    core.NodeName
	Links   []netip.AddrPort // own addresses. One that is missing is used as soon as it exists
	Peers   []Peer           // all nodes, with the addresses of their guards
	Deliver func(Arrival)    // called by several goroutines. It must not block
	Log     *slog.Logger
}

// Receiver receives heartbeats for the daemon, and sends the leader's acknowledgements.
type Receiver struct {
	conf  ReceiverConf
	links []*os.File
	// batches has the second socket of each link, see batch.go. Go's poller must not know them, or it would wake up.
	batches      []int
	hasHosts     chan struct{} // closed when the first standalone host is a peer
	hasHostsOnce sync.Once
	isAwake      chan struct{} // see offerBatch
	mu           sync.Mutex
	peers        map[core.NodeName]Peer
	seen         map[seenKey]uint64                  // highest sequence number
	verified     map[core.NodeName]verifiedHeartbeat // the newest one of each peer
}

type verifiedHeartbeat struct {
	datagram  []byte
	heartbeat Heartbeat
}

type seenKey struct {
	node   core.NodeName
	bootID core.BootID
	link   int
}

// maxSeen bounds the memory for sequence numbers. Only members can fill it, with one entry for each
// boot and link. When it is full, all of it is forgotten. A replayed heartbeat of an earlier boot
// does no harm then: its boot ID is not the committed one.
const maxSeen = 4096

// ErrNoPeer is returned for a node that is unknown or has no address on the link.
var ErrNoPeer = errors.New("no such peer on this link")

// NewReceiver opens the sockets. Run closes them.
func NewReceiver(conf ReceiverConf) (*Receiver, error) {
	r := &Receiver{conf: conf, seen: map[seenKey]uint64{}, hasHosts: make(chan struct{}), isAwake: make(chan struct{})}
	for _, link := range conf.Links {
		fd, batch, err := openPair(link)
		if err != nil {
			r.close()
			r.closeBatches()
			return nil, fmt.Errorf("receive heartbeats: %w", err)
		}
		r.links = append(r.links, os.NewFile(uintptr(fd), "udp "+link.String()))
		r.batches = append(r.batches, batch)
	}
	r.SetPeers(conf.Peers)
	return r, nil
}

// Run delivers heartbeats until ctx is done. It then closes the sockets and returns nil.
func (r *Receiver) Run(ctx context.Context) error {
	stop := context.AfterFunc(ctx, r.close)
	defer stop()
	defer r.close()
	defer r.closeBatches()
	batching, stopBatching := context.WithCancel(ctx)
	var batches sync.WaitGroup
	defer batches.Wait()
	defer stopBatching()
	batches.Go(func() { r.receiveBatches(batching) })
	errs := make([]error, len(r.links))
	var work sync.WaitGroup
	for link, file := range r.links {
		work.Go(func() { errs[link] = r.receive(ctx, link, file) })
	}
	work.Wait()
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("receive heartbeats: %w", err)
	}
	return nil
}

func (r *Receiver) close() {
	for _, file := range r.links {
		_ = file.Close()
	}
}

func (r *Receiver) receive(ctx context.Context, link int, file *os.File) error {
	raw, err := file.SyscallConn()
	if err != nil {
		return err
	}
	buf := make([]byte, MaxDatagram+1)
	for ctx.Err() == nil {
		var n int
		err := raw.Read(func(fd uintptr) (done bool) {
			n, done = receive(int(fd), buf)
			return done
		})
		if errors.Is(err, os.ErrClosed) || ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		if h, ok := r.verify(link, buf[:n]); ok {
			r.conf.Deliver(Arrival{Link: link, At: boottime.Now(), Heartbeat: h})
		}
		r.offerBatch()
	}
	return nil
}

// verify decodes a heartbeat. It returns false for datagrams that are forged, replayed or damaged.
// They are dropped silently, because any host can send them.
func (r *Receiver) verify(link int, datagram []byte) (Heartbeat, bool) {
	sender, err := Sender(datagram)
	if err != nil {
		return Heartbeat{}, false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	peer, known := r.peers[sender]
	if !known {
		return Heartbeat{}, false
	}
	h, err := r.decode(datagram, peer)
	if err != nil || h.Cluster != r.conf.Cluster {
		return Heartbeat{}, false
	}
	key := seenKey{h.Node, h.BootID, link}
	if h.Seq <= r.seen[key] {
		return Heartbeat{}, false
	}
	if len(r.seen) >= maxSeen {
		clear(r.seen)
	}
	r.seen[key] = h.Seq
	return h, true
}

// decode is DecodeHeartbeat. A heartbeat arrives once on each link, and its signature is checked only once. It needs r.mu.
func (r *Receiver) decode(datagram []byte, peer Peer) (Heartbeat, error) {
	last := r.verified[peer.Node]
	if bytes.Equal(datagram, last.datagram) {
		return last.heartbeat, nil
	}
	h, err := DecodeHeartbeat(datagram, &peer.Key)
	if err == nil {
		r.verified[peer.Node] = verifiedHeartbeat{append(last.datagram[:0], datagram...), h}
	}
	return h, err
}

// SetPeers replaces the peers. The daemon calls it when the members of the cluster change.
func (r *Receiver) SetPeers(peers []Peer) {
	m := make(map[core.NodeName]Peer, len(peers))
	for _, p := range peers {
		m[p.Node] = p
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.peers = m
	r.verified = map[core.NodeName]verifiedHeartbeat{} // a key may have been revoked
	r.steerAll()
}

// SendAck sends an acknowledgement to a node's guard on every link, because a link may work in one
// direction only. It sets Cluster and Node. It never blocks. It returns an error if the
// acknowledgement could be sent on no link.
func (r *Receiver) SendAck(node core.NodeName, a Ack) error {
	r.mu.Lock()
	peer, known := r.peers[node]
	r.mu.Unlock()
	if !known {
		return fmt.Errorf("acknowledge heartbeat of %s: %w", node, ErrNoPeer)
	}
	a.Cluster, a.Node = r.conf.Cluster, r.conf.Node
	datagram, err := AppendAck(make([]byte, 0, MaxDatagram), a, &peer.Key)
	if err != nil {
		return fmt.Errorf("acknowledge heartbeat of %s: %w", node, err)
	}
	sent, failed := false, []error{ErrNoPeer}
	for i := range min(len(r.links), len(peer.Links)) {
		err := r.sendOn(i, datagram, peer.Links[i])
		sent, failed = sent || err == nil, append(failed, err)
	}
	if !sent {
		return fmt.Errorf("acknowledge heartbeat of %s: %w", node, errors.Join(failed...))
	}
	return nil
}

func (r *Receiver) sendOn(link int, datagram []byte, to netip.AddrPort) error {
	raw, err := r.links[link].SyscallConn()
	if err != nil {
		return err
	}
	var sent error
	if err := raw.Control(func(fd uintptr) { sent = send(int(fd), datagram, to) }); err != nil {
		return fmt.Errorf("send to %s: %w", to, err)
	}
	return sent
}
