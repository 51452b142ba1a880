package core

import (
	"testing"
	"time"
)

var (
	shellWork   = Work{Kind: WorkShell, Name: "bash"}
	stoppedWork = Work{Kind: WorkStoppedUnit, Name: "opennebula.service"}
)

func failedWith(wait RepairWait) RunFailed {
	return RunFailed{Service: "one", Epoch: 1, BootID: "b1", Run: 1, Reason: "refused", Wait: wait}
}

func failsWith(wait RepairWait) step {
	return func(x *situation) { x.s = apply(x.t, x.s, failedWith(wait)) }
}

func timedOutBefore(nodes ...NodeName) step {
	return func(x *situation) {
		svc := x.one()
		svc.StartTimeouts = nodes
		x.s.Services["one"] = svc
	}
}

func waitsFor(d time.Duration) step { return func(x *situation) { x.s.Now = x.s.Now.Add(d) } }

func TestWaitForWork(t *testing.T) {
	const restarts = "restart in place"
	checkTexts(t, supervision, variants[string]{
		"no work":                  expect(restarts, failsWith(RepairWait{})),
		"a shell":                  expect("", failsWith(RepairWait{Work: shellWork}), waitsFor(workTimeout-time.Second)),
		"a shell for too long":     expect(restarts, failsWith(RepairWait{Work: shellWork}), waitsFor(workTimeout)),
		"a stopped unit":           expect("", failsWith(RepairWait{Work: stoppedWork}), waitsFor(unattendedTimeout-time.Second)),
		"stopped for too long":     expect(restarts, failsWith(RepairWait{Work: stoppedWork}), waitsFor(unattendedTimeout)),
		"the work has ended":       expect(restarts, failsWith(RepairWait{Work: shellWork}), failsWith(RepairWait{})),
		"new work extends nothing": expect(restarts, failsWith(RepairWait{Work: stoppedWork}), waitsFor(workTimeout), failsWith(RepairWait{Work: shellWork})),
		"the holder is lost": expect("holder silent", failsWith(RepairWait{Work: shellWork}),
			func(x *situation) { setLiveness(x.v, "b", LiveDown) }),
		"the holder's network is lost": expect("its network is lost on b", failsWith(RepairWait{Work: shellWork}),
			uplinkIs("b", Uplink{Problem: "no carrier", For: time.Hour}), uplinkIs("a", Uplink{For: time.Hour}), uplinkIs("c", Uplink{For: time.Hour})),
	})
}

func TestWaitAfterStartTimeouts(t *testing.T) {
	const moves = "the start on b failed"
	timedOut := failsWith(RepairWait{StartTimedOut: true})
	down := func(name NodeName) step { return func(x *situation) { setLiveness(x.v, name, LiveDown) } }
	checkTexts(t, supervision, variants[string]{
		"on one node":              expect(moves, timedOut),
		"a node is untried":        expect(moves, timedOutBefore("a"), timedOut),
		"on all nodes":             expect("", timedOutBefore("a", "c"), timedOut, waitsFor(unattendedTimeout-time.Second)),
		"on all nodes, long ago":   expect(moves, timedOutBefore("a", "c"), timedOut, waitsFor(unattendedTimeout)),
		"the untried node is down": expect("", timedOutBefore("a"), timedOut, down("c")),
		"once on the only node":    expect("restart in place", timedOut, down("a"), down("c")),
		"twice on the only node":   expect("", timedOutBefore("b"), timedOut, down("a"), down("c")),
		"three of many nodes":      expect("", timedOutBefore("x", "y"), timedOut),
		"with an operator":         expect("", failsWith(RepairWait{StartTimedOut: true, Work: shellWork})),
		"a new leader":             expect("", timedOut, func(x *situation) { x.v.Settled = false }),
	})
}

// With a long start_limit, earlier failures have left the window of the restart policy before the next start times out.
func TestSlowRestartsInPlaceAreLimited(t *testing.T) {
	restartTimedOut := together(failsWith(RepairWait{StartTimedOut: true}), func(x *situation) { x.one().Grant.Run = 4 })
	checkTexts(t, supervision, variants[string]{
		"the second timeout": expect("restart in place", timedOutBefore("b"), restartTimedOut),
		"the third timeout":  expect("the start on b failed", timedOutBefore("b", "b"), restartTimedOut),
	})
}

func TestNextTryIsOnTheNodeWithTheOldestTimeout(t *testing.T) {
	next := func(x *situation) NodeName {
		return x.after(func(d *decider) { d.superviseGrant(x.one()) }).one().LastGrant.NextHolder
	}
	timedOut := together(failsWith(RepairWait{StartTimedOut: true}), waitsFor(unattendedTimeout))
	checkValues(t, next, variants[NodeName]{
		"a": expect[NodeName]("a", timedOutBefore("c", "a", "c"), timedOut),
		"c": expect[NodeName]("c", timedOutBefore("c", "a"), timedOut),
	})
}

func TestResponseEndsTheWait(t *testing.T) {
	s := testState(t, failedWith(RepairWait{StartTimedOut: true, Work: shellWork}), failedWith(RepairWait{StartTimedOut: true}))
	if svc := s.Services["one"]; len(svc.Failures) != 1 || len(svc.StartTimeouts) != 1 {
		t.Errorf("an update counts as a failure: %+v", svc)
	}
	svc := apply(t, s, Started{Service: "one", Epoch: 1, BootID: "b1", Run: 1}).Services["one"]
	if svc.Grant.Phase != PhaseRunning || svc.Grant.Wait != (RepairWait{}) || len(svc.StartTimeouts) > 0 {
		t.Errorf("after the repair: %+v, %+v", svc, svc.Grant)
	}
}
