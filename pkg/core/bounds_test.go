package core

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"
)

func deepCopy[T any](t *testing.T, v T) T {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	var c T
	if err := json.Unmarshal(b, &c); err != nil {
		t.Fatal(err)
	}
	return c
}

func mustEqual[T any](t *testing.T, what string, want, got T) {
	t.Helper()
	w, err := json.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}
	g, err := json.Marshal(got)
	if err != nil {
		t.Fatal(err)
	}
	if string(w) != string(g) {
		t.Errorf("%s:\nwant %s\ngot  %s", what, w, g)
	}
}

// TestBounds: State stays bounded. Open entries are never removed, nor are proofs about a boot that
// has a grant.
func TestBounds(t *testing.T) {
	s := testState(t)
	s.Spec.Fencing = policies["both"] // one proof alone does not end the grant, so it must be kept
	s = apply(t, s, offProofB, AddRequest{RequestKind: RequestDrain, Node: "c"})
	first := lastFenceID(s)
	for i := range 3 * MaxEvents {
		s = apply(t, s, BlockService{Service: "two", Reason: string(rune('a' + i%26))})
	}
	for range 2 * maxFences {
		s = apply(t, s, OrderFence{Node: "a", BootID: "a1"})
		s = apply(t, s, CloseFence{Fence: lastFenceID(s)}, AddRequest{RequestKind: RequestStart, Service: "two"}, AddRequest{RequestKind: RequestStop, Service: "two"})
		for _, r := range s.Requests {
			if r.State == RequestOpen && r.Kind != RequestDrain {
				s = apply(t, s, AnswerRequest{Request: r.ID, State: RequestDone})
			}
		}
	}
	if len(s.History) > MaxEvents || len(s.Fences) > maxFences+2*len(s.Nodes) || len(s.Requests) > maxRequests {
		t.Errorf("not bounded: %d events, %d fences, %d requests", len(s.History), len(s.Fences), len(s.Requests))
	}
	if s.Fences[0].ID != first || len(s.proofs("b1")) != 1 {
		t.Error("the proof about a holder was dropped")
	}
	if s.Requests[0].Kind != RequestDrain {
		t.Error("an open request was dropped")
	}
	for range 3 * maxFailures {
		run := s.Services["one"].Grant.Run
		s = apply(t, s, RunFailed{Service: "one", Epoch: 1, BootID: "b1", Run: run}, Restart{Service: "one", Epoch: 1, Run: run})
	}
	if n := len(s.Services["one"].Failures); n > maxFailures {
		t.Errorf("%d failures are kept", n)
	}
}

func TestBackoff(t *testing.T) {
	r := RestartSpec{Backoff: time.Second, MaxBackoff: 5 * time.Second}
	for failures, want := range map[int]time.Duration{0: 0, 1: 0, 2: 1e9, 3: 2e9, 4: 4e9, 5: 5e9, 50: 5e9, 1000: 5e9} {
		if got := r.backoff(failures); got != want {
			t.Errorf("after %d failures: %s, want %s", failures, got, want)
		}
	}
}

func TestDurationBetween(t *testing.T) {
	for _, c := range []struct {
		a, b Time
		want time.Duration
	}{{0, 5, 0}, {5, 0, 0}, {7, 5, 0}, {5, 7, 2}} {
		if got := durationBetween(c.a, c.b); got != c.want {
			t.Errorf("span(%d, %d) = %d", c.a, c.b, got)
		}
	}
}

