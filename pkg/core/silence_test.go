package core

import (
	"testing"
	"time"
)

func TestNodeKeepsTheBeginningOfItsSilence(t *testing.T) {
	state := func(state NodeState, heard Time) step {
		return commit(SetNodeState{Node: "b", BootID: "b1", State: state, LastHeartbeat: heard})
	}
	checkValues(t, func(x *situation) Time { return x.s.Nodes["b"].LastHeartbeat }, variants[Time]{
		"suspect, then down": expect[Time](1, state(NodeSuspect, 1), state(NodeDown, 2)),
		"not known at first": expect[Time](2, state(NodeSuspect, 0), state(NodeDown, 2)),
		"online again":       expect[Time](0, state(NodeSuspect, 1), state(NodeOnline, 0)),
	})
}

// VMs that were started on a machine after its last heartbeat can't have run there.
func TestMachineRemembersWhenItWasLastHeard(t *testing.T) {
	const now, before = 0, 5 * time.Second
	silent := together(nodeIs("b", NodeDown), lastHeardAgo("b", before-time.Second))
	boot := commit(Boot{Node: "b", BootID: "b2"})
	checkValues(t, func(x *situation) time.Duration { return x.s.Now.Sub(x.s.Machines["b"].Heard) }, variants[time.Duration]{
		"a boot after a silence":          expect(before, silent, boot),
		"a boot without one":              expect[time.Duration](now, lastHeardAgo("b", before), boot),
		"a silence without a known start": expect[time.Duration](now, nodeIs("b", NodeDown), boot),
		"a proof":                         expect(before, silent, commit(offProofB)),
		"a proof about an earlier boot":   expect(time.Second, boot, commit(offProofB)),
	})
}

func TestMachinesAreThoseOfTheCluster(t *testing.T) {
	hostOff := func(x *situation) {
		together(commit(fenceKVM7), orderedForRequest)(x)
		commit(AddProof{Fence: x.fence().ID, Proof: Proof{Kind: ProofBMCOff, BootID: x.fence().BootID}})(x)
	}
	checkValues(t, func(x *situation) string {
		commit(Boot{Node: "a", BootID: "a2"})(x)
		return joinNames(sortedKeys(x.s.Machines))
	}, variants[string]{
		"nodes and hosts":     expect("a, b, c, kvm7, w", hostOff),
		"some were removed":   expect("a, b, w", hostOff, hostRemoved, commit(Leave{Node: "c"})),
		"none below level 14": expect("", atLevel(levelHosts), func(x *situation) { x.s.Machines = nil }),
	})
}

func TestBootLeavesOtherPowerOffsAlone(t *testing.T) {
	checkValues(t, func(x *situation) bool { return x.fence().MayPowerOff }, variants[bool]{
		"the fenced node":    expect(false, commit(Boot{Node: "c", BootID: "c2"})),
		"another node":       expect(true, commit(Boot{Node: "a", BootID: "a2"})),
		"a fence that ended": expect(true, commit(offProofC, Boot{Node: "c", BootID: "c2"})),
	}, commit(powerOffC))
}

// I3: a proof counts from the watchdog of the fenced boot, and from no other.
func TestWatchdogOfAnotherBootProvesNothing(t *testing.T) {
	armed := commit(SetWatchdog{Node: "b", BootID: "b1", Watchdog: time.Second}, downB)
	checkTexts(t, func(x *situation) string {
		elapse(time.Minute)(x)
		return x.refusal(AddProof{Fence: x.fence().ID, Proof: Proof{Kind: ProofWatchdog, BootID: "b1", Service: "one", Epoch: 1}})
	}, variants[string]{
		"armed":                 expect("", armed, commit(fenceOver)),
		"disarmed since":        expect("no watchdog was armed", armed, commit(fenceOver, SetWatchdog{Node: "b", BootID: "b1"})),
		"armed after the lease": expect("it may still run", commit(fenceOver), armed),
		"armed by a later boot": expect("no watchdog was armed", armed, commit(fenceOver), editNode("b", func(n *Node) { n.BootID = "b2" })),
	})
}

func TestHeardAfterItsProofIsOfTheSameBoot(t *testing.T) {
	checkValues(t, func(x *situation) bool { return x.decider().heardAfterProof("c", "c1") }, variants[bool]{
		"heard":                      expect(true),
		"heard, and then a new boot": expect(false, rebooted("c", "c2"), editView("c", func(v *NodeView) { v.Live, v.LastHeard = LiveSuspect, time.Second })),
		"heard by an earlier leader": expect(true, leaderDecides, lost("c"), beatsAs("c", "")),
	}, commit(offProofC), elapse(time.Minute))
}

func TestClientProofsAreOfTheSilentBoot(t *testing.T) {
	checkValues(t, func(x *situation) bool {
		_, all := x.s.ClientProofs("b1")
		return all
	}, variants[bool]{
		"down":                        expect(true),
		"a later boot is down":        expect(false, editNode("b", func(n *Node) { n.BootID = "b2" })),
		"an ended grant has no proof": expect(false, editFence(func(f *Fence) { f.Targets = []Target{targetOne, {Service: "two", Epoch: 1}} })),
	}, commit(downB, fenceOver), storageCutOff)
}

func TestLostClientSaysHowToProveItGone(t *testing.T) {
	checkTexts(t, func(x *situation) string { return x.s.howToProveOff(Client{Node: "b", BootID: "b1"}) }, variants[string]{
		"its boot is down":     expect("keepone fence b", commit(downB)),
		"its boot is online":   expect("start and stop"),
		"a later boot is down": expect("start and stop", rebooted("b", "b2"), nodeIs("b", NodeDown)),
	})
}

func TestOnlyAnOpenRequestForAFenceDelaysAReplacement(t *testing.T) {
	fenceC := commit(AddRequest{RequestKind: RequestFence, Node: "c"})
	checkTexts(t, func(x *situation) string { return errorText(x.s.checkReplacement("c")) }, variants[string]{
		"open":    expect("was requested", fenceC),
		"closed":  expect("", fenceC, func(x *situation) { x.s.Requests[0].State = RequestFailed }),
		"a drain": expect("", commit(AddRequest{RequestKind: RequestDrain, Node: "c"})),
	})
}
