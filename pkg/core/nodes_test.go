package core

import (
	"testing"
	"time"
)

// TestMachines: State keeps the last boot and the newest proof of each machine, however many events and
// fences follow.
func TestMachines(t *testing.T) {
	s := hostState(t, fenceB, AddProof{Fence: 0, Node: "b", Proof: bmcOff})
	off := s.Machines["b"]
	if off.Proof.Kind != ProofBMCOff || off.LastDown() != off.Proof.At || off.Booted == 0 {
		t.Fatalf("after the proof: %+v", off)
	}
	s = apply(t, s, Boot{Node: "b", BootID: "b2"})
	booted := s.Machines["b"]
	if booted.Booted != s.Now || booted.LastDown() != s.Now {
		t.Fatalf("after the boot: %+v", booted)
	}
	s = apply(t, s, hostFenceKVM7)
	host := OrderFence{Node: "kvm7", BootID: newestRequest(s).BootID, Executor: "a", WholeNode: true}
	s = apply(t, s, host)
	s = apply(t, s, AddProof{Fence: lastFenceID(s), Proof: Proof{Kind: ProofBMCOff, BootID: host.BootID}})
	for range 2 * MaxEvents {
		s = apply(t, s, AddEvent{EventKind: EventRepair, Node: "b", Reason: "repair"})
	}
	// An operator confirms much later that an earlier boot is gone. The present one has run on.
	s = apply(t, s, AddProof{Node: "b", Proof: Proof{Kind: ProofHuman, BootID: "b1", By: "op"}})
	if s.Machines["b"].LastDown() != booted.Booted {
		t.Errorf("the boot is forgotten: %+v", s.Machines["b"])
	}
	if kvm := s.Machines["kvm7"]; kvm.Proof.Kind != ProofBMCOff {
		t.Errorf("the proof of the host is forgotten: %+v", kvm)
	}
	spec := s.Spec
	spec.Hosts = nil
	s = apply(t, s, Configure{Expect: s.Document.Version, Document: s.Document, Spec: spec})
	s = apply(t, s, Boot{Node: "c", BootID: "c2"})
	if _, there := s.Machines["kvm7"]; there || len(s.Machines) != len(s.Nodes) {
		t.Errorf("machines that are not in the cluster: %v", s.Machines)
	}
	s.Level, s.Machines = levelOperations-1, nil
	s, err := Apply(s, Entry{At: s.Now.Add(time.Second), Command: Boot{Node: "c", BootID: "c3"}})
	if err != nil || s.Machines != nil {
		t.Errorf("below its level State has %v, %v", s.Machines, err)
	}
}

func TestNodeFromHostName(t *testing.T) {
	t.Parallel()
	for host, want := range map[string]NodeName{
		"n1": "n1", "n1.example.org": "n1", "N1.Example.Org": "n1", "n1.": "n1", "10.0.0.1": "10.0.0.1", "fd00::1": "fd00::1", "": "", "../n1": "../n1",
	} {
		if got := NodeFromHostName(host); got != want {
			t.Errorf("%q is %q, expected %q", host, got, want)
		}
	}
}
