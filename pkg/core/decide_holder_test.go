package core

import (
	"strings"
	"testing"
	"time"
)

// supervision returns the reasons of the events that the supervision of service one adds.
func supervision(x *situation) string {
	var reasons []string
	for _, e := range x.after(func(d *decider) { d.superviseGrant(x.one()) }).s.History[len(x.s.History):] {
		reasons = append(reasons, e.Reason)
	}
	return strings.Join(reasons, "; ")
}

func avoids(names ...NodeName) step {
	return func(x *situation) {
		for _, name := range names {
			x.s.Services["one"] = x.one().avoidNode(name, x.s.Now.Add(time.Minute))
		}
	}
}

func TestHolderIsFencedWhenItIsLost(t *testing.T) {
	checkTexts(t, supervision, variants[string]{
		"healthy":                         expect(""),
		"suspect":                         expect("", seenAs("b", LiveSuspect), oneStopped),
		"down":                            expect("holder silent for 60.0 s", lost("b")),
		"down, with signs of life":        expect("s; corosync counts it", lost("b"), editView("b", func(v *NodeView) { v.SignsOfLife.Corosync = true })),
		"contained":                       expect("stopped, but the volume was not released", commit(contained)),
		"declared lost":                   expect("failover requested", commit(failoverOne)),
		"rebooted, within the lease":      expect("", beatsAs("b", "b2"), oneStopped),
		"rebooted, after the lease":       expect("has rebooted", beatsAs("b", "b2"), leaseExpired),
		"rebooted, and suspect now":       expect("", beatsAs("b", "b2"), leaseExpired, seenAs("b", LiveSuspect)),
		"being fenced":                    expect("", commit(fenceB), oneStopped),
		"releasing":                       expect("", commit(release), elapse(30*time.Second)),
		"releasing for too long":          expect("did not release", commit(release), elapse(31*time.Second)),
		"running for long":                expect("", elapse(time.Hour)),
		"only its guard is left":          expect("keeponed there does not respond", guardAlone),
		"down in maintenance":             expect("", inMaintenance, lost("b")),
		"failed in maintenance":           expect("", commit(runFails), inMaintenance),
		"stopped in maintenance":          expect("stopped by an operator", inMaintenance, oneStopped),
		"stopped and down in maintenance": expect("", inMaintenance, oneStopped, lost("b")),
	})
}

func TestHolderThatIsOnlineIsDirected(t *testing.T) {
	drained, upgrade := commit(drainB), commit(begin(OperationUpgrade, "u", ""))
	checkTexts(t, supervision, variants[string]{
		"stopped":                         expect("stopped by an operator", oneStopped),
		"a switchover":                    expect("switchover to c", commit(switchover)),
		"a rollback":                      expect("its volume is rolled back", commit(rollback)),
		"the grant after a rollback":      expect("", commit(rollback, vacate, GrantService{Service: "one", Node: "b", BootID: "b1", Expect: 1})),
		"drained":                         expect("b is drained", drained),
		"drained, without a candidate":    expect("", drained, onlyBMayHold),
		"drained, and failed":             expect("b is drained", drained, commit(runFails)),
		"the same, and failed":            expect("restart in place", drained, onlyBMayHold, commit(runFails)),
		"drained during a command":        expect("", upgrade, drained),
		"failed during a command":         expect("restart in place", upgrade, commit(runFails)),
		"starting":                        expect("", commit(restartOne), elapse(40*time.Second)),
		"starting for too long":           expect("did not finish in time", commit(restartOne), elapse(41*time.Second)),
		"Pacemaker restarts a failed run": expect("", commit(runFails), underPacemaker),
		"a move waits for the release":    expect("", commit(switchover, release), onlyBMayHold),
	})
}

func TestFailedServiceRestartsOrMoves(t *testing.T) {
	failedOn := func(names ...NodeName) step {
		return func(x *situation) {
			svc := x.one()
			for _, name := range names {
				svc.Failures = append(svc.Failures, Failure{At: x.s.Now, Node: name})
			}
			x.s.Services["one"] = svc
		}
	}
	granted := func(cause Cause, answered bool) step {
		return editGrant(func(g *Grant) { g.Cause, g.Answered = cause, answered })
	}
	failsSlowly := func(run int, responds bool) step {
		return func(x *situation) {
			elapse(time.Hour)(x)
			commit(Restart{Service: "one", Epoch: 1, Run: run - 1})(x)
			if responds {
				commit(Started{Service: "one", Epoch: 1, BootID: "b1", Run: run})(x)
			}
			commit(RunFailed{Service: "one", Epoch: 1, BootID: "b1", Run: run, Reason: "timed out"})(x)
		}
	}
	backoff := func(x *situation) { editOne(func(svc *Service) { svc.NotBefore = x.s.Now.Add(time.Second) })(x) }
	checkTexts(t, supervision, variants[string]{
		"once":                             expect("restart in place after failure 1"),
		"during the back-off":              expect("", backoff),
		"too often":                        expect("failed 3 times on b", failedOn("b", "b")),
		"slowly, but in a row":             expect("failed 3 times on b within 2h", failsSlowly(2, false), failsSlowly(3, false)),
		"slowly, and it responded between": expect("restart in place after failure 2", failsSlowly(2, true), failsSlowly(3, false)),
		"mostly on other nodes":            expect("restart in place after failure 1", failedOn("a", "c")),
		"too often, and everywhere":        expect("restart in place after failure 3", failedOn("b", "b"), avoids("a", "c")),
		"the start after a switchover":     expect("the start on b failed", granted(CauseSwitchover, false)),
		"the same, and everywhere":         expect("restart in place", granted(CauseSwitchover, false), avoids("a", "c")),
		"a later run after a switchover":   expect("restart in place", granted(CauseSwitchover, true)),
		"the start after a failover":       expect("restart in place", granted(CauseFailover, false)),
		"failures outside of the window":   expect("restart in place after failure 1", failedOn("b", "b"), elapse(time.Hour)),
		"other nodes failed some time ago": expect("failed 3 times on b", avoids("a", "c"), elapse(time.Minute), failedOn("b", "b")),
	}, commit(runFails))
}

