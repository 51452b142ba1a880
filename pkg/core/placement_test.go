package core

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// TestUnfitReason has the reasons why a node can't take a service now.
func TestUnfitReason(t *testing.T) {
	report := func(change func(r *Report)) func(*State, *NodeView) {
		return func(_ *State, v *NodeView) {
			r := *v.Report
			change(&r)
			v.Report = &r
		}
	}
	state := func(state NodeState) func(*State, *NodeView) {
		return func(s *State, _ *NodeView) {
			node := s.Nodes["c"]
			node.State = state
			s.Nodes["c"] = node
		}
	}
	for name, c := range map[string]struct {
		change func(*State, *NodeView)
		want   string
	}{
		"well":                     {func(*State, *NodeView) {}, ""},
		"the document excludes it": {func(s *State, _ *NodeView) { s.Spec.Services[0].Nodes = []NodeName{"a", "b"} }, "not eligible according to the cluster document"},
		"no member":                {func(s *State, _ *NodeView) { delete(s.Nodes, "c") }, "has not joined"},
		"fenced, and heard":        {state(NodeFenced), "fenced; it has to reboot first"},
		"silent":                   {func(_ *State, v *NodeView) { v.Live = LiveSuspect }, "no heartbeats"},
		"silent since it joined": {func(s *State, v *NodeView) {
			state(NodeNew)(s, v)
			v.Live = LiveDown
		}, "no heartbeats"},
		"down for State":              {state(NodeDown), "no heartbeats, down"},
		"new":                         {state(NodeNew), "it has rebooted and not reported yet"},
		"heard as another boot":       {func(_ *State, v *NodeView) { v.BootID = "c2" }, "it has rebooted and not reported yet"},
		"drained":                     {func(s *State, _ *NodeView) { *s = apply(t, *s, AddRequest{RequestKind: RequestDrain, Node: "c"}) }, "standby"},
		"its guard misses the daemon": {func(_ *State, v *NodeView) { v.Daemon = false }, "its daemon does not respond"},
		"no report":                   {func(_ *State, v *NodeView) { v.Report = nil }, "its daemon does not respond"},
		"a report of its last boot":   {report(func(r *Report) { r.BootID = "c0" }), "its daemon does not respond"},
		"being fenced":                {func(s *State, _ *NodeView) { *s = apply(t, *s, OrderFence{Node: "c", BootID: "c1"}) }, "being fenced"},
		"it can't open the image":     {report(func(r *Report) { r.Ready = map[ServiceName]Ready{"one": {Reason: "Ceph does not answer"}} }), "Ceph does not answer"},
		"it has not tried":            {report(func(r *Report) { r.Ready = nil }), "it has not checked the image yet"},
		"an older document":           {report(func(r *Report) { r.DocumentDigest = "old" }), "it still uses an older cluster document"},
		"leftovers":                   {report(func(r *Report) { r.Holds = []Target{{Service: "one"}} }), "an earlier start has not been cleaned up"},
		"leftovers, with their name": {report(func(r *Report) {
			r.Holds, r.Leftovers = []Target{{Service: "one"}}, map[ServiceName]string{"one": "a mount"}
		}), "an earlier start has not been cleaned up: a mount"},
		"it could not be fenced": {func(s *State, _ *NodeView) {
			s.Spec.Fencing = policies["careful"]
			s.Spec.Node("c").BMC = nil
		}, "could not be fenced if it were lost: "},
	} {
		t.Run(name, func(t *testing.T) {
			s := testState(t, vacate)
			s.Now = s.Now.Add(time.Minute)
			v := online(s, "a")
			node := v.Nodes["c"]
			c.change(&s, &node)
			v.Nodes["c"] = node
			d := &decider{s: s, v: v, now: s.Now}
			got := d.ineligibleReason(s.Services["one"], "c")
			if rest, found := strings.CutPrefix(got, c.want); !found || rest != "" && !strings.HasSuffix(c.want, ": ") {
				t.Errorf("%q, want %q", got, c.want)
			}
		})
	}
}

// TestNoOtherNode: a cluster of one node can't move its service, and a move to a certain node ends
// on no other one.
func TestNoOtherNode(t *testing.T) {
	s := testState(t)
	d := &decider{s: s, v: online(s, "a"), now: s.Now}
	move := Service{Name: "one", Grant: s.Services["one"].Grant, Move: &Move{From: "b", To: "a"}}
	if got := d.moveDestinations(move); !slices.Equal(got, []NodeName{"a"}) {
		t.Errorf("to a: could go to %v", got)
	}
	move.Move.To = "w"
	if got := d.moveDestinations(move); len(got) != 0 {
		t.Errorf("to the witness: could go to %v", got)
	}
	d.v.Nodes["a"], d.v.Nodes["c"] = NodeView{}, NodeView{}
	if found, why := d.candidates(s.Services["one"], "b"); len(found) != 0 || why != "a, c: no heartbeats" {
		t.Errorf("the others are silent: %v, %q", found, why)
	}
	d.s.Spec.Nodes = d.s.Spec.Nodes[1:2]
	if found, why := d.candidates(s.Services["one"], "b"); len(found) != 0 || why != "the cluster has no other node" {
		t.Errorf("alone: %v, %q", found, why)
	}
}

// TestMaySoonBeFenced: a node that has to be fenced, or may have to be, should not lead, because it
// can't order its own fence.
func TestMaySoonBeFenced(t *testing.T) {
	for name, c := range map[string]struct {
		first []Command
		want  bool
	}{
		"it holds a service":             {nil, false},
		"the service is to move":         {[]Command{switchover}, false},
		"an operator calls it lost":      {[]Command{AddRequest{RequestKind: RequestFailover, Service: "one"}}, true},
		"it is to release the service":   {[]Command{release}, true},
		"a fence is requested":           {[]Command{AddRequest{RequestKind: RequestFence, Node: "b"}}, true},
		"a fence of another node is":     {[]Command{AddRequest{RequestKind: RequestFence, Node: "c"}}, false},
		"the service was lost and moved": {[]Command{AddRequest{RequestKind: RequestFailover, Service: "one"}, offProofB, endLost, grantToC}, false},
	} {
		s := testState(t, c.first...)
		if got := s.maySoonBeFenced("b"); got != c.want {
			t.Errorf("%s: may be fenced %t", name, got)
		}
		if s.maySoonBeFenced("a") {
			t.Errorf("%s: a may be fenced", name)
		}
	}
}
