package replica

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/keepone-ha/keepone/pkg/core"
)

// serverID returns the ID of a member in Raft. The same node with another disk is another member.
func serverID(name core.NodeName, incarnation string) raft.ServerID {
	return raft.ServerID(string(name) + "/" + incarnation)
}

func nameOf(id raft.ServerID) core.NodeName {
	name, _, _ := strings.Cut(string(id), "/")
	return core.NodeName(name)
}

func incarnationOf(id raft.ServerID) string {
	_, incarnation, _ := strings.Cut(string(id), "/")
	return incarnation
}

// contact records when a peer last accepted this node as leader.
type contact struct {
	term  uint64
	asked uint64 // value of transport.clock when that request was sent
}

// transport is Raft's network transport. It also records which peers accept this node as leader,
// and since when. Raft's VerifyLeader counts responses to heartbeats that were sent before it was
// called.
type transport struct {
	*raft.NetworkTransport
	disk     *guardedDisk
	clock    atomic.Uint64 // orders events in this process
	mu       sync.Mutex
	contacts map[raft.ServerID]contact
	missed   map[raft.ServerID]bool // peers that the last message did not reach
	resumed  func()                 // called when such a peer responds again
	campaign func() time.Duration   // see Replica.campaignTime
}

// rpcTimeout limits one request of Raft. It is long enough for a slow fsync on the peer, and short
// enough to try another link soon.
const rpcTimeout = 2 * time.Second

// poolSize is the number of idle connections that Raft keeps for each peer.
const poolSize = 3

func newTransport(opts Options, id raft.ServerID, disk *guardedDisk, logger hclog.Logger, resumed func()) *transport {
	s := &stream{Stream: opts.Stream, self: id}
	return &transport{
		disk:     disk,
		contacts: map[raft.ServerID]contact{}, missed: map[raft.ServerID]bool{}, resumed: resumed,
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: s, ServerAddressProvider: s, Logger: logger, MaxPool: poolSize, Timeout: rpcTimeout,
			MsgpackUseNewTimeFormat: true,
			// No pipeline: it bypasses AppendEntries. After a negative response of a follower, a
			// pipeline of hashicorp/raft may also wait for itself without end. The follower then
			// gets heartbeats and no entries.
			MaxRPCsInFlight: 1,
		}),
	}
}

var errDiskHangs = errors.New("a write to this node's disk hangs, so another node may become the leader")

// AppendEntries also sends heartbeats. It sends nothing while the disk hangs, so that the followers
// elect another leader.
func (t *transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse,
) error {
	if t.disk.mustStaySilent() {
		return errDiskHangs
	}
	asked := t.clock.Add(1)
	err := t.appendPatiently(id, target, args, resp)
	accepted := err == nil && resp.Success && resp.Term == args.Term
	t.mu.Lock()
	if accepted {
		t.contacts[id] = contact{args.Term, asked}
	}
	behind := accepted && t.missed[id]
	if accepted || err != nil {
		t.missed[id] = err != nil
	}
	t.mu.Unlock()
	if behind {
		t.resumed()
	}
	return err
}

// appendPatiently repeats a request that has timed out while the peer was responding to heartbeats, which means that its
// disk is slow. The same entries need no second write. Raft would add newer ones, so that each attempt could time out.
func (t *transport) appendPatiently(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse,
) error {
	began := time.Now()
	for {
		sent, asked := time.Now(), t.clock.Load()
		err := t.NetworkTransport.AppendEntries(id, target, args, resp)
		isSlow := hasTimedOut(sent, err) && len(args.Entries) > 0 && t.agreed(id, args.Term, asked)
		if !isSlow || t.disk.mustStaySilent() || time.Since(began) > writeTimeout {
			return err
		}
	}
}

// hasTimedOut reports whether a request has failed after rpcTimeout.
func hasTimedOut(sent time.Time, err error) bool { return err != nil && time.Since(sent) >= rpcTimeout }