func TestMoveWithoutDestinationIsRefused(t *testing.T) {
	toC := AddRequest{RequestKind: RequestSwitchover, Service: "one", Node: "c"}
	checkTexts(t, supervision, variants[string]{
		"the destination is down":     expect("refused: no node can take over: c: no heartbeats", commit(toC), lost("c")),
		"the leader is new":           expect("", commit(toC), lost("c"), newLeader),
		"any node may take it":        expect("switchover to a", commit(switchover), lost("c")),
		"a failover has no candidate": expect("failover refused: no node can take over", commit(failoverOne), onlyBMayHold),
	})
}

func TestDeadDaemonIsLeftToPacemakerAndMaintenance(t *testing.T) {
	checkValues(t, func(x *situation) bool { return x.decider().containedWithoutDaemon(x.one()) }, variants[bool]{
		"keepone manages":   expect(true),
		"Pacemaker manages": expect(false, underPacemaker),
		"maintenance mode":  expect(false, inMaintenance),
		"the service runs":  expect(false, editView("b", func(v *NodeView) { v.Contained = nil })),
		"the same, before its client is known": expect(false,
			editView("b", func(v *NodeView) { v.Contained = nil }), editGrant(func(g *Grant) { g.Clients = nil })),
	}, guardAlone)
}

func TestHolderFollowsPacemaker(t *testing.T) {
	claim := func(name NodeName, stage Stage) step { return func(x *situation) { claims(x.v, stage, name) } }
	stagedIn := func(phase Phase) step {
		return together(editGrant(func(g *Grant) { g.Staged, g.Phase = true, phase }), elapse(time.Minute))
	}
	elsewhere := claim("c", StageRunning)
	checkValues(t, func(x *situation) string {
		return x.proposed(func(d *decider) { d.followManager(x.one()) })
	}, variants[string]{
		"stopped":                           expect("Release", oneStopped),
		"cut off":                           expect("Release", commit(fenceOver), storageCutOff),
		"the container is claimed":          expect("StartContainer", stagedIn(PhasePromoted), claim("b", StageRunning)),
		"the same after a failure":          expect("StartContainer", stagedIn(PhaseFailed), claim("b", StageRunning)),
		"only the volume is claimed":        expect("", stagedIn(PhasePromoted), claim("b", StagePromoted)),
		"nothing is claimed":                expect("", stagedIn(PhasePromoted)),
		"forgotten":                         expect("Release", stagedIn(PhasePromoted), elsewhere),
		"forgotten after a failure":         expect("Release", stagedIn(PhaseFailed), elsewhere),
		"claimed on both":                   expect("", stagedIn(PhasePromoted), elsewhere, claim("b", StagePromoted)),
		"forgotten, but without a report":   expect("", stagedIn(PhasePromoted), elsewhere, noReport("b")),
		"still running":                     expect("", stagedIn(PhaseRunning), elsewhere),
		"a dead daemon":                     expect("OrderFence", elsewhere, sickDaemon("b")),
		"a dead daemon, and no other claim": expect("", sickDaemon("b")),
		"a dead daemon on a suspect node":   expect("", elsewhere, sickDaemon("b"), seenAs("b", LiveSuspect)),
		"a dead daemon of another boot":     expect("", elsewhere, sickDaemon("b"), beatsAs("b", "b2")),
		"a dead daemon that should release": expect("OrderFence", elsewhere, sickDaemon("b"), oneStopped, commit(release)),
		"a dead daemon with an old claim":   expect("OrderFence", elsewhere, sickDaemon("b"), stagedIn(PhaseRunning), claim("b", StageRunning)),
	}, underPacemaker)
}

// The leader decides again after each commit, so a round that clears a reason and sets it again would never end.
func TestReasonThatStillHoldsIsCommittedOnce(t *testing.T) {
	elsewhere := func(x *situation) { claims(x.v, StageRunning, "c") }
	withoutLease := func(x *situation) {
		x.s.Maintenance.Accepted = map[NodeName]BootID{"b": "b1"}
		x.s.Maintenance.LeaselessUntil = x.s.Now.Add(time.Hour)
	}
	x := newSituation(t, underPacemaker, inMaintenance, withoutLease, elsewhere, sickDaemon("b"), oneStopped)
	direct := func(d *decider) { d.directHolder(d.s.Services["one"]) }
	x = x.after(direct).after(direct)
	if reason := x.one().Blocked; !strings.Contains(reason, "nothing stops it in maintenance mode") {
		t.Fatalf("the reason is %q", reason)
	}
	if got := x.proposed(direct); got != "" {
		t.Errorf("the next round proposes %s", got)
	}
}
