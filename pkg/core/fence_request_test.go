package core

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

// requestFenceB is an operator's request to fence b.
var requestFenceB = AddRequest{RequestKind: RequestFence, Node: "b", By: "op"}

// decideAndApply returns the State after the commands that Decide returns.
func decideAndApply(t *testing.T, s State, v View) State {
	t.Helper()
	for _, c := range Decide(s, v, s.Now) {
		s = apply(t, s, c)
	}
	return s
}

// TestTwoRequestsOneFence: a second request uses the fence of the first one.
func TestTwoRequestsOneFence(t *testing.T) {
	s := testState(t, requestFenceB)
	v := online(s, "a")
	s = decideAndApply(t, s, v)
	s = apply(t, s, requestFenceB)
	s = decideAndApply(t, s, v)
	if len(s.Fences) != 1 || s.Fences[0].Attempt != 1 || !s.Fences[0].WholeNode || !s.Fences[0].MayPowerOff {
		t.Fatalf("fences: %+v", s.Fences)
	}
	s = apply(t, s, AddProof{Fence: lastFenceID(s), Proof: bmcOff})
	v.Nodes["b"] = NodeView{Live: LiveDown}
	s = decideAndApply(t, s, v)
	for _, r := range s.Requests {
		if r.State != RequestDone {
			t.Errorf("request %d is %s: %s", r.ID, r.State, r.Answer)
		}
	}
}

// TestOpenFenceIsExtended: a request for a fence extends an open one. There are never two.
func TestOpenFenceIsExtended(t *testing.T) {
	s := testState(t, fenceB, requestFenceB)
	s = decideAndApply(t, s, online(s, "a"))
	f := s.Fences[0]
	if len(s.Fences) != 1 || !f.WholeNode || !f.MayPowerOff || f.Attempt != 2 || f.Request == 0 {
		t.Errorf("fences: %+v", s.Fences)
	}
}

// TestFenceAnswers has the answers to a request for a fence, by the proofs, their boot and their
// time.
func TestFenceAnswers(t *testing.T) {
	for name, c := range map[string]struct {
		first, then []Command
		change      func(View)
		want        RequestState
		says        string
	}{
		"off already":     {[]Command{offProofB}, nil, func(v View) { v.Nodes["b"] = NodeView{Live: LiveDown} }, RequestDone, "already"},
		"off meanwhile":   {nil, []Command{offProofB}, func(v View) { v.Nodes["b"] = NodeView{Live: LiveDown} }, RequestDone, "is fenced"},
		"off, back again": {[]Command{offProofB}, nil, func(v View) { v.Nodes["b"] = NodeView{Live: LiveOnline, BootID: "b2"} }, RequestFailed, "request it again"},
		"rebooted":        {nil, []Command{Boot{Node: "b", BootID: "b2"}}, func(View) {}, RequestDone, "runs no service"},
		"rebooted, not yet empty": {nil, []Command{Boot{Node: "b", BootID: "b2"}}, func(v View) {
			v.Nodes["b"].Report.Holds = []Target{{Service: "one", Epoch: 1}}
		}, RequestFailed, "b has rebooted"},
		"rebooted, its daemon not yet up": {nil, []Command{Boot{Node: "b", BootID: "b2"}}, func(v View) { v.Nodes["b"] = NodeView{Live: LiveOnline, BootID: "b2"} }, RequestOpen, ""},
		"only its clients":                {[]Command{fenceOver}, []Command{storageProof(1, "b1", "one", 1)}, func(View) {}, RequestOpen, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := testState(t, c.first...)
			s = apply(t, s, requestFenceB)
			for _, then := range c.then {
				if p, ok := then.(AddProof); ok && p.Fence != 0 {
					p.Fence = lastFenceID(s)
					then = p
				}
				s = apply(t, s, then)
			}
			v := online(s, "a")
			c.change(v)
			s = decideAndApply(t, s, v)
			r := s.Requests[len(s.Requests)-1]
			if r.State != c.want || !strings.Contains(r.Answer, c.says) {
				t.Errorf("%s: %q", r.State, r.Answer)
			}
			if s.openFence("b2") != nil {
				t.Error("a later boot than the requested one is fenced")
			}
		})
	}
}

// TestNewRequestRetriesFence: a new request does not wait for the next attempt.
func TestNewRequestRetriesFence(t *testing.T) {
	s := testState(t, downB, requestFenceB)
	v := online(s, "a")
	v.Nodes["b"] = NodeView{Live: LiveDown, Silent: time.Minute}
	s = decideAndApply(t, s, v)
	s = apply(t, s, EndAttempt{Fence: lastFenceID(s), Attempt: s.Fences[0].Attempt, Note: "bmc: dead"})
	if again := decided[AssignFence](s, v); len(again) != 0 {
		t.Errorf("assigned at once without need: %+v", again)
	}
	s = apply(t, s, requestFenceB)
	if again := decided[AssignFence](s, v); len(again) != 1 {
		t.Errorf("assigned: %+v", again)
	}
}

