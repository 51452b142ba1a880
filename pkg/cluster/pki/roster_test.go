package pki

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"maps"
	"math/big"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

// cluster is a cluster whose State is a roster.
type cluster struct {
	t      *testing.T
	roster Roster
}

func newCluster(t *testing.T, founder core.NodeName) (*cluster, *Identity) {
	id, _ := newCA(t, founder)
	return &cluster{t, Roster{Members: map[core.NodeName][]byte{founder: id.Key()}, Seen: 1}}, id
}

// join admits a node through the member by.
func (c *cluster) join(by *Identity, name core.NodeName) *Identity {
	c.t.Helper()
	dir := c.t.TempDir()
	n, err := NewNewcomer(dir, name, by.NewToken())
	if err != nil {
		c.t.Fatal(err)
	}
	answer, err := by.Admit(c.t.Context(), n.Request, func(_ context.Context, req JoinRequest, _ string) (Welcome, error) {
		c.change(func(members map[core.NodeName][]byte) { members[name] = req.Key })
		return Welcome{Roster: &c.roster}, nil
	})
	if err != nil {
		c.t.Fatal(err)
	}
	if _, err := n.Finish(dir, answer); err != nil {
		c.t.Fatal(err)
	}
	if kept, err := LoadRoster(dir); err != nil || kept.Seen != c.roster.Seen || !kept.Whole() {
		c.t.Errorf("%s was told of %+v, %v", name, kept, err)
	}
	id, err := Load(dir)
	if err != nil {
		c.t.Fatal(err)
	}
	return id
}

func (c *cluster) remove(name core.NodeName) {
	c.change(func(members map[core.NodeName][]byte) { delete(members, name) })
}

func (c *cluster) change(f func(map[core.NodeName][]byte)) {
	members := maps.Clone(c.roster.Members)
	f(members)
	c.roster = Roster{Members: members, Seen: c.roster.Seen + 3}
}

