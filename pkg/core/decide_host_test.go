package core

import (
	"testing"
	"time"
)

var fenceKVM7 = AddRequest{RequestKind: RequestFence, Node: "kvm7", By: "op"}

// orderedForRequest commits what the answer to the oldest request proposes.
func orderedForRequest(x *situation) {
	x.s = x.after(func(d *decider) { d.answer(x.s.Requests[0]) }).s
}

func hostHeard(x *situation) { x.v.Hosts = map[NodeName]HostView{"kvm7": {Live: LiveOnline}} }

func hostRemoved(x *situation) { x.s.Spec.Hosts = nil }

func hostLimitReached(x *situation) {
	x.s.Spec.PowerOffsPerHour = 1
	x.s.PowerOffs = append(x.s.PowerOffs, PowerOff{Node: "kvm8", BootID: hostBootPrefix + "kvm8:1", At: x.s.Now})
}

func TestAnswerToAFrontEndAboutANode(t *testing.T) {
	request := commit(hostFenceC)
	ordered := together(request, orderedForRequest)
	heard := seenAs("c", LiveOnline)
	seenOn := func(x *situation) { x.v.Nodes["a"].Report.SeenOn = map[NodeName]Time{"c": x.s.Now.Add(1)} }
	checkTexts(t, firstAnswer, variants[string]{
		"down":                         expect(stillOpen, request),
		"heard":                        expect("refused: c is not fenced: keepone receives", request, heard),
		"heard after the order":        expect("refused", ordered, heard),
		"heard while it goes down":     expect(stillOpen, ordered, powerOffBegun, heard),
		"heard after the power-off":    expect("refused", ordered, powerOffBegun, elapse(powerOffDuration), heard),
		"maintenance mode":             expect("refused: c is not fenced: maintenance", ordered, inMaintenance),
		"the same after the power-off": expect(stillOpen, ordered, powerOffBegun, inMaintenance),
		"the leader is new":            expect("open: waits: the leader is new", request, newLeader),
		"suspect":                      expect("open: waits until c is down", request, seenAs("c", LiveSuspect)),
		"proven before":                expect("done", commit(offProofC), request),
		"proven before, and on since":  expect("its BMC has reported on since", commit(offProofC), request, seenOn),
		"proven for it, and on again":  expect("done", request, commit(offProofC), seenOn),
		"never proven, and its BMC on": expect(stillOpen, request, seenOn),
	}, lost("c"))
}

func TestAnswerAboutAStandaloneHostBeforeTheOrder(t *testing.T) {
	frontEnd, operator := commit(hostFenceKVM7), commit(fenceKVM7)
	checkTexts(t, firstAnswer, variants[string]{
		"silent":                        expect(stillOpen, frontEnd),
		"removed":                       expect("failed: kvm7 was removed", frontEnd, hostRemoved),
		"maintenance mode":              expect("refused: kvm7 is not fenced: maintenance", frontEnd, inMaintenance),
		"heard":                         expect("refused: kvm7 is not fenced: "+hostIsHeard, frontEnd, hostHeard),
		"an operator overrides both":    expect(stillOpen, operator, inMaintenance, hostHeard),
		"another machine is going down": expect("open: waits: c: another node", frontEnd, commit(powerOffC), powerOffBegun),
		"it has waited for too long":    expect("failed: other machines", frontEnd, elapse(fenceOrderTimeout+1)),
	})
}