// TestClientProofs: all is true only with a proof for every grant, and never without any.
func TestClientProofs(t *testing.T) {
	s := testState(t, fenceOver)
	if _, all := s.ClientProofs("b1"); all {
		t.Error("nothing is proven yet")
	}
	s = apply(t, s, storageProof(lastFenceID(s), "b1", "one", 1))
	if _, all := s.ClientProofs("b1"); all {
		t.Error("that fence has ended, and b is heard")
	}
	silent := apply(t, s, downB) // the last heartbeat was before the fence ended
	if proofs, all := silent.ClientProofs("b1"); !all || len(proofs) != 1 {
		t.Errorf("%+v, all %t", proofs, all)
	}
	again := apply(t, s, SetNodeState{Node: "b", BootID: "b1", State: NodeDown, LastHeartbeat: s.Now})
	if _, all := again.ClientProofs("b1"); all {
		t.Error("it was heard after that fence had ended")
	}
	more := apply(t, s, EndLostGrant{Service: "one", Epoch: 1}, GrantService{Service: "two", Node: "b", BootID: "b1", Cause: CauseStart}, downB)
	if _, all := more.ClientProofs("b1"); all {
		t.Error("it holds another service by now")
	}
	if _, all := s.ClientProofs("c1"); all {
		t.Error("c holds nothing: there is nothing to prove, and nothing proven")
	}
}

// TestIdleNodeHasNoClients: a dead node without grants has no clients to cut off. That counts only
// after its power could not be proven off. Otherwise the node would count as fenced while it is
// about to be switched off and on again.
func TestIdleNodeHasNoClients(t *testing.T) {
	idle := func(state FenceState, nodeState NodeState, holds bool) State {
		s := State{Nodes: map[NodeName]Node{"c": {Name: "c", BootID: "c1", State: nodeState}}, Fences: []Fence{{BootID: "c1", State: state}}}
		if holds {
			s.Services = map[ServiceName]Service{"one": {Grant: &Grant{Node: "c", BootID: "c1"}}}
		}
		return s
	}
	lost := func(proofs ...Proof) State {
		s := idle(FenceFailed, NodeDown, false)
		s.Services = map[ServiceName]Service{"one": {Name: "one", LostClients: []Client{{Node: "c", BootID: "c1", Epoch: 3}}}}
		s.Fences = append([]Fence{{BootID: "c1", State: FenceFailed, Proofs: proofs}}, s.Fences...)
		return s
	}
	for _, c := range []struct {
		s    State
		want bool
	}{
		{lost(), false},
		{lost(Proof{Kind: ProofStorage, BootID: "c1", Service: "one", Epoch: 3}), true},
		{idle(FenceFailed, NodeDown, false), true},
		{idle(FenceRequested, NodeDown, false), false},
		{idle(FenceFailed, NodeOnline, false), false},
		{idle(FenceFailed, NodeDown, true), false},
	} {
		if _, all := c.s.ClientProofs("c1"); all != c.want {
			t.Errorf("%+v: proven %t", c.s, all)
		}
	}
}

// TestFenceRemovedNode: Pacemaker starts nothing while its fence is refused, so that the error must
// say what else helps.
func TestFenceRemovedNode(t *testing.T) {
	s := managedTestState(t, Leave{Node: "c"})
	_, err := Apply(s, Entry{At: s.Now, Command: AddRequest{RequestKind: RequestFence, Node: "c", By: "fence_keepone"}})
	if !errors.Is(err, ErrUnknown) || !strings.Contains(err.Error(), "stonith_admin --confirm c") {
		t.Error(err)
	}
}

// TestFenceWithoutBMC: if Pacemaker accepts that storage clients are cut off, a silent node without
// a BMC needs no operator.
func TestFenceWithoutBMC(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*State)
		by     string
		live   Liveness
		taken  bool
		want   bool
	}{
		"a silent witness":        {func(*State) {}, FenceAgent, LiveDown, true, true},
		"it is heard":             {func(*State) {}, FenceAgent, LiveOnline, true, false},
		"an operator requests it": {func(*State) {}, "op", LiveDown, false, false},
		"clients are not enough":  {func(s *State) { s.Spec.ClientScope = false }, FenceAgent, LiveDown, false, false},
		"in an old log":           {func(s *State) { s.Level = levelFenceWithoutBMC - 1 }, FenceAgent, LiveDown, false, false},
	} {
		s := managedTestState(t)
		s.Spec.ClientScope = true
		s.Spec.Nodes = slices.Clone(s.Spec.Nodes)
		s.Spec.Node("w").BMC = nil
		c.change(&s)
		next, err := Apply(s, Entry{At: s.Now, Command: AddRequest{RequestKind: RequestFence, Node: "w", By: c.by}})
		if (err == nil) != c.taken {
			t.Errorf("%s: %v", name, err)
		}
		if err != nil {
			continue
		}
		v := online(s, "a")
		v.Nodes["w"] = NodeView{Live: c.live, BootID: "w1"}
		s = decideAndApply(t, next, v)
		if f := s.openFence("w1"); (f != nil) != c.want || f != nil && (f.MayPowerOff || !f.WholeNode) {
			t.Errorf("%s: fence %+v", name, f)
		}
		if !c.want {
			continue
		}
		s = apply(t, s, EndAttempt{Fence: lastFenceID(s), Attempt: 1, Note: "bmc: none"})
		if _, all := s.ClientProofs("w1"); !all {
			t.Errorf("%s: it held nothing, and that is not enough", name)
		}
	}
}
