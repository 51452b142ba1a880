package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/core"
)

const (
	// stagger is the time before a second link is tried too. A TLS handshake in a LAN takes 1 to 5
	// ms. 150 ms is enough for a slow one, and lets Raft change the link within its election
	// timeout of 400 ms.
	stagger = 150 * time.Millisecond
	// dialTimeout applies to one dial over all links.
	dialTimeout = 3 * time.Second
	// userTimeout is how long sent data may stay unacknowledged before the connection counts as
	// dead. It must be shorter than Raft's leader lease of 400 ms, so that the failure of a link
	// costs a reconnection and not the leadership.
	userTimeout = 200 * time.Millisecond
)

// Addresses returns the link addresses of a node, in order of preference; none for an unknown node.
type Addresses func(core.NodeName) []netip.AddrPort

// DialFunc opens the plain connection; nil means TCP. Tests use net.Pipe.
type DialFunc func(ctx context.Context, addr netip.AddrPort) (net.Conn, error)

// Dialer connects to nodes by name, over any link that works.
type Dialer struct {
	id    *pki.Identity
	addrs Addresses
	admit Admit
	dial  DialFunc

	mu     sync.Mutex
	good   map[core.NodeName]netip.AddrPort // the link that worked last
	dialed map[*dialedConn]pki.Peer         // open connections
}

// NewDialer returns a dialer for the identity id. It connects only to nodes that admit accepts; nil
// accepts all.
func NewDialer(id *pki.Identity, addrs Addresses, admit Admit, dial DialFunc) *Dialer {
	if dial == nil {
		dial = dialTCP
	}
	return &Dialer{
		id: id, addrs: addrs, admit: admit, dial: dial,
		good: map[core.NodeName]netip.AddrPort{}, dialed: map[*dialedConn]pki.Peer{},
	}
}

// CloseRemoved closes the connections to nodes that were removed from the cluster.
func (d *Dialer) CloseRemoved() {
	d.mu.Lock()
	var removed []*dialedConn
	for conn, peer := range d.dialed {
		if d.admit != nil && d.admit(peer) != nil {
			removed = append(removed, conn)
		}
	}
	d.mu.Unlock()
	for _, conn := range removed {
		conn.Close()
	}
}

// dialedConn is a connection that CloseRemoved can close.
type dialedConn struct {
	net.Conn
	dialer *Dialer
}

// Close closes the connection.
func (c *dialedConn) Close() error {
	c.dialer.mu.Lock()
	delete(c.dialer.dialed, c)
	c.dialer.mu.Unlock()
	return c.Conn.Close()
}

// Dial opens a connection to node for one of pki's protocols. It tries the links with a short delay
// between them, the one that worked last first, and uses the first whose TLS handshake completes.
// The certificate must be node's. The error is an UnreachableError.
func (d *Dialer) Dial(ctx context.Context, node core.NodeName, proto string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	addrs := d.order(node)
	if len(addrs) == 0 {
		return nil, &UnreachableError{Node: node, Err: errors.New("its address is unknown")}
	}
	conn, addr, err := race(ctx, addrs, func(ctx context.Context, addr netip.AddrPort) (net.Conn, error) {
		return d.open(ctx, node, addr, proto)
	})
	if err != nil {
		d.forget(node, netip.AddrPort{})
		return nil, &UnreachableError{Node: node, Err: err}
	}
	d.mu.Lock()
	d.good[node] = addr
	d.mu.Unlock()
	return &peerConn{Conn: conn, peer: pki.Peer{Name: node}, failed: func() { d.forget(node, addr) }}, nil
}

// order returns the node's addresses, the one that worked last first.
func (d *Dialer) order(node core.NodeName) []netip.AddrPort {
	d.mu.Lock()
	good, ok := d.good[node]
	d.mu.Unlock()
	all := d.addrs(node)
	ordered := make([]netip.AddrPort, 0, len(all))
	for _, a := range all {
		if ok && a == good {
			ordered = append(ordered, a)
		}
	}
	for _, a := range all {
		if !ok || a != good {
			ordered = append(ordered, a)
		}
	}
	return ordered
}

