package core

import (
	"fmt"
	"testing"
	"time"
)

// firstAnswer returns the state and answer of the oldest request, and a full stop.
func firstAnswer(x *situation) string {
	state, answer := x.decider().answer(x.s.Requests[0])
	return fmt.Sprintf("%s: %s.", state, answer)
}

const stillOpen = "open: ."

var (
	runsOnC      = commit(vacate, grantToC, cAnswers)
	runsOnBAgain = commit(vacate, GrantService{Service: "one", Node: "b", BootID: "b1", Expect: 1}, Started{Service: "one", Epoch: 2, BootID: "b1", Run: 1})
	otherMove    = editOne(func(svc *Service) { svc.Move = &Move{Request: 9999} })
)

func TestAnswerIsCommittedWhenItChanges(t *testing.T) {
	answered := func(text string) step { return func(x *situation) { x.s.Requests[0].Answer = text } }
	checkValues(t, func(x *situation) string { return x.proposed((*decider).requests) }, variants[string]{
		"nothing to say":          expect(""),
		"a reason":                expect("AnswerRequest", oneBlocked),
		"the same reason":         expect("", oneBlocked, answered("waits: no room")),
		"the last reason stays":   expect("", answered("waits: no room")),
		"done, in the same words": expect("AnswerRequest", commit(vacate), answered("one is stopped and released")),
	}, commit(stopOne))
}

func TestClosedRequestOrdersNothing(t *testing.T) {
	x := newSituation(t, commit(requestFenceB))
	commit(AnswerRequest{Request: newestRequest(x.s).ID, State: RequestFailed})(x)
	if got := x.proposed((*decider).requests); got != "" {
		t.Errorf("got %s", got)
	}
}

func TestAnswerToAStop(t *testing.T) {
	checkTexts(t, firstAnswer, variants[string]{
		"stopping":      expect(stillOpen, elapse(time.Minute)),
		"blocked":       expect("open: waits: no room", oneBlocked),
		"vacated":       expect("done: one is stopped", commit(vacate)),
		"started again": expect("failed: started meanwhile", commit(startOne)),
		"too late":      expect("failed: b has neither released", elapse(time.Minute+1)),
		"removed":       expect("failed", oneRemoved),
	}, commit(stopOne))
}

func TestAnswerToAMove(t *testing.T) {
	to := func(name NodeName) step { return editOne(func(svc *Service) { svc.Move.To = name }) }
	checkTexts(t, firstAnswer, variants[string]{
		"still on the old node":       expect(stillOpen, elapse(80*time.Second)),
		"without a grant":             expect(stillOpen, commit(vacate)),
		"starting":                    expect(stillOpen, commit(vacate, grantToC)),
		"moved":                       expect("done: one responds on c", runsOnC),
		"moved as requested":          expect("done: one responds on c", to("c"), runsOnC),
		"moved to another node":       expect("failed: one responds on c, not on the requested node.", to("a"), runsOnC),
		"returned":                    expect("not on the requested node (b: oned exited).", commit(runFails), runsOnBAgain),
		"the new holder is suspect":   expect(stillOpen, runsOnC, seenAs("c", LiveSuspect)),
		"the new holder has rebooted": expect(stillOpen, runsOnC, beatsAs("c", "c2")),
		"too late":                    expect("failed: not finished in time", elapse(81*time.Second)),
		"stopped":                     expect("failed: superseded", commit(stopOne)),
		"another move":                expect("failed: superseded", otherMove),
		"removed":                     expect("failed: superseded", oneRemoved),
	}, commit(switchover))
}

func TestAnswerToAStart(t *testing.T) {
	vacated := commit(vacate, startOne)
	checkTexts(t, firstAnswer, variants[string]{
		"it runs already":        expect("done: one responds on b", commit(startOne)),
		"waiting":                expect(stillOpen, vacated, elapse(time.Minute)),
		"blocked":                expect("open: waits: no room", vacated, oneBlocked, elapse(time.Hour)),
		"too late":               expect("failed: did not respond in time", vacated, elapse(time.Minute+1)),
		"removed":                expect("failed", vacated, oneRemoved),
		"stopped":                expect("failed: stopped meanwhile", vacated, oneStopped),
		"Pacemaker":              expect("done: the cluster manager may start", vacated, underPacemaker),
		"restarting":             expect(stillOpen, commit(restartOne), oneBlocked),
		"the run before answers": expect(stillOpen, commit(restartOne), inPhase(PhaseRunning)),
		"restarted":              expect("done: one responds on b", commit(restartOne, Started{Service: "one", Epoch: 1, BootID: "b1", Run: 2})),
	})
}

