package core

import (
	"fmt"
	"testing"
	"time"
)

func TestRepeatedProofIsKeptOnce(t *testing.T) {
	both := OrderFence{Node: "b", BootID: "b1", WholeNode: true, Targets: []Target{
		{Service: "one", Epoch: 1, LeaseOver: true}, {Service: "two", Epoch: 1, LeaseOver: true},
	}}
	ofTwo := func(x *situation) { commit(storageProof(x.fence().ID, "b1", "two", 1))(x) }
	checkValues(t, func(x *situation) string { return kindsOf(x.fence()) }, variants[string]{
		"the same again":  expect("[storage]", storageCutOff, storageCutOff),
		"another service": expect("[storage storage]", storageCutOff, ofTwo),
		"another kind":    expect("[bmc-off storage]", withPolicy("both"), commit(offProofB), storageCutOff),
	}, commit(twoOnB, both))
}

func TestFenceIsConfirmedByWhatItsGrantsNeed(t *testing.T) {
	checkValues(t, func(x *situation) FenceState { return x.fence().State }, variants[FenceState]{
		"storage":                      expect(FenceConfirmed, storageCutOff),
		"storage, for the whole node":  expect(FenceRequested, forWholeNode, storageCutOff),
		"off, for the whole node":      expect(FenceConfirmed, forWholeNode, commit(offProofB)),
		"off, which is not enough":     expect(FenceRequested, withPolicy("both"), commit(offProofB)),
		"the same, but it has vacated": expect(FenceConfirmed, withPolicy("both"), commit(vacate, offProofB)),
	}, commit(fenceOver))
}

// I3: a proof about an earlier grant on the same boot says nothing about the writes of this one.
func TestContainedGrantNeedsItsOwnStorageProof(t *testing.T) {
	about := func(epoch Epoch) step { return editFence(func(f *Fence) { f.Proofs[0].Epoch = epoch }) }
	checkValues(t, func(x *situation) bool {
		_, off := x.s.FencedOff(x.one())
		return off
	}, variants[bool]{
		"its own":        expect(true, about(1)),
		"an earlier one": expect(false, about(0)),
	}, bmcOnly, commit(contained, fenceOver), storageCutOff)
}

func TestWatchdogPolicyAlsoUsesStorage(t *testing.T) {
	for want, proofs := range map[string][]ProofKind{
		"[bmc-off]":          {ProofBMCOff},
		"[watchdog storage]": {ProofWatchdog},
		"[storage watchdog]": {ProofStorage, ProofWatchdog},
	} {
		x := newSituation(t, editSpec(func(s *Spec) { s.Fencing.Proofs = proofs }))
		if got := fmt.Sprint(x.s.ProofStatus("b1", targetOne).Missing); got != want {
			t.Errorf("a policy of %v misses %s, want %s", proofs, got, want)
		}
	}
}

func TestWatchdogProofIsAddedOnceAndOnlyIfAccepted(t *testing.T) {
	add := func(x *situation) { x.s = x.after(func(d *decider) { d.addWatchdogProofs(x.fence()) }).s }
	ofTwo := editFence(func(f *Fence) { f.Proofs = []Proof{{Kind: ProofWatchdog, BootID: "b1", Service: "two", Epoch: 1}} })
	checkValues(t, func(x *situation) string {
		return x.proposed(func(d *decider) { d.addWatchdogProofs(x.fence()) })
	}, variants[string]{
		"accepted":                expect("AddProof", withPolicy("strict")),
		"not accepted":            expect(""),
		"added already":           expect("", withPolicy("strict"), add),
		"added for another grant": expect("AddProof", withPolicy("strict"), ofTwo),
		"after the storage proof": expect("AddProof", withPolicy("strict"), storageCutOff),
	}, commit(SetWatchdog{Node: "b", BootID: "b1", Watchdog: time.Second}, downB, fenceOver), elapse(time.Minute))
}

func TestIdleNodeIsOneWithoutGrantsAndClients(t *testing.T) {
	client := func(name NodeName) step {
		return editOne(func(svc *Service) { svc.LostClients = []Client{{Node: name, BootID: "old", Epoch: 1}} })
	}
	checkValues(t, func(x *situation) bool {
		_, all := x.s.ClientProofs("c1")
		return all
	}, variants[bool]{
		"another node has the grant": expect(true),
		"it has a grant":             expect(false, editGrant(func(g *Grant) { g.Node, g.BootID = "c", "c1" })),
		"it left a client":           expect(false, client("c")),
		"another node left a client": expect(true, client("a")),
	}, commit(downC, powerOffC), fenceIs(FenceFailed))
}

