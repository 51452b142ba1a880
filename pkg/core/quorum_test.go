package core

import (
	"strings"
	"testing"
)

// TestQuorumRisk: a node must stay up while the cluster can't lose another voter.
func TestQuorumRisk(t *testing.T) {
	up := NodeView{Live: LiveOnline, Report: &Report{}}
	for _, c := range []struct {
		name   string
		voters string
		away   string // silent
		off    string // fenced a moment ago, and still counted as online
		node   NodeName
		want   string // the nodes that are away; empty: no risk
	}{
		{"all are up", "a b c", "", "", "b", ""},
		{"one reboots", "a b c", "a", "", "b", "a is unavailable"},
		{"the node itself reboots", "a b c", "b", "", "b", ""},
		{"one was just powered off", "a b c", "", "a", "b", "a is unavailable"},
		{"five nodes, one away", "a b c d e", "a", "", "b", ""},
		{"five nodes, two away", "a b c d e", "a c", "", "b", "a, c are unavailable"},
		{"no voter", "a b c", "a", "", "d", ""},
		{"two nodes", "a b", "", "", "b", ""},
	} {
		v := View{Self: "z", Settled: true, Nodes: map[NodeName]NodeView{}}
		s := State{Now: 100, Nodes: map[NodeName]Node{}, Spec: Spec{Timing: Timing{Down: 3e9}}}
		for _, name := range strings.Fields(c.voters) {
			v.Voters = append(v.Voters, NodeName(name))
			v.Nodes[NodeName(name)], s.Nodes[NodeName(name)] = up, Node{Name: NodeName(name), State: NodeOnline}
		}
		for _, name := range strings.Fields(c.away) {
			v.Nodes[NodeName(name)] = NodeView{Live: LiveSuspect}
		}
		if c.off != "" {
			s.Nodes[NodeName(c.off)] = Node{State: NodeFenced, Since: s.Now}
		}
		got := QuorumRisk(s, v, s.Now, c.node)
		if (got == "") != (c.want == "") || !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
		if v.Settled = false; QuorumRisk(s, v, s.Now, c.node) != "" {
			t.Errorf("%s: a new leader has not heard from every node", c.name)
		}
	}
}