func TestAccepts(t *testing.T) {
	is := func(kinds ...ProofKind) (all []Proof) {
		for _, k := range kinds {
			all = append(all, Proof{Kind: k, BootID: "b1", Service: "one", Epoch: 3})
		}
		return all
	}
	for name, c := range map[string]struct {
		policy string
		proofs []Proof
		want   bool
	}{
		"nothing":                  {"default", nil, false},
		"bmc":                      {"default", is(ProofBMCOff), true},
		"storage":                  {"default", is(ProofStorage), true},
		"watchdog is not named":    {"default", is(ProofWatchdog), false},
		"bmc-only: storage":        {"bmc-only", is(ProofStorage), false},
		"bmc-only: rebooted":       {"bmc-only", is(ProofRebooted), true},
		"bmc-only: human":          {"bmc-only", is(ProofHuman), true},
		"both: one":                {"both", is(ProofBMCOff), false},
		"both: the other":          {"both", is(ProofStorage), false},
		"both: both":               {"both", is(ProofBMCOff, ProofStorage), true},
		"both: twice the same":     {"both", is(ProofStorage, ProofStorage), false},
		"storage: bmc":             {"storage", is(ProofBMCOff), false},
		"strict: watchdog alone":   {"strict", is(ProofWatchdog), false},
		"strict: storage alone":    {"strict", is(ProofStorage), false},
		"strict: both of them":     {"strict", is(ProofStorage, ProofWatchdog), true},
		"strict: bmc":              {"strict", is(ProofBMCOff), true},
		"another instance":         {"default", []Proof{{Kind: ProofBMCOff, BootID: "b2"}}, false},
		"human, another instance":  {"default", []Proof{{Kind: ProofHuman, BootID: "b2"}}, false},
		"storage, another epoch":   {"default", []Proof{{Kind: ProofStorage, BootID: "b1", Service: "one", Epoch: 2}}, false},
		"storage, another service": {"default", []Proof{{Kind: ProofStorage, BootID: "b1", Service: "two", Epoch: 3}}, false},
		"an empty policy":          {"none", is(ProofBMCOff, ProofStorage), false},
	} {
		if got := policies[c.policy].Accepts(c.proofs, "b1", "one", 3); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
	if (Policy{Require: RequireAll}).Accepts(is(ProofBMCOff), "b1", "one", 3) {
		t.Error("all of nothing is nothing")
	}
}

// TestProofOfEachMachineIsKept: the cluster document may have 100 hosts, and all may have been fenced. OpenNebula's VMs
// start elsewhere only with the proof of their host. The same goes for a node that is off for months.
func TestProofOfEachMachineIsKept(t *testing.T) {
	s := hostState(t)
	spec := s.Spec
	spec.Hosts = nil
	for i := range 100 {
		spec.Hosts = append(spec.Hosts, HostSpec{Name: NodeName(fmt.Sprintf("kvm%d", i)), BMC: &BMCSpec{Address: fmt.Sprintf("bmc%d", i)}})
	}
	s = apply(t, s, Configure{Expect: s.Document.Version, Document: s.Document, Spec: spec})
	prove := func(name NodeName, boot BootID) {
		s = apply(t, s, OrderFence{Node: name, BootID: boot, WholeNode: true})
		s = apply(t, s, AddProof{Fence: lastFenceID(s), Proof: Proof{Kind: ProofBMCOff, BootID: boot, By: "a", Reading: "off"}})
	}
	prove("c", "c1")
	for _, host := range spec.Hosts {
		prove(host.Name, BootID(hostBootPrefix+string(host.Name)+":1"))
	}
	for range 2 * maxFences { // others, which end without a proof
		s = apply(t, s, OrderFence{Node: "a", BootID: "a1"})
		s = apply(t, s, CloseFence{Fence: lastFenceID(s)})
	}
	for _, host := range spec.Hosts {
		if _, fenced := s.FencedHost(host.Name); !fenced {
			t.Errorf("keepone has forgotten that %s is proven off", host.Name)
		}
	}
	if _, fenced := s.FencedNode(View{}, "c"); !fenced {
		t.Error("keepone has forgotten that c is proven off")
	}
	if len(s.Fences) > maxFences+2*(len(s.Nodes)+len(spec.Hosts)) {
		t.Errorf("%d fences are kept", len(s.Fences))
	}
	spec.Hosts = spec.Hosts[:1]
	s = apply(t, s, Configure{Expect: s.Document.Version, Document: s.Document, Spec: spec})
	if len(s.Fences) > maxFences+2*(len(s.Nodes)+1) {
		t.Errorf("%d fences are kept after the hosts were removed", len(s.Fences))
	}
}
