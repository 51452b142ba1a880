package requests

import (
	"context"
	"net/netip"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
)

// TestNewNode: a new node adds its section to the document, with a sealed password. Two nodes are
// allowed: the third one can't come first.
func TestNewNode(t *testing.T) {
	const text = "cluster = 'garage' # mine\n[[node]]\nname = 'n1'\nlinks = ['10.0.0.1']\n"
	spec, err := config.Parse(text, config.Options{})
	if err != nil {
		t.Fatal(err)
	}
	server := &Server{Cluster: requeststest.Fixed{Has: core.State{Spec: spec, Document: core.Document{Text: text, Version: 7}}}, Keys: anyKey{}}
	node := core.NodeSpec{
		Name: "n2", Links: []netip.Addr{netip.MustParseAddr("10.0.0.2")},
		BMC: &core.BMCSpec{Address: "10.1.0.102", User: "keepone", Password: "hush", CipherSuite: 17},
	}
	command, err := server.NewNode(node)
	if err != nil {
		t.Fatal(err)
	}
	if command.Expect != 7 || command.Spec.Node("n2") == nil || !strings.HasPrefix(command.Document.Text, text) || strings.Contains(command.Document.Text, "\"hush\"") {
		t.Errorf("%+v", command)
	}
	node.Links = append(node.Links, netip.MustParseAddr("10.1.0.2"))
	if _, err := server.NewNode(node); err == nil || !strings.Contains(err.Error(), "each node needs one address for each link") {
		t.Errorf("a node with another number of links: %v", err)
	}
}

// TestMembersLinks: an invitation has the addresses of members only, and none that is valid on one
// node only.
func TestMembersLinks(t *testing.T) {
	addr := netip.MustParseAddr
	state := core.State{Nodes: map[core.NodeName]core.Node{"n1": {}}}
	state.Spec.Nodes = []core.NodeSpec{
		{Name: "n1", Links: []netip.Addr{addr("10.0.0.1"), addr("fe80::1%eth0"), addr("fd00::1")}}, {Name: "n2", Links: []netip.Addr{addr("10.0.0.2")}},
	}
	if links := membersLinks(state); len(links) != 2 || links[0] != addr("10.0.0.1") || links[1] != addr("fd00::1") {
		t.Errorf("%v", links)
	}
}

// youngMember is a member that has no State yet. Its leader has one.
type youngMember struct {
	requeststest.Fixed
	leader core.State
}

func (y youngMember) Propose(_ context.Context, c core.Command) (core.Outcome, error) {
	_, err := core.Apply(y.leader, core.Entry{Command: c})
	if err != nil {
		return core.Refused, err
	}
	return core.Done, nil
}

// TestTokenOfYoungMember: the leader decides whether the cluster document has the node.
func TestTokenOfYoungMember(t *testing.T) {
	state, err := core.Apply(core.State{}, core.Entry{Command: core.Init{
		Cluster: "garage", Spec: core.Spec{Nodes: []core.NodeSpec{{Name: "n1"}, {Name: "n2"}}}, Level: core.Level,
	}})
	if err != nil {
		t.Fatal(err)
	}
	server := &Server{Cluster: youngMember{leader: state}, Keys: anyKey{}, Node: "n1"}
	made, err := server.token(t.Context(), Caller{}, api.Token{Node: "n2"}, nil)
	if err != nil || made.Token == "" || made.Invitation != "" {
		t.Errorf("a node of the document: %+v, %v", made, err)
	}
	for _, name := range []core.NodeName{"", "n3"} {
		if made, err := server.token(t.Context(), Caller{}, api.Token{Node: name}, nil); err == nil || !strings.Contains(err.Error(), "n1 has no cluster data yet") {
			t.Errorf("an invitation without the addresses of members: %+v, %v", made, err)
		}
	}
}
