package core

import "testing"

// TestNodeState: the state in the text of an event is the one that was set.
func TestNodeState(t *testing.T) {
	s := testState(t)
	name := s.NodeNames()[0]
	for _, state := range []NodeState{NodeSuspect, NodeDown, NodeOnline} {
		s = apply(t, s, SetNodeState{Node: name, BootID: s.Nodes[name].BootID, State: state, Reason: "x → y: z"})
		if got := s.History[len(s.History)-1].NodeState(); got != state {
			t.Errorf("%q, want %q", got, state)
		}
	}
	s = apply(t, s, AddProof{Node: name, Proof: Proof{Kind: ProofBMCOff, BootID: s.Nodes[name].BootID}})
	if got := s.History[len(s.History)-1].NodeState(); got != NodeFenced {
		t.Errorf("%q, want fenced", got)
	}
	s = apply(t, s, Boot{Node: name, BootID: "another"})
	if got := s.History[len(s.History)-1].NodeState(); got != NodeOnline {
		t.Errorf("%q, want online", got)
	}
}
