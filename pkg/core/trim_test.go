package core

import (
	"slices"
	"testing"
)

// I3: a fence that is still needed survives any number of newer ones.
func TestOldestFenceIsDroppedUnlessItIsNeeded(t *testing.T) {
	offProof := editFence(func(f *Fence) { f.Proofs = []Proof{{Kind: ProofBMCOff, BootID: f.BootID}} })
	of := func(name NodeName) step { return editFence(func(f *Fence) { f.Node = name }) }
	lostClient := editOne(func(svc *Service) { svc.LostClients = []Client{{Node: "c", BootID: "c0"}} })
	checkValues(t, func(x *situation) bool {
		for i := range 2 * maxFences {
			x.s.Fences = append(x.s.Fences, Fence{ID: uint64(1000 + i), Node: "c", BootID: "c1", State: FenceObsolete})
		}
		commit(AddEvent{EventKind: EventVolume, Reason: "any change"})(x)
		return x.s.Fences[0].ID == 999
	}, variants[bool]{
		"closed":                          expect(false),
		"open":                            expect(true, fenceIs(FenceFailed)),
		"its boot has a grant":            expect(true, editFence(func(f *Fence) { f.BootID = "b1" })),
		"its boot left a client":          expect(true, lostClient),
		"the same below level 8":          expect(false, lostClient, atLevel(levelLostClients-1)),
		"another boot left a client":      expect(false, lostClient, editFence(func(f *Fence) { f.BootID = "c00" })),
		"the newest proof of its node":    expect(true, offProof),
		"the same below level 14":         expect(false, offProof, atLevel(levelHosts)),
		"the newest fence of a node":      expect(true, of("w")),
		"the newest fence of a host":      expect(true, of("kvm7")),
		"the newest of a removed machine": expect(false, of("removed")),
	}, func(x *situation) { x.s.Fences = []Fence{{ID: 999, Node: "c", BootID: "c0", State: FenceConfirmed}} })
}

func TestOldestClosedRequestsAreDropped(t *testing.T) {
	x := newSituation(t, commit(drainB))
	for i := range maxRequests + 1 {
		x.s.Requests = append(x.s.Requests, Request{ID: uint64(1000 + i), State: RequestDone})
	}
	commit(AddEvent{EventKind: EventVolume, Reason: "any change"})(x)
	if got := x.s.Requests; len(got) != maxRequests || got[0].Kind != RequestDrain || got[1].ID != 1002 {
		t.Errorf("%d requests are kept, the first ones are %+v", len(got), got[:2])
	}
}

func TestExpiredTokensAreDropped(t *testing.T) {
	x := newSituation(t, commit(invitation, IssueToken{ID: "brief", Hash: "h", Node: "c", For: 1}, tokenC))
	if got := sortedKeys(x.s.Tokens); slices.Contains(got, "brief") || !slices.Contains(got, invitation.ID) {
		t.Errorf("the tokens are %v", got)
	}
}
