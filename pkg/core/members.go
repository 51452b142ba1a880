package core

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

// Init creates the cluster. It is the first entry of the log.
type Init struct {
	Cluster  string // cluster ID
	Document Document
	Spec     Spec
	Level    int `json:",omitempty"` // level of the first node; there are no older members
}

// Kind implements Command.
func (Init) Kind() string { return "Init" }

func (c Init) apply(n *nextState) error {
	if n.Cluster != "" {
		return fmt.Errorf("the cluster exists already: %w", ErrRefused)
	}
	if c.Spec.UsesWatchdogProof() {
		return fmt.Errorf("a fencing policy uses watchdogs, and none is armed yet: "+
			"leave it out, and add it after `keepone status` shows them: %w", ErrRefused)
	}
	n.Cluster = c.Cluster
	n.Spec = c.Spec
	n.Level = c.Level
	if c.Level >= LevelSafeDefaults {
		n.FoundedAtLevel = c.Level
	}
	n.Document = c.Document
	n.Document.Version = 1
	n.Nodes, n.Services = map[NodeName]Node{}, map[ServiceName]Service{}
	for _, svc := range c.Spec.Services {
		n.Services[svc.Name] = Service{Name: svc.Name}
	}
	n.addEvent(Event{Kind: EventConfig, Reason: "cluster created"})
	n.matchTablesToDocument()
	return nil
}

// IssueToken creates a token that lets one node join once before it expires.
type IssueToken struct {
	ID   string
	Hash string // of the secret, which is not stored
	Node NodeName
	For  time.Duration
	// Invites makes an invitation: the new node adds itself to the cluster document. Node may be
	// empty then.
	Invites bool `json:",omitempty"`
}

// Kind implements Command.
func (IssueToken) Kind() string { return "IssueToken" }

func (c IssueToken) apply(n *nextState) error {
	switch {
	case c.ID == "" || c.Hash == "" || c.For <= 0:
		return fmt.Errorf("token without id, hash or expiry: %w", ErrRefused)
	case !c.Invites && n.Spec.Node(c.Node) == nil:
		return fmt.Errorf("node %q is not in the cluster document: add it there first: %w", c.Node, ErrRefused)
	}
	tokens := maps.Clone(n.Tokens)
	if tokens == nil {
		tokens = map[string]Token{}
	}
	maps.DeleteFunc(tokens, func(_ string, t Token) bool { return t.Expires <= n.Now })
	tokens[c.ID] = Token{Hash: c.Hash, Node: c.Node, Expires: n.Now.Add(c.For), Invites: c.Invites}
	n.Tokens = tokens
	return nil
}

// Join makes a node a member. The first node creates the cluster, every other one needs a token. A
// known name with a new incarnation is a node with an empty disk.
type Join struct {
	Node        NodeName
	Incarnation string
	PublicKey   []byte // see PublicKeys
	TokenID     string
	TokenHash   string
	// Level is that of the node's version, but at most the cluster's, because an older member would halt at a higher one.
	Level int `json:",omitempty"`
	// Configure adds the node to the cluster document in the same step. nil: it is there already.
	Configure *Configure `json:",omitempty"`
}

// Kind implements Command.
func (Join) Kind() string { return "Join" }

func (c Join) apply(n *nextState) error {
	if c.Configure != nil {
		if err := c.addToDocument(n); err != nil {
			return err
		}
	}
	old, known := n.Nodes[c.Node]
	switch {
	case c.Node == "" || c.Incarnation == "":
		return fmt.Errorf("no name or no incarnation: %w", ErrRefused)
	case n.Spec.Node(c.Node) == nil:
		return fmt.Errorf("node %q is not in the cluster document: %w", c.Node, ErrRefused)
	case c.Level < n.Level:
		return fmt.Errorf("its keepone is older than the cluster's: install the version of the other nodes there: %w", ErrRefused)
	case known && old.State == NodeOnline:
		return fmt.Errorf("a node named %q is online already: each node needs its own name: %w", c.Node, ErrRefused)
	}
	if len(n.Nodes) > 0 {
		if err := n.checkToken(c); err != nil {
			return err
		}
		n.useToken(c)
	}
	node := Node{
		Name: c.Node, Incarnation: c.Incarnation, PublicKey: c.PublicKey,
		BootID: old.BootID, State: NodeNew, Since: n.Now, Standby: old.Standby,
	}
	if old.State == NodeFenced {
		// I3: the proofs remain valid; only another boot can come back
		node.State, node.Reason = NodeFenced, old.Reason
	}
	n.Nodes[c.Node] = node
	n.addEvent(Event{
		Kind: EventMember, Node: c.Node, Reason: "joined",
		Facts: &EventFacts{What: WhatMemberJoined},
	})
	return nil
}

