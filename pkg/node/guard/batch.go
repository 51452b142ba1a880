package guard

import (
	"context"
	"encoding/binary"
	"fmt"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
)

// A hundred standalone hosts send 400 datagrams a second. Waking up for each would cost more than everything else that the
// daemon does at rest. So each link has a second socket with the same address. The kernel delivers there what does not come
// from a node, and the daemon reads that socket in batches. The heartbeats of nodes are still read at once.

const (
	// batchEvery is the longest time between two batches. It is well below the 500 ms by which a heartbeat may follow a proof
	// without refuting it.
	batchEvery = 250 * time.Millisecond
	// From batchAfter on, a batch is read when a node's heartbeat has woken the daemon anyway.
	batchAfter = 180 * time.Millisecond
	// maxBatch keeps a flood of datagrams from occupying the daemon. It is more than a socket's buffer holds by default.
	maxBatch = 1024
)

// The sockets of one address are numbered in the order in which they were bound.
const (
	promptSocket = 0
	batchSocket  = 1
)

// openPair returns both sockets of a link.
func openPair(addr netip.AddrPort) (prompt, batch int, err error) {
	// The sockets share their address with any process of the same user. This fails if another daemon has it.
	alone, err := openSocket(addr)
	if err != nil {
		return -1, -1, err
	}
	_ = unix.Close(alone)
	prompt, err = openSharedSocket(addr)
	if err != nil {
		return -1, -1, err
	}
	err = steer(prompt, addr.Addr().Is6(), nil, promptSocket)
	if err == nil {
		batch, err = openSharedSocket(addr)
	}
	if err != nil {
		_ = unix.Close(prompt)
		return -1, -1, err
	}
	return prompt, batch, nil
}

// steer makes the kernel deliver the datagrams of nodes to the prompt socket, and the others to the given one. fd is either socket.
func steer(fd int, is6 bool, nodes []netip.Addr, others uint32) error {
	// The offsets of the last four bytes of the sender's address. A host whose address ends like a node's is only read sooner.
	const networkHeader, lastWord4, lastWord6 = 0xfff00000, 12, 20 // the first is SKF_NET_OFF
	offset := uint32(networkHeader + lastWord4)
	if is6 {
		offset = networkHeader + lastWord6
	}
	program := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: offset}}
	for _, node := range nodes {
		bytes := node.As16()
		program = append(program,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: binary.BigEndian.Uint32(bytes[12:]), Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: promptSocket},
		)
	}
	program = append(program, unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: others})
	filter := unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]} //nolint:gosec // a cluster has few nodes
	if err := unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_REUSEPORT_CBPF, &filter); err != nil {
		return fmt.Errorf("attach a filter to the socket: %w", err)
	}
	return nil
}

// steerAll tells the kernel the nodes' addresses. A peer without addresses is a standalone host. It needs r.mu.
func (r *Receiver) steerAll() {
	var nodes []netip.Addr
	others := uint32(promptSocket)
	for _, peer := range r.peers {
		if len(peer.Links) == 0 {
			others = batchSocket
		}
		for _, link := range peer.Links {
			nodes = append(nodes, link.Addr())
		}
	}
	for link, fd := range r.batches {
		// With the earlier filter some heartbeats are read later than they could be, but none is lost.
		if err := steer(fd, r.conf.Links[link].Addr().Is6(), nodes, others); err != nil && r.conf.Log != nil {
			r.conf.Log.Warn("heartbeats of new nodes may be read late", "err", err)
		}
	}
	if others == batchSocket {
		r.hasHostsOnce.Do(func() { close(r.hasHosts) })
	}
}

// receiveBatches reads the batch sockets from the first standalone host on, until ctx is done.
func (r *Receiver) receiveBatches(ctx context.Context) {
	select {
	case <-r.hasHosts:
	case <-ctx.Done():
		return
	}
	buf := make([]byte, MaxDatagram+1)
	timer := time.NewTimer(0)
	defer timer.Stop()
	var arrivals []Arrival
	var last time.Time
	for {
		select {
		case <-timer.C:
		case <-r.isAwake:
			if time.Since(last) < batchAfter {
				continue
			}
		case <-ctx.Done():
			return
		}
		arrivals = arrivals[:0]
		for link, fd := range r.batches {
			arrivals = r.appendBatch(arrivals, link, fd, buf)
		}
		now := boottime.Now() // I3: no heartbeat counts as older than it is
		for _, arrival := range arrivals {
			arrival.At = now
			r.conf.Deliver(arrival)
		}
		last = time.Now()
		timer.Reset(batchEvery)
	}
}

// offerBatch tells receiveBatches that the daemon is awake, if it is waiting.
func (r *Receiver) offerBatch() {
	select {
	case r.isAwake <- struct{}{}:
	default:
	}
}

// appendBatch appends the heartbeats that are waiting in a socket, without their time.
func (r *Receiver) appendBatch(arrivals []Arrival, link, fd int, buf []byte) []Arrival {
	for range maxBatch {
		n, received := receive(fd, buf)
		if !received {
			break
		}
		if h, ok := r.verify(link, buf[:n]); ok {
			arrivals = append(arrivals, Arrival{Link: link, Heartbeat: h})
		}
	}
	return arrivals
}

func (r *Receiver) closeBatches() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, fd := range r.batches {
		_ = unix.Close(fd)
	}
	r.batches = nil
}
