package requests

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
)

// tokenLasts is the default lifetime of a join token.
const tokenLasts = 24 * time.Hour

// token creates and returns a join token. Only its hash is committed. The token is an invitation if the node is not
// in the cluster document. The leader decides that, because a new member may not have the document yet.
func (s *Server) token(ctx context.Context, _ Caller, ask api.Token, _ func(any) error) (api.TokenMade, error) {
	if ask.For <= 0 {
		ask.For = tokenLasts
	}
	token := s.Keys.NewToken()
	command := core.IssueToken{ID: token.ID, Hash: token.Hash(), Node: ask.Node, For: ask.For, Invites: ask.Node == ""}
	err := s.Commit(ctx, command)
	if rpc.IsRefused(err) && !command.Invites {
		command.Invites = true
		if s.Commit(ctx, command) == nil {
			err = nil
		}
	}
	if err != nil {
		return api.TokenMade{}, err
	}
	made := api.TokenMade{Token: token.String()}
	if command.Invites {
		members := membersLinks(s.Cluster.State())
		if len(members) == 0 {
			return api.TokenMade{}, rpc.Refuse("%s has no cluster data yet: use another member, or try again in a moment", s.Node)
		}
		made.Invitation = pki.Invitation{Members: members, Port: s.Port, Token: token}.String()
	}
	return made, nil
}

// membersLinks returns the addresses at which a new node can reach a member. An address with a zone
// is valid on its own node only.
func membersLinks(state core.State) []netip.Addr {
	var links []netip.Addr
	for _, node := range state.Spec.Nodes {
		if _, member := state.Nodes[node.Name]; member {
			links = append(links, node.Links...)
		}
	}
	return slices.DeleteFunc(links, func(link netip.Addr) bool { return link.Zone() != "" || link.IsLinkLocalUnicast() })
}

// NewNode returns the command that adds a node to the cluster document.
func (s *Server) NewNode(node core.NodeSpec) (core.Configure, error) {
	present := s.Cluster.State().Document
	text, err := config.AddNode(present.Text, node)
	if err != nil {
		return core.Configure{}, rpc.Refuse("%v", err)
	}
	d, err := s.readDocument(api.Config{Text: text, File: "cluster document", Expect: present.Version}, true)
	if err == nil && d.problems != "" {
		err = rpc.Refuse("%s", d.problems)
	}
	return d.command, err
}

// leave removes a member. It also succeeds for a node that is in the cluster document but is not a member.
func (s *Server) leave(ctx context.Context, c Caller, ask api.Leave, _ func(any) error) (struct{}, error) {
	// A refusal by core comes first, because --force does not help against it.
	if _, refusal := core.Apply(s.Cluster.State(), core.Entry{Command: core.Leave{Node: ask.Node}}); refusal == nil && !ask.Force {
		for _, check := range s.RemovalChecks {
			if err := check(ctx, c, ask.Node); err != nil {
				return struct{}{}, err
			}
		}
	}
	err := s.Commit(ctx, core.Leave{Node: ask.Node})
	state := s.Cluster.State()
	if _, member := state.Nodes[ask.Node]; rpc.IsRefused(err) && !member && state.Spec.Node(ask.Node) != nil {
		err = nil
	}
	return struct{}{}, err
}