// addToDocument adds the node to the cluster document.
func (c Join) addToDocument(n *nextState) error {
	if token := n.Tokens[c.TokenID]; !token.Invites {
		return fmt.Errorf("the token does not let node %q change the cluster document: %w", c.Node, ErrRefused)
	}
	if n.Spec.Node(c.Node) != nil {
		return fmt.Errorf("node %q is in the cluster document already: run the same command again: %w", c.Node, ErrRefused)
	}
	return c.Configure.apply(n)
}

// useToken makes the token invalid for every other node. An invitation is kept until it expires, because its
// node may not have received the response.
func (n *nextState) useToken(c Join) {
	n.Tokens = maps.Clone(n.Tokens)
	token := n.Tokens[c.TokenID]
	if !token.Invites {
		delete(n.Tokens, c.TokenID)
		return
	}
	token.Node, token.Joined = c.Node, c.Incarnation
	n.Tokens[c.TokenID] = token
}

// used reports whether an invitation can't be used again: the node that it admitted has been online or was replaced.
func (t Token) used(s *State) bool {
	node := s.Nodes[t.Node]
	return t.Joined != "" && (node.Incarnation != t.Joined || node.State != NodeNew)
}

// checkToken returns an error unless the token is valid for the node.
func (s *State) checkToken(c Join) error {
	t, ok := s.Tokens[c.TokenID]
	switch {
	case ok && t.used(s):
		return fmt.Errorf("the token was used already, by node %q; `keepone node add` creates a new one: %w", t.Node, ErrRefused)
	case !ok:
		return fmt.Errorf("the token was used already, has expired, or belongs to another cluster; "+
			"`keepone node add %s` creates a new one: %w", c.Node, ErrRefused)
	case t.Expires <= s.Now:
		return fmt.Errorf("the token has expired; `keepone node add %s` creates a new one: %w", c.Node, ErrRefused)
	case t.Node == "" && s.Nodes[c.Node].Name != "":
		return fmt.Errorf("node %[1]q is a member: if this machine replaces it, use what `keepone node add %[1]s` prints: %[2]w",
			c.Node, ErrRefused)
	case t.Node != "" && t.Node != c.Node:
		return fmt.Errorf("the token is for node %q, not %q: %w", t.Node, c.Node, ErrRefused)
	case t.Hash != c.TokenHash:
		return fmt.Errorf("the token is incomplete: %w", ErrRefused)
	}
	return nil
}

// CheckInvitation returns an error unless a node that does not have a name yet may join with the
// token.
func (s *State) CheckInvitation(id, hash string) error {
	node := s.Tokens[id].Node
	if node == "" {
		node = "NODE"
	}
	return s.checkToken(Join{Node: node, TokenID: id, TokenHash: hash})
}

// Leave removes a member. It is refused while the node has a grant or an open fence.
type Leave struct {
	Node NodeName
}

// Kind implements Command.
func (Leave) Kind() string { return "Leave" }

func (c Leave) apply(n *nextState) error {
	if _, ok := n.Nodes[c.Node]; !ok {
		return fmt.Errorf("node %q: %w", c.Node, ErrUnknown)
	}
	for _, name := range n.ServiceNames() {
		svc := n.Services[name]
		if svc.isHeldBy(c.Node) {
			return fmt.Errorf("node %q holds %q: first %s: %w", c.Node, name, n.howToVacate(c.Node), ErrRefused)
		}
	}
	if err := n.checkNoOpenFence(c.Node); err != nil {
		return err
	}
	delete(n.Nodes, c.Node)
	n.addEvent(Event{
		Kind: EventMember, Node: c.Node, Reason: "removed",
		Facts: &EventFacts{What: WhatMemberRemoved},
	})
	return nil
}

// checkNoOpenFence returns an error if the node may still be powered off by an open fence.
func (s *State) checkNoOpenFence(node NodeName) error {
	for _, f := range s.Fences {
		if f.Open() && f.Node == node {
			return fmt.Errorf("node %[2]q is being fenced: wait until that has finished, "+
				"or run `keepone fence confirm %[2]s` if it is certainly off; "+
				"`keepone fence show %[1]d` shows what it waits for: %[3]w", f.ID, node, ErrRefused)
		}
	}
	return nil
}

// howToVacate returns the command that makes the node release its services.
func (s *State) howToVacate(node NodeName) string {
	if state := s.Nodes[node].State; state == NodeDown || state == NodeFenced {
		return fmt.Sprintf("run `keepone fence %[1]s`, or `keepone fence confirm %[1]s` if it is certainly off", node)
	}
	return fmt.Sprintf("run `keepone drain %s`", node)
}

// ServiceNames returns the names of all services, sorted.
func (s *State) ServiceNames() []ServiceName { return sortedKeys(s.Services) }

// NodeNames returns the names of all members, sorted.
func (s *State) NodeNames() []NodeName { return sortedKeys(s.Nodes) }

// sortedKeys is slices.Sorted(maps.Keys(m)) with one allocation: Decide needs it many times.
func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K {
	keys := slices.AppendSeq(make([]K, 0, len(m)), maps.Keys(m))
	slices.Sort(keys)
	return keys
}
