package core

import (
	"testing"
	"time"
)

func startPowerOff(x *situation) StartPowerOff {
	return StartPowerOff{Fence: x.fence().ID, Attempt: x.fence().Attempt}
}

func TestPowerOffIsCommittedOnlyForALiveAttempt(t *testing.T) {
	checkTexts(t, func(x *situation) string { return x.refusal(startPowerOff(x)) }, variants[string]{
		"in progress":                     expect(""),
		"failed":                          expect("stale", fenceIs(FenceFailed)),
		"maintenance mode":                expect("continues after maintenance", inMaintenance),
		"the same for the whole node":     expect("", inMaintenance, forWholeNode),
		"the same for an operator":        expect("", commit(requestFenceB), inMaintenance),
		"repeated in maintenance mode":    expect("", powerOffBegun, inMaintenance),
		"the next attempt in maintenance": expect("continues after maintenance", powerOffBegun, inAttempt(2), inMaintenance),
	}, commit(powerOffB))
}

// Only an operator's present wish for this boot lifts the power-off limit.
func TestWantedByOperator(t *testing.T) {
	closed := func(x *situation) { x.s.Requests[0].State = RequestFailed }
	own := func(x *situation) { editFence(func(f *Fence) { f.Request = x.s.Requests[0].ID })(x) }
	checkValues(t, func(x *situation) bool { return x.s.wantedByOperator(x.fence()) }, variants[bool]{
		"requested":                 expect(true, commit(requestFenceB)),
		"requested earlier":         expect(false, commit(requestFenceB), closed),
		"ordered for that request":  expect(true, commit(requestFenceB), closed, own),
		"requested for another one": expect(false, commit(AddRequest{RequestKind: RequestFence, Node: "c"})),
		"requested by Pacemaker":    expect(false, commit(pacemakerWants)),
		"declared lost":             expect(true, commit(failoverOne)),
		"a switchover":              expect(false, commit(switchover)),
		"the next holder is lost":   expect(false, runsOnC, commit(failoverOne)),
	}, commit(powerOffB))
}

func TestPowerOffBelongsToItsFence(t *testing.T) {
	x := newSituation(t, commit(powerOffC), powerOffBegun, commit(powerOffB))
	if x.s.isGoingDown(x.fence(), x.s.Now) || x.s.powerOffStarted(x.fence()) {
		t.Error("the power-off of c counts for b")
	}
}

func TestEndedGrantIsNoReasonForAPowerOff(t *testing.T) {
	checkTexts(t, func(x *situation) string { return x.s.powerOffReason(x.fence()) }, variants[string]{
		"granted": expect("the fencing policy of one needs it"),
		"vacated": expect("was not enough", commit(vacate)),
	}, bmcOnly, commit(powerOffB))
}

// poweredOffC has a cluster that switches nodes on again, and has just powered off c.
var poweredOffC = together(editSpec(func(s *Spec) { s.PowerOn = true }), commit(powerOffC), powerOffBegun, commit(offProofC), lost("c"))

func powerOnDecided(x *situation) { x.s = x.after((*decider).powerOnNodes).s }

func TestPowerOnIsRepeatedAFewTimes(t *testing.T) {
	again := together(elapse(powerOnInterval), powerOnDecided)
	checkValues(t, func(x *situation) PowerOnAttempt {
		return PowerOnAttempt{By: x.fence().PowerOn.By, Attempt: x.fence().PowerOn.Attempt}
	}, variants[PowerOnAttempt]{
		"the BMC has time":       expect(PowerOnAttempt{By: "a", Attempt: 1}, elapse(time.Second), powerOnDecided),
		"another node tries":     expect(PowerOnAttempt{By: "b", Attempt: 2}, again),
		"the attempts are spent": expect(PowerOnAttempt{By: "w", Attempt: maxPowerOns}, again, again, again),
	}, poweredOffC, powerOnDecided)
}

func TestOnlyAnUnwantedPowerOffIsUndone(t *testing.T) {
	earlier := func(old Fence) step {
		return func(x *situation) {
			old.ID, old.Closed = 1, x.s.Now
			x.s.Fences = append([]Fence{old}, x.s.Fences...)
		}
	}
	checkValues(t, func(x *situation) string { return x.proposed((*decider).powerOnNodes) }, variants[string]{
		"powered off by keepone":      expect("PowerOn"),
		"it lost its power":           expect("", func(x *situation) { x.s.PowerOffs = nil }),
		"it is not fenced":            expect("", nodeIs("c", NodeDown)),
		"the fence is open":           expect("", fenceIs(FenceFailed)),
		"no other node can":           expect("", forWholeNode, ledBy("c"), lost("a"), lost("b"), lost("w")),
		"for the whole node":          expect("PowerOn", forWholeNode),
		"on request":                  expect("", editFence(func(f *Fence) { f.WholeNode, f.Request = true, 1 })),
		"it was switched on before":   expect("", earlier(Fence{Node: "c", PowerOn: &PowerOnAttempt{}})),
		"another node was":            expect("PowerOn", earlier(Fence{Node: "w", PowerOn: &PowerOnAttempt{}})),
		"it was fenced before":        expect("", earlier(Fence{Node: "c", WholeNode: true, State: FenceConfirmed})),
		"that fence was withdrawn":    expect("PowerOn", earlier(Fence{Node: "c", WholeNode: true, State: FenceObsolete})),
		"only its storage was fenced": expect("PowerOn", earlier(Fence{Node: "c", State: FenceConfirmed})),
	}, poweredOffC)
}

func TestPowerOnNeedsAFencedNode(t *testing.T) {
	x := newSituation(t, poweredOffC, fenceIs(FenceFailed))
	if x.refusal(PowerOn{Fence: x.fence().ID, By: "a"}) == "" {
		t.Error("power-on is ordered while the fence is open")
	}
	x = newSituation(t, poweredOffC, powerOnDecided, nodeIs("c", NodeOnline))
	if x.s.ShouldPowerOn("a", x.fence(), x.s.Now) {
		t.Error("a node that is online is switched on")
	}
}