func TestAnswerAboutAStandaloneHostAfterTheOrder(t *testing.T) {
	frontEnd := together(commit(hostFenceKVM7), orderedForRequest)
	operator := together(commit(fenceKVM7), orderedForRequest)
	ends := func(state FenceState) step {
		return editFence(func(f *Fence) { f.State, f.Note = state, "no response" })
	}
	proven := func(x *situation) {
		commit(AddProof{Fence: x.fence().ID, Proof: Proof{Kind: ProofBMCOff, BootID: x.fence().BootID, Reading: "off twice"}})(x)
	}
	onlyReads := editFence(func(f *Fence) { f.MayPowerOff = false })
	checkTexts(t, firstAnswer, variants[string]{
		"in progress":                      expect(stillOpen, frontEnd, inAttempt(maxNodeFenceAttempts)),
		"proven":                           expect("done: kvm7 is fenced: off twice", frontEnd, proven, inMaintenance, hostHeard),
		"closed":                           expect("failed: no response", frontEnd, ends(FenceObsolete)),
		"maintenance mode":                 expect("refused", frontEnd, inMaintenance),
		"heard":                            expect("refused", frontEnd, hostHeard),
		"too late for both":                expect(stillOpen, frontEnd, powerOffBegun, inMaintenance, hostHeard),
		"an operator overrides both":       expect(stillOpen, operator, inMaintenance, hostHeard),
		"an attempt has failed":            expect("open: no response", frontEnd, ends(FenceFailed)),
		"all attempts have failed":         expect("failed: no response", frontEnd, ends(FenceFailed), inAttempt(maxNodeFenceAttempts)),
		"it is on, above the limit":        expect("refused: kvm7 is not fenced: power-off limit", frontEnd, onlyReads, ends(FenceFailed), hostLimitReached),
		"the BMC is read above the limit":  expect(stillOpen, frontEnd, onlyReads, hostLimitReached),
		"it is on, and the limit is over":  expect("failed: no response", frontEnd, onlyReads, ends(FenceFailed)),
		"the limit came after its attempt": expect("open: no response", frontEnd, ends(FenceFailed), hostLimitReached),
	})
}

func TestPowerOffOfAStandaloneHostIsThrottled(t *testing.T) {
	frontEnd := commit(hostFenceKVM7)
	guard := commit(SetRow{Table: TableHostGuards, Key: "kvm7"})
	coldStart := func(x *situation) {
		x.v.Hosts = map[NodeName]HostView{"kvm7": {NeverHeard: true, Silent: time.Minute}}
		justBooted(x)
	}
	heardBefore := func(x *situation) { x.v.Hosts = map[NodeName]HostView{"kvm7": {Silent: time.Minute}} }
	checkValues(t, func(x *situation) bool {
		orderedForRequest(x)
		return x.fence().MayPowerOff
	}, variants[bool]{
		"below the limit":                expect(true, frontEnd),
		"above the limit":                expect(false, frontEnd, hostLimitReached),
		"its guard may be booting":       expect(false, frontEnd, guard, coldStart),
		"its guard was heard":            expect(true, frontEnd, guard, justBooted, heardBefore),
		"it has just fallen silent":      expect(false, frontEnd, guard),
		"it has no guard to wait for":    expect(true, frontEnd, coldStart),
		"an operator overrides the wait": expect(true, commit(fenceKVM7), guard, coldStart),
	})
}

func TestNextAttemptOnAStandaloneHost(t *testing.T) {
	failed := together(fenceIs(FenceFailed), elapse(10*time.Second))
	checkValues(t, func(x *situation) string { return x.proposed((*decider).updateFences) }, variants[string]{
		"in progress":                  expect(""),
		"failed":                       expect("AssignFence", failed, cephReportsOn("kvm7", Impact{})),
		"it has only read the BMC":     expect("", failed, editFence(func(f *Fence) { f.MayPowerOff = false })),
		"all attempts have failed":     expect("", failed, inAttempt(maxNodeFenceAttempts)),
		"the last attempt is too late": expect("AssignFence", inAttempt(maxNodeFenceAttempts), elapse(2*slowBMCAttempt+time.Second), cephReportsOn("kvm7", Impact{})),
		"its BMC may be slow":          expect("", inAttempt(maxNodeFenceAttempts), elapse(slowBMCAttempt)),
		"removed":                      expect("CloseFence", hostRemoved),
	}, commit(hostFenceKVM7), orderedForRequest)
}

