package core

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestChangeLostVolume: a service whose volume was lost with its holder can get another volume or
// be removed, after the holder is proven off.
func TestChangeLostVolume(t *testing.T) {
	cut := func(t *testing.T, more ...Command) State {
		s := testState(t, downB, fenceOver)
		s = apply(t, s, storageProof(lastFenceID(s), "b1", "one", 1), endLost)
		return apply(t, s, more...)
	}
	reboot := []Command{Boot{Node: "b", BootID: "b2"}, AddProof{Node: "b", Proof: Proof{Kind: ProofRebooted, BootID: "b1"}}}
	other := otherVolume(VolumeSpec{Pool: "restored", Image: "one"})
	removed := testSpec("a b c w+w", "two")
	for name, c := range map[string]struct {
		s    State
		want string // part of the error; empty: accepted
	}{
		"the BMC reports off":     {testState(t, offProofB, endLost), ""},
		"an operator confirms it": {testState(t, downB, confirmB, endLost), ""},
		"it has rebooted":         {cut(t, reboot...), ""},
		"cut off, and down":       {cut(t), "`keepone fence confirm b`"},
		"cut off, then a word":    {cut(t, confirmB), ""},
		"cut off, and back":       {cut(t, Boot{Node: "b", BootID: "b2"}), "start and stop the service"},
		"not lost yet":            {testState(t, downB), "service \"one\""},
	} {
		for what, spec := range map[string]Spec{"another volume": other, "taken out": removed} {
			is, err := Apply(c.s, Entry{At: c.s.Now, Command: &Configure{Expect: 1, Spec: spec}})
			switch {
			case c.want != "":
				if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), c.want) {
					t.Errorf("%s, %s: %v, want %s", name, what, err, c.want)
				}
			case err != nil:
				t.Errorf("%s, %s: %v", name, what, err)
			case len(is.Services["one"].LostClients) != len(spec.Services)-1:
				t.Errorf("%s, %s: %+v left to cut off", name, what, is.Services["one"].LostClients)
			}
		}
	}
	s := testState(t, offProofB, endLost)
	s.Level = levelLostClients - 1
	for what, spec := range map[string]Spec{"another volume": other, "taken out": removed} {
		if _, err := Apply(s, Entry{At: s.Now, Command: Configure{Expect: 1, Spec: spec}}); !errors.Is(err, ErrRefused) {
			t.Errorf("%s: older members refuse that: %v", what, err)
		}
	}
}

// TestLostHolderIsBack: the holder proves that its clients are gone, unless another machine has its
// name now.
func TestLostHolderIsBack(t *testing.T) {
	for name, joins := range map[string]bool{"the same machine": false, "another one": true} {
		s := testState(t, stopOne, downB, fenceOver)
		s = apply(t, s, storageProof(lastFenceID(s), "b1", "one", 1), endLost)
		if joins {
			s = apply(t, s, IssueToken{ID: "t", Hash: "h", Node: "b", For: time.Hour}, Join{Node: "b", Incarnation: "2", TokenID: "t", TokenHash: "h", Level: Level})
		}
		s = apply(t, s, Boot{Node: "b", BootID: "b2"})
		if proofs := decided[AddProof](s, online(s, "a")); (len(proofs) == 1) == joins {
			t.Errorf("%s: %+v", name, proofs)
		}
	}
}

// TestLostClientsKeepProofs: State removes old fences, but not the proofs that a later change of
// the volume needs.
func TestLostClientsKeepProofs(t *testing.T) {
	s := testState(t, offProofB, endLost)
	for range maxFences + 9 {
		s = apply(t, s, OrderFence{Node: "c", BootID: "c1"})
		s = apply(t, s, CloseFence{Fence: lastFenceID(s)})
	}
	if !s.provenOff("b1") {
		t.Error("the proof is forgotten")
	}
}

// TestEachClientIsKept: a start that rolls its volume back has two storage clients. A fence has to
// cut off both (I6).
func TestEachClientIsKept(t *testing.T) {
	s := testState(t, Release{Service: "one", Epoch: 1}, vacate, GrantService{Service: "one", Node: "b", BootID: "b1", Expect: 1})
	for _, address := range []string{"b:2", "b:3"} {
		s = apply(t, s, CommitClient{Service: "one", Epoch: 2, BootID: "b1", Address: address})
	}
	if got := s.Services["one"].Grant.Clients; !slices.Equal(got, []string{"b:2", "b:3"}) {
		t.Errorf("clients %q", got)
	}
}

// TestEachLostClientIsProvenOff: a service was lost with two holders, one after the other. Its volume
// may be changed only when both are proven off (I6).
func TestEachLostClientIsProvenOff(t *testing.T) {
	s := testState(t)
	s.Services["one"] = Service{Name: "one", Epoch: 2, Stopped: true, LostClients: []Client{{Node: "b", BootID: "b1", Epoch: 1}, {Node: "c", BootID: "c1", Epoch: 2}}}
	s = apply(t, s, offProofB)
	if _, err := Apply(s, Entry{Command: Configure{Expect: s.Document.Version, Spec: otherVolume(VolumeSpec{Pool: "one", Image: "other"})}}); !errors.Is(err, ErrRefused) {
		t.Errorf("the volume is changed while c may still write to it: %v", err)
	}
}