func TestAnswerToARollback(t *testing.T) {
	checkTexts(t, firstAnswer, variants[string]{
		"the old grant answers": expect(stillOpen, oneBlocked),
		"vacated":               expect(stillOpen, commit(vacate)),
		"blocked":               expect("open: waits: no room", commit(vacate), oneBlocked),
		"starting":              expect(stillOpen, commit(vacate, grantToC)),
		"a new grant answers":   expect("done: one responds on b", runsOnBAgain),
		"too late":              expect("failed: not finished in time", elapse(81*time.Second)),
		"stopped":               expect("failed: superseded", commit(stopOne)),
		"another move":          expect("failed: superseded", otherMove),
		"removed":               expect("failed: superseded", oneRemoved),
	}, commit(rollback))
}

func TestAnswerToADrain(t *testing.T) {
	checkTexts(t, firstAnswer, variants[string]{
		"moving":           expect("open: waits for one."),
		"no candidate":     expect("one, which no other node can take over", onlyBMayHold),
		"Pacemaker":        expect("one, which the cluster manager has to move", underPacemaker),
		"maintenance mode": expect("open: waits until maintenance mode is off", inMaintenance),
		"moved":            expect("done: b runs no service", runsOnC),
		"undrained":        expect("failed: undrained", commit(AddRequest{RequestKind: RequestUndrain, Node: "b"})),
	}, commit(drainB))
}

func TestAnswerToMaintenance(t *testing.T) {
	const waits = "open: waits for b"
	accepted := editView("b", func(v *NodeView) { v.Maintenance = true })
	checkTexts(t, firstAnswer, variants[string]{
		"not accepted yet":         expect(waits),
		"accepted":                 expect("done: maintenance mode is on: every holder has", accepted),
		"accepted, but suspect":    expect(waits, accepted, seenAs("b", LiveSuspect)),
		"accepted by another boot": expect(waits, accepted, beatsAs("b", "b2")),
		"the holder is down":       expect("done: maintenance mode is on: every holder that is online", lost("b")),
		"ended":                    expect("failed: turned off meanwhile", commit(AddRequest{RequestKind: RequestMaintenanceOff})),
	}, commit(maintain))
}

func TestAnswerToAFence(t *testing.T) {
	operator, pacemaker := commit(requestFenceB), commit(pacemakerWants)
	order := commit(wholeB)
	failed := editFence(func(f *Fence) { f.State, f.Note = FenceFailed, "no response" })
	exhausted := together(failed, inAttempt(maxNodeFenceAttempts))
	late := elapse(fenceOrderTimeout + 1)
	onAgainB := commit(SetRow{Table: TableRefutedProofs, Key: "b", Value: RefutedByPower.rowValue()})
	checkTexts(t, firstAnswer, variants[string]{
		"in progress":                       expect(stillOpen, operator, order, late),
		"closed":                            expect("failed: no response", operator, order, func(x *situation) { commit(CloseFence{Fence: x.fence().ID, Reason: "no response"})(x) }),
		"an attempt has failed":             expect("open: no response", pacemaker, order, failed),
		"all attempts have failed":          expect("failed: no response", operator, order, exhausted),
		"the last attempt is in progress":   expect(stillOpen, operator, order, inAttempt(maxNodeFenceAttempts)),
		"they failed before the request":    expect("open: no response", order, exhausted, operator),
		"failed above the limit":            expect("failed: b is not powered off: power-off limit", pacemaker, order, failed, powerOffLimitReached),
		"the same for an operator":          expect("open: no response", operator, order, failed, powerOffLimitReached),
		"the same before the request":       expect("open: no response", order, failed, pacemaker, powerOffLimitReached),
		"the BMC is read above the limit":   expect(stillOpen, pacemaker, order, powerOffLimitReached),
		"never ordered":                     expect("failed: not started within", operator, late),
		"no attempt since the request":      expect("failed: not started within", order, operator, late),
		"proven":                            expect("done: b is fenced", operator, commit(offProofB), lost("b")),
		"heard after the proof":             expect("failed: b is not fenced: it sent heartbeats", operator, commit(offProofB), elapse(time.Second)),
		"proven before":                     expect("done: b was fenced already", commit(offProofB), operator, lost("b")),
		"proven before, and on again":       expect("refused: b is not fenced: it was fenced before", commit(offProofB), onAgainB, operator, lost("b")),
		"proven before, and heard":          expect(stillOpen, commit(offProofB), operator),
		"proven before, and booting":        expect("failed: b has just rebooted", commit(offProofB), operator, beatsAs("b", "b2")),
		"proven before, never heard":        expect("done: b was fenced already", commit(offProofB), operator, lost("b"), beatsAs("b", "")),
		"the proof is trimmed":              expect("done: b was fenced already", nodeIs("b", NodeFenced), operator),
		"the same, and booting":             expect("failed: b has just rebooted", nodeIs("b", NodeFenced), operator, beatsAs("b", "b2")),
		"a later boot is fenced":            expect("failed: b has rebooted", operator, rebooted("b", "b2"), lost("b"), nodeIs("b", NodeFenced)),
		"proven before, later boot is lost": expect("done: b was fenced already", commit(offProofB), operator, rebooted("b", "b2"), lost("b")),
		"rebooted, and not reported yet":    expect(stillOpen, operator, rebooted("b", "b2"), noReport("b")),
	})
}