// forget moves addr to the end of the order.
func (d *Dialer) forget(node core.NodeName, addr netip.AddrPort) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if addr.IsValid() && d.good[node] != addr {
		return
	}
	delete(d.good, node)
	for _, other := range d.addrs(node) {
		if addr.IsValid() && other != addr {
			d.good[node] = other
			return
		}
	}
}

func (d *Dialer) open(ctx context.Context, node core.NodeName, addr netip.AddrPort, proto string) (net.Conn, error) {
	raw, err := d.dial(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", addr, err)
	}
	conn := tls.Client(raw, d.id.ClientConfig(node, proto))
	if err := conn.HandshakeContext(ctx); err != nil {
		raw.Close()
		return nil, fmt.Errorf("handshake with %s: %w", addr, err)
	}
	peer, err := d.id.Peer(conn.ConnectionState())
	if err == nil && d.admit != nil {
		err = d.admit(peer)
	}
	if err != nil {
		raw.Close()
		return nil, fmt.Errorf("node %s at %s: %w", node, addr, err)
	}
	dialed := &dialedConn{Conn: conn, dialer: d}
	d.mu.Lock()
	d.dialed[dialed] = peer
	d.mu.Unlock()
	return dialed, nil
}

// race dials addrs with a delay between them. It returns the first connection that succeeds and
// closes the others. After a failure it tries the next address at once.
func race(ctx context.Context, addrs []netip.AddrPort, open DialFunc) (net.Conn, netip.AddrPort, error) {
	ctx, cancel := context.WithCancel(ctx)
	type result struct {
		conn net.Conn
		addr netip.AddrPort
		err  error
	}
	results := make(chan result, len(addrs))
	started, ended := 0, 0
	start := func() {
		addr := addrs[started]
		started++
		go func() {
			conn, err := open(ctx, addr)
			results <- result{conn, addr, err}
		}()
	}
	defer func() {
		cancel()
		for ; ended < started; ended++ {
			if r := <-results; r.conn != nil {
				r.conn.Close()
			}
		}
	}()
	start()
	timer := time.NewTimer(stagger)
	defer timer.Stop()
	var errs []error
	for {
		select {
		case r := <-results:
			ended++
			if r.err == nil {
				return r.conn, r.addr, nil
			}
			errs = append(errs, r.err)
			switch {
			case started < len(addrs):
				start()
				timer.Reset(stagger)
			case ended == started:
				return nil, netip.AddrPort{}, errors.Join(errs...)
			}
		case <-timer.C:
			if started < len(addrs) {
				start()
				timer.Reset(stagger)
			}
		}
	}
}

func dialTCP(ctx context.Context, addr netip.AddrPort) (net.Conn, error) {
	d := net.Dialer{Control: control, KeepAliveConfig: keepAlive}
	conn, err := d.DialContext(ctx, "tcp", addr.String())
	if err != nil {
		return nil, err
	}
	return withRawSyscalls(conn), nil
}

// keepAlive detects a peer that disappeared while nothing was being sent.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 3}

// peerConn is a connection whose peer is known from its certificate.
type peerConn struct {
	net.Conn
	peer   pki.Peer
	admit  Admit  // called after each read; may be nil
	failed func() // called once after an error of the network; may be nil
	once   sync.Once
}

func (c *peerConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.noteError(err)
	if n > 0 && c.admit != nil {
		if err := c.admit(c.peer); err != nil { // it was removed after it connected
			c.Conn.Close()
			return 0, fmt.Errorf("node %s: %w", c.peer.Name, err)
		}
	}
	return n, err
}

func (c *peerConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.noteError(err)
	return n, err
}

// noteError makes the dialer try another link first if err shows that the link has failed.
func (c *peerConn) noteError(err error) {
	if c.failed != nil && isLinkFailure(err) {
		c.once.Do(c.failed)
	}
}

// isLinkFailure reports whether the kernel has given up a connection because the peer is unreachable.
func isLinkFailure(err error) bool {
	return errors.Is(err, unix.ETIMEDOUT) || errors.Is(err, unix.EHOSTUNREACH) || errors.Is(err, unix.ENETUNREACH)
}
