package core

import (
	"testing"
	"time"
)

func TestRequestForAnEarlierGrantIsRefused(t *testing.T) {
	restart := AddRequest{RequestKind: RequestRestart, Service: "one", Epoch: 1}
	checkTexts(t, func(x *situation) string { return x.refusal(restart) }, variants[string]{
		"the same grant": expect(""),
		"a later one":    expect("has moved meanwhile", runsOnC),
	})
}

func TestRequestReplacesOnlyOneForTheSame(t *testing.T) {
	checkValues(t, func(x *situation) RequestState { return x.s.Requests[0].State }, variants[RequestState]{
		"a drain":          expect(RequestFailed, commit(drainB, drainB)),
		"a start":          expect(RequestFailed, commit(startOne, startOne)),
		"maintenance mode": expect(RequestFailed, commit(maintain, maintain)),
		"a stop":           expect(RequestOpen, commit(stopOne, stopOne)),
		"another kind":     expect(RequestOpen, commit(stopOne, startOne)),
		"another node":     expect(RequestOpen, commit(drainB, AddRequest{RequestKind: RequestDrain, Node: "c"})),
		"another service":  expect(RequestOpen, commit(startOne, AddRequest{RequestKind: RequestStart, Service: "two"})),
	})
}

func TestMoveEndsOnlyWithItsOwnRequest(t *testing.T) {
	answer := func(i int) step {
		return func(x *situation) { commit(AnswerRequest{Request: x.s.Requests[i].ID, State: RequestDone})(x) }
	}
	checkValues(t, func(x *situation) bool { return x.one().Move != nil }, variants[bool]{
		"another request": expect(true, answer(0)),
		"its own":         expect(false, answer(1)),
	}, commit(startOne, switchover))
}

func TestRollbackWaitsForAMoveAtEveryLevel(t *testing.T) {
	checkTexts(t, func(x *situation) string { return x.refusal(rollback) }, variants[string]{
		"without operations": expect("is moving it", atLevel(levelHosts)),
		"with operations":    expect("is being moved"),
	}, commit(switchover))
}

func TestNodeThatNeverBootedGetsNoProof(t *testing.T) {
	x := newSituation(t, neverBooted("c"), nodeIs("c", NodeDown), commit(AddRequest{RequestKind: RequestFenceConfirm, Node: "c"}))
	if len(x.s.Fences) != 0 {
		t.Errorf("got %+v", x.s.Fences)
	}
}

func TestFrontEndMayAskWhileItMoves(t *testing.T) {
	checkTexts(t, func(x *situation) string { return x.refusal(hostFenceC) }, variants[string]{
		"without a grant": expect("", commit(vacate)),
		"on that node":    expect("it runs the front-end", runsOnC),
	})
}

// A volume gets its other state between two grants, so only a later one has to compare.
func TestOnlyALaterGrantIsTurnedBack(t *testing.T) {
	checkValues(t, func(x *situation) bool { return x.one().IsTurnedBack() }, variants[bool]{
		"the grant before": expect(false),
		"no grant":         expect(false, commit(vacate)),
		"the next grant":   expect(true, runsOnC),
	}, editOne(func(svc *Service) { svc.TurnedBack = TurnedBack{Cause: TurnRestore, Epoch: 1} }))
}

// A holder may report after its service has left the cluster document.
func TestReportsAboutARemovedServiceAreAccepted(t *testing.T) {
	for _, c := range []Command{
		runFails,
		Release{Service: "one", Epoch: 1, AvoidNode: true},
		Vacated{Service: "one", Epoch: 1, BootID: "b1", Failure: "no image"},
		TurnBack{Service: "one", Cause: TurnRestore},
	} {
		svc := newSituation(t, oneRemoved, commit(c)).one()
		if svc.Failures != nil || svc.AvoidUntil != nil || svc.TurnedBack.Pending() {
			t.Errorf("after %s: %+v", c.Kind(), svc)
		}
	}
}

func TestIdleUntilSomethingIsInProgress(t *testing.T) {
	checkValues(t, func(x *situation) bool { return x.s.Idle() }, variants[bool]{
		"running":                expect(true),
		"promoted":               expect(true, inPhase(PhasePromoted)),
		"failed":                 expect(false, inPhase(PhaseFailed)),
		"failed under Pacemaker": expect(false, inPhase(PhaseFailed), underPacemaker),
		"stopping":               expect(false, inPhase(PhaseReleasing), oneStopped),
		"stopped":                expect(true, commit(vacate), oneStopped),
		"waiting for a node":     expect(false, commit(vacate)),
		"waiting for Pacemaker":  expect(true, commit(vacate), underPacemaker),
		"about to move":          expect(false, editOne(func(svc *Service) { svc.Move = &Move{Epoch: 1} })),
		"an open request":        expect(false, commit(startOne)),
		"a closed request":       expect(true, commit(startOne), leaderDecides),
		"an open fence":          expect(false, commit(powerOffC)),
		"a closed fence":         expect(true, commit(offProofC)),
	}, func(x *situation) { x.s.Services["two"] = Service{Name: "two", Stopped: true} })
}