func TestFenceForAFrontEndEnds(t *testing.T) {
	heard := seenAs("c", LiveOnline)
	refused := func(x *situation) { x.s.Requests[0].State = RequestRefused }
	operator := func(name NodeName) step { return commit(AddRequest{RequestKind: RequestFence, Node: name}) }
	lastRefused := func(x *situation) { x.s.Requests[len(x.s.Requests)-1].State = RequestRefused }
	forLast := func(x *situation) { editFence(func(f *Fence) { f.Request = newestRequest(x.s).ID })(x) }
	checkTexts(t, func(x *situation) string { return x.decider().hostFenceCancelReason(x.fence()) }, variants[string]{
		"silent":                           expect(""),
		"heard":                            expect("the node is running", heard),
		"heard while it goes down":         expect("", heard, powerOffBegun),
		"refused":                          expect("request is no longer open", refused),
		"refused, with other requests":     expect("request is no longer open", refused, commit(hostFenceKVM7, AddRequest{RequestKind: RequestDrain, Node: "c"})),
		"an operator wants it too":         expect("", heard, operator("c")),
		"an operator wanted it":            expect("the node is running", heard, operator("c"), lastRefused),
		"an operator wants another node":   expect("the node is running", heard, operator("w")),
		"it was ordered for an operator":   expect("", heard, operator("c"), lastRefused, forLast),
		"it was ordered for another cause": expect("", heard, commit(drainB), forLast),
		"it is not for the whole node":     expect("", heard, editFence(func(f *Fence) { f.WholeNode = false })),
	}, lost("c"), commit(hostFenceC), orderedForRequest)
}

func TestPowerOffForAFrontEndNeedsSilence(t *testing.T) {
	node, host := together(commit(hostFenceC), orderedForRequest), together(commit(hostFenceKVM7), orderedForRequest)
	heard := seenAs("c", LiveOnline)
	checkTexts(t, func(x *situation) string {
		return errorText(CheckWithView(x.s, StartPowerOff{Fence: x.fence().ID}, func() View { return x.v }))
	}, variants[string]{
		"silent":                      expect("", node),
		"heard":                       expect("so c runs", node, heard),
		"heard while it goes down":    expect("", node, heard, powerOffBegun),
		"the leader is new":           expect("the leader is new", node, newLeader),
		"the same, a standalone host": expect("", host, newLeader),
		"another fence":               expect("", node, heard, commit(powerOffB)),
	}, lost("c"))
}

// A host is powered off once for requests that overlap, and again for one that follows a proof.
func TestRequestsForAStandaloneHostShareAFence(t *testing.T) {
	closed := func(x *situation) { x.s.Requests[0].State = RequestFailed }
	proven := func(x *situation) {
		commit(AddProof{Fence: x.fence().ID, Proof: Proof{Kind: ProofBMCOff, BootID: x.fence().BootID}})(x)
	}
	ofKVM8 := func(x *situation) {
		x.s.Requests[0].Node = "kvm8"
		editFence(func(f *Fence) { f.Node = "kvm8" })(x)
	}
	asMember := func(x *situation) {
		x.s.Requests[0].BootID = "kvm7-1"
		editFence(func(f *Fence) { f.BootID = "kvm7-1" })(x)
	}
	checkValues(t, func(x *situation) bool {
		commit(fenceKVM7)(x)
		return newestRequest(x.s).BootID == x.s.Requests[0].BootID
	}, variants[bool]{
		"the request is open":   expect(true),
		"the request is closed": expect(false, closed),
		"its fence is open":     expect(true, orderedForRequest, closed),
		"it is proven off":      expect(false, orderedForRequest, proven),
		"another host":          expect(false, orderedForRequest, ofKVM8),
		"it was a member then":  expect(false, orderedForRequest, asMember),
	}, commit(hostFenceKVM7))
}

func TestNewestReadingOfABMCIsShown(t *testing.T) {
	read := func(by NodeName, on, off Time) step {
		return editReport(by, func(r *Report) { r.SeenOn, r.SeenOff = map[NodeName]Time{"kvm7": on}, map[NodeName]Time{"kvm7": off} })
	}
	checkValues(t, func(x *situation) bool { return x.v.SeenOff("kvm7") }, variants[bool]{
		"never read":   expect(false),
		"on, then off": expect(true, read("a", 1, 0), read("b", 0, 2)),
		"off, then on": expect(false, read("a", 3, 0), read("b", 0, 2)),
	}, lost("c"))
}