// I6: only a storage proof shows that the clients are cut off.
func TestPowerOffCutsOffNoClient(t *testing.T) {
	x := newSituation(t, commit(offProofB))
	if x.s.clientsCutOff(x.one()) {
		t.Error("a bmc-off proof counts as a storage proof")
	}
}

func TestLastProofIsOfTheFencedBoot(t *testing.T) {
	checkValues(t, func(x *situation) [3]bool {
		_, last := x.s.LastProof("c")
		_, node := x.s.FencedNode(x.v, "c")
		_, host := x.s.FencedHost("c")
		return [3]bool{last, node, host}
	}, variants[[3]bool]{
		"a fenced member":    expect([3]bool{true, true, false}),
		"it is not fenced":   expect([3]bool{}, nodeIs("c", NodeDown)),
		"it has been a node": expect([3]bool{}, commit(Leave{Node: "c"})),
	}, commit(downC, offProofC), lost("c"))
}

func TestMachineThatWasSwitchedOnMayBeBooting(t *testing.T) {
	seenOn := func(x *situation) { x.v.Nodes["a"].Report.SeenOn = map[NodeName]Time{"c": x.s.Now.Add(1)} }
	stored := func(x *situation) { x.s = x.after((*decider).updateRefutations).s }
	checkValues(t, func(x *situation) bool { return x.s.MayBeBooting(x.v, "c", x.s.Now) }, variants[bool]{
		"off":                    expect(false, commit(offProofC)),
		"never proven off":       expect(false, seenOn),
		"on, and not stored yet": expect(true, commit(offProofC), elapse(time.Hour), seenOn),
		"on for a short time":    expect(true, commit(offProofC), seenOn, stored, elapse(time.Minute)),
		"on for too long":        expect(false, commit(offProofC), seenOn, stored, elapse(slowBootTime)),
	}, lost("c"))
}

func TestOffNodeNeedsABMCOrAnOperator(t *testing.T) {
	checkValues(t, func(x *situation) int { return len(x.s.OffNodes()) }, variants[int]{
		"the BMC":  expect(1),
		"a person": expect(1, editFence(func(f *Fence) { f.Proofs[0].Kind = ProofHuman })),
		"a reboot": expect(0, editFence(func(f *Fence) { f.Proofs[0].Kind = ProofRebooted })),
	}, commit(offProofC))
}

// I3: a machine that joined under the name of a lost holder proves nothing about it.
func TestRebootOfALostHolderProvesItsClientsGone(t *testing.T) {
	event := func(e Event) step { return func(x *situation) { x.s.History = append(x.s.History, e) } }
	joined := event(Event{Kind: EventMember, Node: "b"})
	checkValues(t, func(x *situation) string {
		return x.proposed(func(d *decider) { d.proveLostClientsOff(x.one()) })
	}, variants[string]{
		"the same machine":            expect("AddProof"),
		"proven already":              expect("", commit(offProofB)),
		"another node has joined":     expect("AddProof", event(Event{Kind: EventMember, Node: "c"})),
		"a new machine":               expect("", joined),
		"the same, with a new grant":  expect("", joined, event(Event{Kind: EventGrant, Service: "one", Epoch: 2})),
		"the same, another service":   expect("", joined, event(Event{Kind: EventGrant, Service: "two", Epoch: 1})),
		"the same, with a late event": expect("", joined, event(Event{Kind: EventFence, Service: "one", Epoch: 1})),
	}, commit(fenceOver), storageCutOff, commit(endLost), rebooted("b", "b2"))
}

func TestLeaseRenewable(t *testing.T) {
	checkValues(t, func(x *situation) bool { return x.s.LeaseRenewable("one") }, variants[bool]{
		"running":                    expect(true),
		"vacated":                    expect(false, commit(vacate)),
		"contained":                  expect(false, commit(contained)),
		"of an earlier boot":         expect(false, rebooted("b", "b2")),
		"proven off":                 expect(false, commit(offProofB)),
		"a target":                   expect(false, commit(fenceB)),
		"an earlier grant is target": expect(true, commit(fenceB), editFence(func(f *Fence) { f.Targets = []Target{{Service: "one"}} })),
	})
}
