// Package membership decides which nodes this daemon talks to, and lets new nodes join. It keeps
// the members' addresses and keys on disk: after a restart Raft has no State before there is a
// leader, and finds no leader without them.
package membership

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/replica"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

var errNoMember = errors.New("it is not a member of this cluster")

// callTimeout is the timeout of a call to another member.
const callTimeout = time.Second

// Config contains the dependencies of Members.
type Config struct {
	Self     core.NodeName
	DataDir  string
	Identity *pki.Identity
	// Current is closed once this node has applied what was committed before it started.
	Current <-chan struct{}
	// Call sends a request to another member.
	Call func(ctx context.Context, node core.NodeName, method string, req, resp any) error
	// Commit has a command committed. Its errors are for the caller of the request.
	Commit func(ctx context.Context, c core.Command) error
	// AddNode returns the command that adds a node to the cluster document.
	AddNode func(node core.NodeSpec) (core.Configure, error)
	// CheckBMC tests the BMC of a node that wants to join, and returns the settings that work. They
	// have its GUID if it certainly belongs to that node. machine is the system UUID of the node.
	CheckBMC func(ctx context.Context, node core.NodeSpec, machine string) (core.BMCSpec, error)
	Ports    pki.Ports
	Ceph     pki.Ceph
	// CephUser returns the user and the keyring that replace those in Ceph after a key rotation. It may be nil.
	CephUser func() (name, keyring string)
	Log      *slog.Logger
}

// Members knows the nodes of the cluster.
type Members struct {
	cfg     Config
	saved   pki.Roster // keys as they were on disk when the daemon started
	replica atomic.Pointer[replica.Replica]

	mu       sync.Mutex
	links    map[core.NodeName][]netip.Addr
	election time.Duration
}

// Load reads what this node knew of its cluster last.
func Load(cfg Config) (*Members, error) {
	m := &Members{cfg: cfg}
	if err := m.loadAddresses(); err != nil {
		return nil, err
	}
	var err error
	m.saved, err = pki.LoadRoster(cfg.DataDir)
	return m, err
}

// UseReplica makes State the source of addresses and keys. Raft itself needs the addresses before.
func (m *Members) UseReplica(r *replica.Replica) { m.replica.Store(r) }

func (m *Members) state() core.State {
	if r := m.replica.Load(); r != nil {
		return r.State()
	}
	return core.State{}
}

// current returns whether this node has applied what was committed before it started.
func (m *Members) current() bool {
	select {
	case <-m.cfg.Current:
		return true
	default:
		return false
	}
}

// Admit returns an error if a peer with a certificate of the cluster is not a member.
func (m *Members) Admit(peer pki.Peer) error {
	r := m.replica.Load()
	if r == nil {
		return nil
	}
	isCurrent := m.current() // first, because it says nothing about a State that was read earlier
	state, roster := r.State(), &m.saved
	if isCurrent || state.NextID >= m.saved.Seen { // else State is older than the file: Raft's log is being read
		if key := state.Nodes[peer.Name].CertificateKey(); len(key) > 0 && bytes.Equal(key, peer.Key) {
			return nil // the usual case, without the cost of a roster
		}
		now := Roster(state)
		roster = &now
	}
	return admit(*roster, r.Leader(), peer)
}

// admit returns an error unless the roster accepts the peer. Until an upgrade to level 8 is finalised, State has no
// keys, and admit compares names instead.
func admit(r pki.Roster, leader core.NodeName, peer pki.Peer) error {
	if r.Whole() {
		return r.Accepts(peer)
	}
	if _, member := r.Members[peer.Name]; member || len(r.Members) == 0 {
		return nil
	}
	// A node that was away may not know a member that joined meanwhile. If that member leads, it must be admitted,
	// because it sends the entry that names it. Without a known leader, any certificate of the cluster may be the leader's.
	if leader == "" || leader == peer.Name {
		return nil
	}
	return errNoMember
}

// Roster returns the keys of the members' certificates.
func Roster(s core.State) pki.Roster {
	r := pki.Roster{Members: map[core.NodeName][]byte{}, Seen: s.NextID}
	for name, node := range s.Nodes {
		r.Members[name] = node.CertificateKey()
	}
	return r
}

// MethodKey is the method of the node protocol by which a member proves the key of its certificate.
const MethodKey = "certificate-key"

// ServeKey serves MethodKey.
func (m *Members) ServeKey(_ context.Context, peer core.NodeName, _ json.RawMessage) (any, error) {
	return m.cfg.Identity.ProveKey(m.state().Nodes[peer].PublicKey)
}

// MissingKeys asks members for the keys that State does not have. `keepone upgrade finalize` needs
// all of them: a member that does not respond prevents it.
func (m *Members) MissingKeys(ctx context.Context) (map[core.NodeName][]byte, error) {
	state, keys := m.state(), map[core.NodeName][]byte{}
	for _, name := range state.NodeNames() {
		node := state.Nodes[name]
		if node.CertificateKey() != nil {
			continue
		}
		key, err := m.askKey(ctx, node)
		if err != nil {
			return nil, rpc.Refuse("%s did not send the key of its certificate, try again: %v", name, err)
		}
		keys[name] = key
	}
	return keys, nil
}

// askKey returns the key of a member's certificate. It must be confirmed by the member's heartbeat
// key, which State has since the member joined.
func (m *Members) askKey(ctx context.Context, node core.Node) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var proof pki.KeyProof
	if err := m.cfg.Call(ctx, node.Name, MethodKey, struct{}{}, &proof); err != nil {
		return nil, fmt.Errorf("ask for the key: %w", err)
	}
	return proof.Key, m.cfg.Identity.CheckKey(node.Name, node.PublicKey, proof)
}
