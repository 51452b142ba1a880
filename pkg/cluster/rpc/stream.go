package rpc

import (
	"context"
	"net"
	"sync"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Stream is Raft's part of the port, for replica.Options.
type Stream struct {
	self   core.NodeName
	dialer *Dialer
	in     chan *closeConn
	done   chan struct{}
	once   sync.Once
}

// NewStream accepts Raft's connections from mux and opens them with dialer.
func NewStream(self core.NodeName, mux *Mux, dialer *Dialer) *Stream {
	s := &Stream{self: self, dialer: dialer, in: make(chan *closeConn), done: make(chan struct{})}
	mux.Handle(pki.ProtoRaft, s.serve)
	return s
}

// serve passes a connection to Accept and returns when it is closed. Mux.Close waits for it.
func (s *Stream) serve(_ core.NodeName, conn net.Conn) {
	c := &closeConn{peerConn: conn.(*peerConn), closed: make(chan struct{})}
	select {
	case s.in <- c:
		select {
		case <-c.closed:
		case <-s.done:
		}
	case <-s.done:
	}
}

// Accept waits for a connection from another member's Raft, and returns it with the member's name.
func (s *Stream) Accept() (net.Conn, core.NodeName, error) {
	select {
	case c := <-s.in:
		return c, c.peer.Name, nil
	case <-s.done:
		return nil, "", net.ErrClosed
	}
}

// Close unblocks Accept, and closes every accepted connection.
func (s *Stream) Close() error {
	s.once.Do(func() { close(s.done) })
	return nil
}

// Dial connects to the Raft of the node named.
func (s *Stream) Dial(ctx context.Context, node core.NodeName) (net.Conn, error) {
	return s.dialer.Dial(ctx, node, pki.ProtoRaft)
}

// closeConn reports when it is closed.
type closeConn struct {
	*peerConn
	closed chan struct{}
	once   sync.Once
}

func (c *closeConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}