// A reboot answers Pacemaker only if it has ended all that Pacemaker ran on the node at the time of the request (I3).
func TestRebootBeforePacemakersRequest(t *testing.T) {
	operator, pacemaker := commit(requestFenceB), commit(pacemakerWants)
	back := together(elapse(30*time.Second), rebooted("b", "b2"))
	proven := commit(AddProof{Node: "b", Proof: Proof{Kind: ProofRebooted, BootID: "b1"}})
	runsFor := func(uptime time.Duration) step {
		return editReport("b", func(r *Report) { r.ManagerUptime = uptime })
	}
	const tooEarly = "failed: b has rebooted, but Pacemaker may have run there again"
	checkTexts(t, firstAnswer, variants[string]{
		"Pacemaker has not started":  expect("done: b is fenced", pacemaker, back),
		"started after the request":  expect("done: b is fenced", pacemaker, back, runsFor(10*time.Second)),
		"started before the request": expect(tooEarly, pacemaker, back, runsFor(40*time.Second)),
		"the report may be too old":  expect(tooEarly, pacemaker, back, runsFor(28*time.Second)),
		"requested by an operator":   expect("done: b is fenced", operator, back, runsFor(40*time.Second)),
		"a new leader has no report": expect(stillOpen, pacemaker, back, proven, noReport("b")),
		"the node is lost again":     expect("failed: b has rebooted, but its keeponed", pacemaker, back, proven, lost("b")),
	})
}

func TestRequestOrdersOnlyWhatIsMissing(t *testing.T) {
	operator, order := commit(requestFenceB), commit(wholeB)
	closed := func(x *situation) { commit(CloseFence{Fence: x.fence().ID})(x) }
	checkValues(t, func(x *situation) string {
		return x.proposed(func(d *decider) { d.answerFence(x.s.Requests[0]) })
	}, variants[string]{
		"no fence":                       expect("OrderFence", operator),
		"a fence of another node":        expect("OrderFence", operator, commit(OrderFence{Node: "c", BootID: "c1", WholeNode: true})),
		"a fence that was closed before": expect("OrderFence", order, closed, operator),
		"a fence of a service":           expect("AssignFence", commit(fenceB), operator),
		"an older attempt has failed":    expect("AssignFence", order, fenceIs(FenceFailed), operator),
		"an older attempt is under way":  expect("", order, operator),
		"its own attempt has failed":     expect("", operator, order, fenceIs(FenceFailed)),
		"a later boot":                   expect("", operator, rebooted("b", "b2"), noReport("b")),
		"its fence was closed at once": expect("", operator, order, func(x *situation) {
			r := x.s.Requests[0]
			editFence(func(f *Fence) { f.Request, f.State, f.Closed = r.ID, FenceObsolete, r.At })(x)
		}),
	})
}
