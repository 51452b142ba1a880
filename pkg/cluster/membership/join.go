package membership

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

// tokenTimeout is how long this node waits for a token that another member has just made.
const tokenTimeout = 2 * time.Second

// PublicKeys returns this node's keys for core.Join.
func (m *Members) PublicKeys() []byte {
	return core.PublicKeys(m.cfg.Identity.Public(), m.cfg.Identity.Key())
}

// Greet refuses a new node that the cluster would not accept, before its token is used. It tries
// the command on a copy of State.
func (m *Members) Greet(ctx context.Context, req pki.JoinRequest) (hash string, links []netip.Addr, err error) {
	awaitOffline(ctx, m.replica.Load().Watch, req)
	ctx, cancel := context.WithTimeout(ctx, tokenTimeout)
	defer cancel()
	r := m.replica.Load()
	for {
		state, changed := r.Watch()
		token, known := state.Tokens[req.TokenID]
		if token.Invites && state.Spec.Node(req.Name) == nil { // it is checked when the node has described itself
			return token.Hash, nil, nil
		}
		join := core.Join{Node: req.Name, Incarnation: req.Incarnation, TokenID: req.TokenID, TokenHash: token.Hash, Level: req.Level}
		_, err := core.Apply(state, core.Entry{At: r.Now(), Command: join})
		if len(state.Nodes) == 0 {
			err = m.noState()
		}
		if err == nil {
			return token.Hash, state.Spec.Node(req.Name).Links, nil
		}
		refusal := rpc.Refuse("%s", rpc.Refusal(err))
		if known {
			return "", nil, refusal
		}
		if _, err := clock.Wait(ctx, clock.Ever, changed); err != nil {
			return "", nil, refusal
		}
	}
}

// offlineTimeout is longer than the cluster needs, by default, to notice that a node has stopped. It is short, because a
// join with the name of a running member waits twice before it is refused.
const offlineTimeout = 4 * time.Second

// awaitOffline waits for a member that is reset and joins again at once.
func awaitOffline(ctx context.Context, watch func() (core.State, <-chan struct{}), req pki.JoinRequest) {
	ctx, cancel := context.WithTimeout(ctx, offlineTimeout)
	defer cancel()
	for {
		state, changed := watch()
		_, hasToken := state.Tokens[req.TokenID]
		if !hasToken || state.Nodes[req.Name].State != core.NodeOnline {
			return
		}
		if _, err := clock.Wait(ctx, clock.Ever, changed); err != nil {
			return
		}
	}
}

func (m *Members) noState() error {
	return rpc.Refuse("%s has no data of its cluster yet: ask another member, or try again in a moment", m.cfg.Self)
}

// Redeem commits in one step that the token of a new node is used up and that the node is a member.
func (m *Members) Redeem(ctx context.Context, req pki.JoinRequest, secretHash string) (pki.Welcome, error) {
	state := m.state()
	if len(state.Nodes) == 0 { // only `keepone init` makes a first member
		return pki.Welcome{}, m.noState()
	}
	if err := sameLinks(state, req); err != nil {
		return pki.Welcome{}, err
	}
	join := core.Join{
		Node: req.Name, Incarnation: req.Incarnation, PublicKey: core.PublicKeys(req.PublicKey, req.Key),
		TokenID: req.TokenID, TokenHash: secretHash, Level: min(req.Level, state.Level),
	}
	commit := m.cfg.Commit
	if req.Node != nil && state.Spec.Node(req.Name) == nil {
		commit = func(ctx context.Context, _ core.Command) error { return m.commitInvited(ctx, join, req) }
	}
	if err := commit(ctx, join); err != nil {
		return pki.Welcome{}, err
	}
	welcome, err := m.welcome(ctx, req)
	if err == nil && req.WantsCeph {
		welcome.Ceph = m.cephFiles()
	}
	return welcome, err
}

// welcome waits until State has the new member, and returns the members' keys for it.
func (m *Members) welcome(ctx context.Context, req pki.JoinRequest) (pki.Welcome, error) {
	for {
		state, changed := m.replica.Load().Watch()
		if state.Nodes[req.Name].Incarnation == req.Incarnation {
			if r := Roster(state); r.Whole() {
				return pki.Welcome{Roster: &r}, nil
			}
			return pki.Welcome{}, nil
		}
		if _, err := clock.Wait(ctx, clock.Ever, changed); err != nil {
			return pki.Welcome{}, &rpc.Error{
				Code:    rpc.CodeUnknown,
				Message: "the node is a member now, but this member did not learn that in time: create a new token and try again",
			}
		}
	}
}

// sameLinks refuses a new node whose links differ from the cluster document: the others could not
// reach it on all of them.
func sameLinks(state core.State, req pki.JoinRequest) error {
	spec := state.Spec.Node(req.Name)
	if spec == nil || len(req.Links) == 0 || slices.Equal(spec.Links, req.Links) { // a node may leave its links to the document
		return nil
	}
	return rpc.Refuse("the cluster document has the links %s for %s, and the node itself uses %s: correct the one that is wrong",
		phrase.List(spec.Links), req.Name, phrase.List(req.Links))
}
