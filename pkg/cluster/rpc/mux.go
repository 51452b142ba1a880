package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/core"
)

// maxConns limits open connections over all links. 15 members need about ten each.
const maxConns = 512

// maxAnonymous limits connections from one address without a member's certificate, so that one host
// can't use them all.
const maxAnonymous = 32

// Limits for refusals in the log, which any host that reaches the port can cause.
const (
	refusedEvery = 10 * time.Second // between lines of the same kind
	maxRefusal   = 500              // bytes of the reason, which may quote the request
)

// Admit returns an error if a peer with a certificate of the cluster's CA is not a member. See
// pki.Roster. It must be fast.
type Admit func(pki.Peer) error

// Mux serves Raft, the node protocol and join on the same port. ALPN selects the protocol.
type Mux struct {
	id    *pki.Identity
	admit Admit
	log   *slog.Logger
	conf  *tls.Config
	slots chan struct{}

	mu        sync.Mutex
	closed    bool
	handlers  map[string]func(core.NodeName, net.Conn)
	conns     map[net.Conn]pki.Peer // its peer; without a name until it has shown a member's certificate
	anonymous map[string]int        // by address
	refusals  map[string]refusals
	listeners []net.Listener
	wait      sync.WaitGroup
}

// NewMux returns a mux without protocols. It calls admit for each connection, and again for all
// that arrives on it, so that a removed node is not served any longer. nil admits all.
func NewMux(id *pki.Identity, admit Admit, log *slog.Logger) *Mux {
	return &Mux{
		id:        id,
		admit:     admit,
		log:       log,
		conf:      id.ServerConfig(),
		slots:     make(chan struct{}, maxConns),
		handlers:  map[string]func(core.NodeName, net.Conn){},
		conns:     map[net.Conn]pki.Peer{},
		anonymous: map[string]int{},
		refusals:  map[string]refusals{},
	}
}

// Handle serves connections of one protocol. h gets the name in the peer's certificate, empty for
// join, and owns the connection. It runs in its own goroutine, and Close waits for it.
func (m *Mux) Handle(proto string, h func(peer core.NodeName, conn net.Conn)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.handlers[proto] = h
}

// Serve accepts connections on l until Close, and then returns nil. It is called once for each
// link, in its own goroutine.
func (m *Mux) Serve(l net.Listener) error {
	if !m.own(l) {
		l.Close()
		return nil
	}
	defer m.wait.Done()
	pause := time.Millisecond
	for {
		raw, err := l.Accept()
		switch {
		case m.isClosed():
			if err == nil {
				raw.Close()
			}
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("accept on %s: %w", l.Addr(), err)
		case err != nil: // out of file descriptors, or the peer has left
			m.log.Warn("accept connection", "link", l.Addr().String(), "err", err)
			pause = min(2*pause, time.Second)
			time.Sleep(pause)
			continue
		}
		pause = time.Millisecond
		m.start(withRawSyscalls(raw))
	}
}

// own registers a listener, unless the mux is closed.
func (m *Mux) own(l net.Listener) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return false
	}
	m.listeners = append(m.listeners, l)
	m.wait.Add(1)
	return true
}

func (m *Mux) isClosed() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.closed
}

func (m *Mux) start(raw net.Conn) {
	select {
	case m.slots <- struct{}{}:
	default:
		m.refused("too many connections, one refused", raw, fmt.Errorf("%d are open", maxConns))
		raw.Close()
		return
	}
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		raw.Close()
		<-m.slots
		return
	}
	from, _, _ := net.SplitHostPort(raw.RemoteAddr().String())
	if m.anonymous[from] >= maxAnonymous {
		m.mu.Unlock()
		m.refused(connectionRefused, raw, errors.New("too many from one address"))
		raw.Close()
		<-m.slots
		return
	}
	m.anonymous[from]++
	m.conns[raw] = pki.Peer{}
	m.wait.Add(1)
	m.mu.Unlock()
	known := sync.OnceFunc(func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.anonymous[from]--
		if m.anonymous[from] == 0 {
			delete(m.anonymous, from)
		}
	})
	go func() {
		defer m.wait.Done()
		defer known()
		defer func() {
			raw.Close()
			m.mu.Lock()
			delete(m.conns, raw)
			m.mu.Unlock()
			<-m.slots
		}()
		if err := m.serve(raw, known); err != nil && !m.isClosed() {
			m.refused(connectionRefused, raw, err)
		}
	}()
}

const connectionRefused = "connection refused"

// refusals counts refusals of one kind.
type refusals struct {
	logged time.Time // time of the last line in the log
	more   int       // refusals since then
}

// refused logs a refusal, one line per kind in refusedEvery: a node with a wrong identity connects
// ten times a second. about has more fields for the line.
func (m *Mux) refused(what string, conn net.Conn, err error, about ...any) {
	m.mu.Lock()
	kind := m.refusals[what]
	if time.Since(kind.logged) < refusedEvery {
		kind.more++
		m.refusals[what] = kind
		m.mu.Unlock()
		return
	}
	m.refusals[what] = refusals{logged: time.Now()}
	m.mu.Unlock()
	m.log.With(about...).Warn(what, "from", conn.RemoteAddr().String(), "err", core.Truncate(err.Error(), maxRefusal), "more", kind.more)
}

// serve completes the TLS handshake and passes the connection to its protocol. It calls known for a
// member.
func (m *Mux) serve(raw net.Conn, known func()) error {
	ctx, cancel := context.WithTimeout(context.Background(), handshakeTimeout)
	defer cancel()
	conn := tls.Server(raw, m.conf)
	if err := conn.HandshakeContext(ctx); err != nil {
		return fmt.Errorf("handshake: %w", err)
	}
	cs := conn.ConnectionState()
	m.mu.Lock()
	h := m.handlers[cs.NegotiatedProtocol]
	m.mu.Unlock()
	if h == nil {
		return fmt.Errorf("protocol %q is not served here", cs.NegotiatedProtocol)
	}
	if cs.NegotiatedProtocol == pki.ProtoJoin {
		h("", conn)
		return nil
	}
	peer, err := m.id.Peer(cs)
	if err != nil {
		return err
	}
	if m.admit != nil {
		if err := m.admit(peer); err != nil {
			return fmt.Errorf("node %s: %w", peer.Name, err)
		}
	}
	m.mu.Lock()
	m.conns[raw] = peer
	m.mu.Unlock()
	known()
	h(peer.Name, &peerConn{Conn: conn, peer: peer, admit: m.admit})
	return nil
}

// CloseRemoved closes the connections of nodes that were removed from the cluster. Otherwise a
// removed node that sends nothing could keep all connections that this node accepts.
func (m *Mux) CloseRemoved() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for conn, peer := range m.conns {
		if peer.Name != "" && m.admit != nil && m.admit(peer) != nil {
			conn.Close()
		}
	}
}

// Close stops listening, closes every connection and waits for their handlers.
func (m *Mux) Close() error {
	m.mu.Lock()
	m.closed = true
	var errs []error
	for _, l := range m.listeners {
		if err := l.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	for c := range m.conns {
		c.Close()
	}
	m.mu.Unlock()
	m.wait.Wait()
	return errors.Join(errs...)
}