func TestRunningOperationsAreListedOnce(t *testing.T) {
	partly := editOne(func(svc *Service) { svc.Rollback = Rollback{At: 1, Percent: 50} })
	checkValues(t, func(x *situation) string {
		var kinds []OperationKind
		for _, o := range x.s.RunningOperations("one") {
			kinds = append(kinds, o.Kind)
		}
		return joinNames(kinds)
	}, variants[string]{
		"a requested rollback in progress": expect("rollback", commit(rollback), partly),
		"a backup and a partial rollback":  expect("backup, rollback", commit(begin(OperationBackup, "x", "")), partly),
		"a move after another request": expect("move", commit(switchover), func(x *situation) {
			x.s.Requests = append([]Request{{Kind: RequestRollback, State: RequestOpen}}, x.s.Requests...)
		}),
		"a move whose request is closed": expect("", commit(switchover), func(x *situation) { x.s.Requests[0].State = RequestFailed }),
		"a repeated begin":               expect("backup", commit(begin(OperationBackup, "x", ""), begin(OperationBackup, "x", ""))),
		"one of two has ended":           expect("backup", commit(begin(OperationBackup, "x", ""), begin(OperationGrow, "y", ""), EndOperation{Token: "y"})),
		"one of two is renewed": expect("grow", commit(begin(OperationBackup, "x", ""), begin(OperationGrow, "y", "")),
			elapse(time.Minute), commit(RenewOperation{Token: "y"}), elapse(time.Minute)),
	})
}

func TestOperationMayContainWhatItExcludes(t *testing.T) {
	for within, want := range map[string]bool{"upgrade": false, "part": false, "backup": true, "ended": true, "loop": true} {
		x := newSituation(t, commit(
			begin(OperationBackup, "backup", ""), begin(OperationGrow, "loop", "loop"),
			begin(OperationUpgrade, "upgrade", ""), begin(OperationSnapshot, "part", "upgrade"),
		))
		if _, got := x.s.Excluding("one", OperationMove, within); got != want {
			t.Errorf("a move within %s is excluded: %t", within, got)
		}
	}
}

func TestLostCommandDoesNotDelayAMove(t *testing.T) {
	checkTexts(t, supervision, variants[string]{
		"renewed": expect(""),
		"expired": expect("b is drained", elapse(OperationLease)),
	}, commit(begin(OperationUpgrade, "u", ""), drainB))
}

// A rollback that follows from a failed operation must not start what an operator has stopped.
func TestStoppedServiceIsRolledBackOnlyOnRequest(t *testing.T) {
	checkTexts(t, func(x *situation) string { return x.refusal(begin(OperationRollback, "r", "outer")) }, variants[string]{
		"within an upgrade": expect("an operator has stopped one", commit(begin(OperationUpgrade, "outer", ""))),
		"within a rollback": expect("", commit(begin(OperationRollback, "outer", ""))),
		"beside a backup":   expect("", commit(begin(OperationBackup, "other", ""))),
	}, oneStopped)
}

func TestOpenAnswerKeepsTheMove(t *testing.T) {
	x := newSituation(t, commit(switchover))
	commit(AnswerRequest{Request: newestRequest(x.s).ID, State: RequestOpen, Answer: "waits"})(x)
	if r := newestRequest(x.s); x.one().Move == nil || r.Answer != "waits" || r.Closed != 0 {
		t.Errorf("the request is %+v, the move %+v", r, x.one().Move)
	}
}

func TestRequestThatNeedsNoLeaderIsDoneAtOnce(t *testing.T) {
	x := newSituation(t, commit(drainB, AddRequest{RequestKind: RequestUndrain, Node: "b"}))
	if r := newestRequest(x.s); r.State != RequestDone {
		t.Errorf("got %+v", r)
	}
}

func TestManagerIsResumedAfterMaintenance(t *testing.T) {
	x := newSituation(t, underPacemaker, commit(maintain, AddRequest{RequestKind: RequestMaintenanceOff}, EndMaintenance{ManagerResumed: true}))
	if x.s.Maintenance.ManagerSuspended {
		t.Error("it is still suspended")
	}
}
