package core

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// TestWatchdogProof: the proof is refused if any one of its conditions is missing (I3).
func TestWatchdogProof(t *testing.T) {
	armed := SetWatchdog{Node: "b", BootID: "b1", Watchdog: 10 * time.Second}
	over := func(s State) Command { return ConfirmLeaseEnd{Fence: lastFenceID(s), Services: []ServiceName{"one"}} }
	for name, c := range map[string]struct {
		before []Command
		over   bool
		after  time.Duration // after the end of the lease
		change func(*Proof)
		want   error
	}{
		"all is so":                     {[]Command{armed, downB, fenceB}, true, 14 * time.Second, nil, nil},
		"the end came with the order":   {[]Command{armed, downB, fenceOver}, false, 14 * time.Second, nil, nil},
		"its time is not over":          {[]Command{armed, downB, fenceB}, true, 13500 * time.Millisecond, nil, ErrUnproven},
		"the lease may live":            {[]Command{armed, downB, fenceB}, false, time.Hour, nil, ErrUnproven},
		"none was armed":                {[]Command{downB, fenceB}, true, time.Hour, nil, ErrUnproven},
		"armed when the lease was over": {[]Command{fenceOver, armed, downB}, false, time.Hour, nil, ErrUnproven},
		"it is heard":                   {[]Command{armed, fenceB}, true, time.Hour, nil, ErrUnproven},
		"offered maintenance":           {[]Command{armed, maintain, AcceptMaintenance{Node: "b", BootID: "b1"}, downB, fenceB}, true, time.Hour, nil, ErrUnproven},
		"of another grant":              {[]Command{armed, downB, fenceB}, true, time.Hour, func(p *Proof) { p.Epoch = 2 }, ErrUnproven},
		"of another service":            {[]Command{armed, downB, fenceB}, true, time.Hour, func(p *Proof) { p.Service = "two" }, ErrUnproven},
		"another boot was armed": {
			[]Command{Boot{Node: "b", BootID: "b2"}, SetWatchdog{Node: "b", BootID: "b2", Watchdog: 10 * time.Second}, SetNodeState{Node: "b", BootID: "b2", State: NodeDown}, fenceB},
			true, time.Hour, nil, ErrUnproven,
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := testState(t, c.before...)
			if c.over {
				s = apply(t, s, over(s))
			}
			p := Proof{Kind: ProofWatchdog, BootID: "b1", Service: "one", Epoch: 1, By: "a"}
			if c.change != nil {
				c.change(&p)
			}
			if _, err := Apply(s, Entry{At: s.Now.Add(c.after), Command: AddProof{Fence: lastFenceID(s), Proof: p}}); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
		})
	}
}

// TestWatchdogCountsOnce: the time counts from the first confirmation that the lease has ended,
// however many attempts follow.
func TestWatchdogCountsOnce(t *testing.T) {
	s := testState(t, SetWatchdog{Node: "b", BootID: "b1", Watchdog: 10 * time.Second}, downB, fenceOver)
	since := s.Fences[0].Targets[0].LeaseOverSince
	s = apply(t, s, AssignFence{Fence: lastFenceID(s), Attempt: 1, Targets: fenceOver.Targets}, ConfirmLeaseEnd{Fence: lastFenceID(s), Services: []ServiceName{"one"}})
	if got := s.Fences[0].Targets[0].LeaseOverSince; got != since || since == 0 {
		t.Errorf("counted from %v, not from %v", got, since)
	}
}

// TestWatchdogIsNoNodeProof: the node may still be up, so that the proof neither marks it as fenced
// nor confirms the fence of a whole node. Its last writes may still arrive, so that its client has
// to be cut off too.
func TestWatchdogIsNoNodeProof(t *testing.T) {
	spec := testSpec("a b c w+w", "one", "two")
	spec.Fencing = policies["strict"]
	order := fenceOver
	order.WholeNode = true
	s := testState(t, SetWatchdog{Node: "a", BootID: "a1", Watchdog: time.Second}, SetWatchdog{Node: "b", BootID: "b1", Watchdog: time.Second},
		SetWatchdog{Node: "c", BootID: "c1", Watchdog: time.Second}, Configure{Expect: 1, Spec: spec}, downB, order)
	s.Now = s.Now.Add(time.Minute)
	s = apply(t, s, AddProof{Fence: lastFenceID(s), Proof: Proof{Kind: ProofWatchdog, BootID: "b1", Service: "one", Epoch: 1}})
	if _, err := Apply(s, Entry{At: s.Now, Command: endLost}); !errors.Is(err, ErrUnproven) {
		t.Errorf("the watchdog alone is enough: %v", err)
	}
	s = apply(t, s, storageProof(lastFenceID(s), "b1", "one", 1))
	if f := s.Fences[0]; !f.Open() || s.Nodes["b"].State == NodeFenced || s.provenOff("b1") {
		t.Errorf("it counts for the whole node: %+v", f)
	}
	if s = apply(t, s, endLost); s.Services["one"].LastGrant.Proof != ProofWatchdog {
		t.Errorf("lost by %q", s.Services["one"].LastGrant.Proof)
	}
}

// TestMayRenewLease: a heartbeat is acknowledged only if its watchdog is at least as good as the
// committed one.
func TestMayRenewLease(t *testing.T) {
	for _, c := range []struct {
		committed, said time.Duration
		want            bool
	}{{0, 0, true}, {0, 10, true}, {10, 10, true}, {10, 5, true}, {10, 0, false}, {10, 11, false}} {
		if got := (Node{Watchdog: c.committed}).MayRenewLease(c.said); got != c.want {
			t.Errorf("%+v: %t", c, got)
		}
	}
}

// TestWatchdogPolicyNeedsWatchdogs: a policy that newly requires watchdogs is refused with the
// names of the nodes without one. A document that already required them can be applied again.
func TestWatchdogPolicyNeedsWatchdogs(t *testing.T) {
	s := testState(t, SetWatchdog{Node: "a", BootID: "a1", Watchdog: time.Second})
	spec := s.Spec
	spec.Fencing = policies["strict"]
	strict := Configure{Expect: s.Document.Version, Spec: spec}
	if _, err := Apply(s, Entry{Command: strict}); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "armed on b, c:") {
		t.Errorf("got %v", err)
	}
	s = apply(t, s, SetWatchdog{Node: "b", BootID: "b1", Watchdog: time.Second}, SetWatchdog{Node: "c", BootID: "c1", Watchdog: time.Second}, strict,
		SetWatchdog{Node: "c", BootID: "c1"})
	strict.Expect++
	apply(t, s, strict)
	if _, err := Apply(State{}, Entry{Command: Init{Cluster: "x", Spec: spec}}); !errors.Is(err, ErrRefused) {
		t.Errorf("a cluster is founded on watchdogs: %v", err)
	}
}