// RequestPreVote asks a peer whether it would vote for this node.
func (t *transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest,
	resp *raft.RequestPreVoteResponse,
) error {
	return onLiveConnection(func() error { return t.NetworkTransport.RequestPreVote(id, target, args, resp) })
}

// onLiveConnection repeats a request that has failed on a broken connection. A follower does not use its idle connections,
// so it notices only in an election that a peer has restarted since. Raft sends each request of an election once, and would
// lose a round for each such connection.
func onLiveConnection(send func() error) error {
	for retries := 0; ; retries++ {
		sent := time.Now()
		err := send()
		mayBeBroken := err != nil && !errors.Is(err, errDial) && !hasTimedOut(sent, err)
		if !mayBeBroken || retries == poolSize {
			return err
		}
	}
}

// InstallSnapshot sends a snapshot.
func (t *transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	err := t.NetworkTransport.InstallSnapshot(id, target, args, resp, data)
	if err != nil {
		t.mu.Lock()
		t.missed[id] = true
		t.mu.Unlock()
	}
	return err
}

// agreed reports whether the peer accepted this node as leader of the term, in a response to a
// request that was sent after since, a value of clock.
func (t *transport) agreed(id raft.ServerID, term uint64, since uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	c, ok := t.contacts[id]
	return ok && c.term == term && c.asked > since
}

// stream provides Raft's connections. Each connection begins with a line "<to> <from>" that has
// both Raft IDs. A node that came back with an empty disk must not respond for its earlier
// incarnation, whose votes and log are lost.
type stream struct {
	Stream
	self raft.ServerID
}

var (
	errWrongPeer = errors.New("the connection is for or from another member")
	errDial      = errors.New("connect")
)

// ServerAddr returns the ID as address, so that Dial knows which incarnation it has to reach.
func (s *stream) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	return raft.ServerAddress(id), nil
}

// Dial connects to that incarnation of the node.
func (s *stream) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	conn, err := s.Stream.Dial(ctx, nameOf(raft.ServerID(addr)))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errDial, err)
	}
	conn.SetDeadline(time.Now().Add(timeout))
	if _, err := fmt.Fprintf(conn, "%s %s\n", addr, s.self); err != nil {
		conn.Close()
		return nil, fmt.Errorf("greet %s: %w", addr, err)
	}
	conn.SetDeadline(time.Time{})
	return conn, nil
}

// Accept returns at once. The greeting is checked at the first read, so that a slow peer does not
// block others.
func (s *stream) Accept() (net.Conn, error) {
	conn, peer, err := s.Stream.Accept()
	if err != nil {
		return nil, err
	}
	return &greetedConn{Conn: conn, r: bufio.NewReader(conn), self: s.self, peer: peer}, nil
}

// Addr returns this node's name.
func (s *stream) Addr() net.Addr { return address(nameOf(s.self)) }

type address core.NodeName

func (address) Network() string  { return "keepone" }
func (a address) String() string { return string(a) }

// greetedConn is an accepted connection. Its first Read checks the greeting.
type greetedConn struct {
	net.Conn
	r    *bufio.Reader
	self raft.ServerID
	peer core.NodeName
	once sync.Once
	err  error
}

func (g *greetedConn) Read(b []byte) (int, error) {
	g.once.Do(func() { g.err = g.readGreeting() })
	if g.err != nil {
		return 0, g.err
	}
	return g.r.Read(b)
}

func (g *greetedConn) readGreeting() error {
	line, err := g.r.ReadSlice('\n') // the buffer limits its length
	if err != nil {
		if errors.Is(err, bufio.ErrBufferFull) {
			err = errWrongPeer
		}
		return err
	}
	to, from, ok := strings.Cut(strings.TrimSuffix(string(line), "\n"), " ")
	if !ok || to != string(g.self) {
		return fmt.Errorf("greeting for %.80q: %w: %w", to, errWrongPeer, io.EOF)
	}
	if g.peer != nameOf(raft.ServerID(from)) {
		return fmt.Errorf("greeting from %.80q over a connection of %s: %w: %w", from, g.peer, errWrongPeer, io.EOF)
	}
	return nil
}