// peer returns id as the other end of a connection sees it.
func peer(t *testing.T, to, id *Identity) Peer {
	t.Helper()
	cs, clientErr, serverErr := shake(t, id.ClientConfig(to.Name, ProtoNode), to.ServerConfig())
	if clientErr != nil || serverErr != nil {
		t.Fatalf("client %v, server %v", clientErr, serverErr)
	}
	p, err := to.Peer(cs)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// forge makes a certificate with the CA's key that a former member still has, and a voucher for it:
// in its own name, or in the name of the member as, whose vouchers are public.
func forge(t *testing.T, by *Identity, name core.NodeName, as *Identity) *Identity {
	t.Helper()
	pub, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := issue(by.ca, by.caKey, name, pub, serial())
	if err != nil {
		t.Fatal(err)
	}
	vouchers, err := by.vouch(name, pub, 1<<60)
	if as != nil {
		var voucher []byte
		voucher, err = issue(&x509.Certificate{Subject: as.cert.Leaf.Subject}, key, name, pub, big.NewInt(1<<60))
		vouchers = append([][]byte{voucher}, as.vouchers...)
	}
	if err != nil {
		t.Fatal(err)
	}
	id, err := material{
		ca: by.ca.Raw, caKey: by.caKey, cert: leaf, key: key, seal: by.seal, hb: by.hb, incarnation: "x", vouchers: vouchers,
	}.identity()
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// TestRoster: a certificate is accepted only with its member's key, although every former member
// can sign one for any name. A node that was away accepts all nodes that joined meanwhile, however
// long the chain, and none that was removed earlier.
func TestRoster(t *testing.T) {
	c, a := newCluster(t, "a")
	b := c.join(a, "b")
	removed := c.join(b, "x")
	c.remove("x")
	away := c.roster
	oldB := b
	b = c.join(a, "b")
	d := c.join(b, "d") // through a member that is unknown to the node that was away
	e := c.join(d, "e")
	now := c.roster
	for name, row := range map[string]struct {
		id        *Identity
		now, away bool
	}{
		"founder":                          {a, true, true},
		"joined again":                     {b, true, true},
		"its earlier incarnation":          {oldB, false, true}, // a node that was away learns it from the others
		"joined through who joined again":  {d, true, true},
		"and through that one":             {e, true, true},
		"removed":                          {removed, false, false},
		"removed, as a member":             {forge(t, removed, "a", nil), false, false},
		"removed, as a new node":           {forge(t, removed, "n", nil), false, false},
		"removed, with another's voucher":  {forge(t, removed, "n", b), false, false},
		"earlier incarnation, as a member": {forge(t, oldB, "a", nil), false, true},
	} {
		p := peer(t, a, row.id)
		if err := now.Accepts(p); (err == nil) != row.now {
			t.Errorf("%s: %v", name, err)
		}
		if err := away.Accepts(p); (err == nil) != row.away {
			t.Errorf("%s, for a node that was away: %v", name, err)
		}
	}
	unknown := Roster{Members: map[core.NodeName][]byte{"a": a.Key(), "b": nil}}
	if unknown.Whole() || (Roster{}).Whole() || !now.Whole() {
		t.Error("a roster without all keys is taken for a whole one, or the other way round")
	}
}

// TestRosterOnDisk: a new roster replaces the old one, and Remove deletes it.
func TestRosterOnDisk(t *testing.T) {
	id, dir := newCA(t, "a")
	if r, err := LoadRoster(dir); err != nil || r.Members != nil {
		t.Errorf("before there was any: %+v, %v", r, err)
	}
	for seen := range uint64(2) {
		if err := SaveRoster(dir, Roster{Members: map[core.NodeName][]byte{"a": id.Key()}, Seen: seen}); err != nil {
			t.Fatal(err)
		}
	}
	if r, err := LoadRoster(dir); err != nil || r.Seen != 1 || r.Accepts(peer(t, id, id)) != nil {
		t.Errorf("%+v, %v", r, err)
	}
	if err := Remove(dir); err != nil {
		t.Fatal(err)
	}
	if r, err := LoadRoster(dir); err != nil || r.Members != nil {
		t.Errorf("after a reset: %+v, %v", r, err)
	}
}

// TestProveKey: the heartbeat key confirms the certificate's key for one node, and for no other.
func TestProveKey(t *testing.T) {
	a, _ := newCA(t, "a")
	b, c := join(t, a, "b"), join(t, a, "c")
	proof, err := b.ProveKey(a.Public())
	if err != nil {
		t.Fatal(err)
	}
	if err := a.CheckKey("b", b.Public(), proof); err != nil {
		t.Error(err)
	}
	forged := proof
	forged.Key = c.Key()
	for name, err := range map[string]error{
		"another key":  a.CheckKey("b", b.Public(), forged),
		"another node": a.CheckKey("c", c.Public(), proof),
		"sent back":    b.CheckKey("a", a.Public(), proof),
	} {
		if err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

// TestProveCluster: only a member knows the hash of a token, and its proof is valid only on its own
// connection.
func TestProveCluster(t *testing.T) {
	a, _ := newCA(t, "a")
	token := a.NewToken()
	n, err := NewNewcomer(t.TempDir(), "b", token)
	if err != nil {
		t.Fatal(err)
	}
	if parsed, err := ParseToken(token.String()); err != nil || parsed != token {
		t.Errorf("%+v, %v", parsed, err)
	}
	var connections []tls.ConnectionState
	for range 2 {
		cs, clientErr, serverErr := shake(t, n.ClientConfig(), a.ServerConfig())
		if clientErr != nil || serverErr != nil {
			t.Fatalf("client %v, server %v", clientErr, serverErr)
		}
		connections = append(connections, cs)
	}
	proof, err := ProveCluster(connections[0], token.Hash())
	if err != nil {
		t.Fatal(err)
	}
	wrong, err := ProveCluster(connections[0], "another hash")
	if err != nil {
		t.Fatal(err)
	}
	if err := n.CheckCluster(connections[0], proof); err != nil {
		t.Error(err)
	}
	if n.CheckCluster(connections[0], wrong) == nil || n.CheckCluster(connections[0], nil) == nil {
		t.Error("who does not know the token passes for a member")
	}
	if n.CheckCluster(connections[1], proof) == nil {
		t.Error("a proof can be passed on over another connection")
	}
}
