package rpc

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Handler serves one method of the node protocol. peer is the name in the connection's certificate,
// never from the message. ctx is done at the caller's deadline, or when the connection or node closes. The
// result is encoded as JSON, and an *Error keeps its code.
type Handler func(ctx context.Context, peer core.NodeName, body json.RawMessage) (any, error)

// Node speaks the node protocol: concurrent requests and responses over one connection per peer and
// direction.
type Node struct {
	self   core.NodeName
	dialer *Dialer
	log    *slog.Logger

	mu       sync.Mutex
	closed   bool
	handlers map[string]Handler
	peers    map[core.NodeName]*peer
	ctx      context.Context // cancelled by Close; the handlers' context
	cancel   context.CancelFunc
	wait     sync.WaitGroup
}

// NewNode returns the node protocol of self, served on mux. Handlers must be registered before mux
// serves.
func NewNode(self core.NodeName, mux *Mux, dialer *Dialer, log *slog.Logger) *Node {
	ctx, cancel := context.WithCancel(context.Background())
	n := &Node{
		self: self, dialer: dialer, log: log, ctx: ctx, cancel: cancel,
		handlers: map[string]Handler{}, peers: map[core.NodeName]*peer{},
	}
	mux.Handle(pki.ProtoNode, n.serve)
	return n
}

// Handle serves a method.
func (n *Node) Handle(method string, h Handler) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.handlers[method] = h
}

// Call sends a request to node and decodes its response into resp, which may be nil. Only ctx limits
// it, so ctx should have a deadline, which the handler gets too. Errors are an *UnreachableError if
// the request was certainly not sent, an *Error with the handler's code, or an *Error with
// CodeUnknown if no response came. A call to self does not use the network.
func (n *Node) Call(ctx context.Context, node core.NodeName, method string, req, resp any) error {
	body, err := format1.Marshal(req)
	if err != nil {
		return fmt.Errorf("call %s on %s: encode: %w", method, node, err)
	}
	var answer frame
	if node == n.self {
		answer = n.answer(ctx, n.self, frame{Method: method, Body: body})
	} else if answer, err = n.remote(ctx, node, method, body); err != nil {
		return fmt.Errorf("call %s: %w", method, err)
	}
	if answer.Error != nil {
		return fmt.Errorf("call %s on %s: %w", method, node, answer.Error)
	}
	if resp == nil {
		return nil
	}
	if err := format1.Unmarshal(answer.Body, resp); err != nil {
		return fmt.Errorf("call %s on %s: decode response: %w", method, node, err)
	}
	return nil
}

func (n *Node) remote(ctx context.Context, node core.NodeName, method string, body json.RawMessage) (frame, error) {
	c, err := n.peer(node).connect(ctx)
	if err != nil {
		return frame{}, err
	}
	return c.roundtrip(ctx, method, body)
}

func (n *Node) peer(node core.NodeName) *peer {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := n.peers[node]
	if p == nil {
		p = &peer{owner: n, node: node, turn: make(chan struct{}, 1)}
		n.peers[node] = p
	}
	return p
}

// serve handles a peer's requests until the connection is closed.
func (n *Node) serve(from core.NodeName, conn net.Conn) {
	ctx, cancel := context.WithCancel(n.ctx)
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	var wait sync.WaitGroup
	defer wait.Wait()
	defer cancel()
	var writing sync.Mutex
	slots := make(chan struct{}, maxInFlight)
	r := bufio.NewReader(conn)
	for {
		var req frame
		if err := readFrame(r, &req); err != nil {
			return // the peer left, or this node closes
		}
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		wait.Add(1)
		go func() {
			defer wait.Done()
			defer func() { <-slots }()
			out := n.answer(ctx, from, req)
			if out.Error != nil && ctx.Err() != nil {
				return // it was interrupted: the peer must see the call as Unknown, not as failed
			}
			writing.Lock()
			defer writing.Unlock()
			conn.SetWriteDeadline(time.Now().Add(writeTimeout))
			if err := writeFrame(conn, out); err != nil {
				conn.Close() // the peer sees its calls as Unknown
			}
		}()
	}
}

// answer runs the handler and returns the frame with the response.
func (n *Node) answer(ctx context.Context, from core.NodeName, req frame) frame {
	n.mu.Lock()
	h := n.handlers[req.Method]
	n.mu.Unlock()
	out := frame{ID: req.ID}
	if h == nil {
		out.Error = Refuse("node %s does not know the method %q: it runs another version", n.self, req.Method)
		return out
	}
	if req.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, req.Timeout)
		defer cancel()
	}
	result, err := h(ctx, from, req.Body)
	if err == nil {
		out.Body, err = format1.Marshal(result)
	}
	if err != nil {
		out.Body, out.Error = nil, asError(err)
	}
	return out
}

// CloseRemoved closes this node's connections to nodes that were removed from the cluster,
// including Raft's.
func (n *Node) CloseRemoved() { n.dialer.CloseRemoved() }

// Close closes every connection and waits for the handlers. Waiting calls return CodeUnknown.
func (n *Node) Close() error {
	n.mu.Lock()
	n.closed = true
	peers := n.peers
	n.peers = map[core.NodeName]*peer{}
	n.mu.Unlock()
	n.cancel()
	for _, p := range peers {
		p.close()
	}
	n.wait.Wait()
	return nil
}
