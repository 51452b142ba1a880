package core

import (
	"fmt"
	"testing"
	"time"
)

func TestHolderEligibility(t *testing.T) {
	unanswered := editGrant(func(g *Grant) { g.Answered = false })
	checkValues(t, func(x *situation) int { return x.s.HolderEligibility("one").Score }, variants[int]{
		"running":                 expect(scoreHolder),
		"restarting":              expect(scoreHolder, inPhase(PhaseStarting)),
		"starting":                expect(scoreBest, unanswered, inPhase(PhaseStarting)),
		"promoted":                expect(scoreBest, unanswered, inPhase(PhasePromoted)),
		"its first run has ended": expect(scoreHolder, unanswered, inPhase(PhaseFailed)),
		"drained":                 expect(scoreLeast, commit(drainB)),
		"releasing":               expect(0, commit(release)),
		"contained":               expect(0, commit(contained)),
		"being fenced":            expect(0, commit(fenceB)),
		"vacated":                 expect(0, commit(vacate)),
	})
}

func TestOnlyTheDocumentExcludesANode(t *testing.T) {
	checkValues(t, func(x *situation) bool { return Eligibilities(x.s, x.v, x.s.Now)["one"]["c"].Excluded }, variants[bool]{
		"down":       expect(false, lost("c")),
		"not listed": expect(true, onlyBMayHold),
	})
}

func TestOwnClaimIsNotElsewhere(t *testing.T) {
	x := newSituation(t, underPacemaker)
	claims(x.v, StageRunning, "b")
	if x.decider().claimedElsewhere(x.one()) {
		t.Error("the holder's claim counts as that of another node")
	}
}

func TestContainerMayStopInEveryPhaseOfARun(t *testing.T) {
	checkTexts(t, func(x *situation) string {
		commit(Promoted{Service: "one", Epoch: 1, BootID: "b1", Run: 1})(x)
		return x.s.History[len(x.s.History)-1].Reason
	}, variants[string]{
		"starting": expect("the start of the container was cancelled", inPhase(PhaseStarting)),
		"running":  expect("the container has stopped"),
		"failed":   expect("the container has stopped", inPhase(PhaseFailed)),
	}, editGrant(func(g *Grant) { g.Staged = true }))
}

// Pacemaker has been told of the failure, and stops the container.
func TestStagedRunDoesNotResume(t *testing.T) {
	s := State{Level: Level}
	if s.MayResume(Grant{Phase: PhaseFailed, Staged: true}) || !s.MayResume(Grant{Phase: PhaseFailed}) {
		t.Error("only a failed run without a cluster manager may resume")
	}
}

func TestCandidatesComeWithVetoes(t *testing.T) {
	checkValues(t, func(x *situation) string { return fmt.Sprint(Candidates(x.s, x.v, x.s.Now, "one", "b")) }, variants[string]{
		"all are fit":      expect("[c a] map[]"),
		"one is down":      expect("[a] map[c:no heartbeats]", lost("c")),
		"the one left out": expect("[c a] map[]", lost("b")),
	})
}

func TestServiceWithoutAGrantIsPlaced(t *testing.T) {
	backoff := func(x *situation) { editOne(func(svc *Service) { svc.NotBefore = x.s.Now.Add(time.Second) })(x) }
	announced := editOne(func(svc *Service) { svc.LastGrant.NextHolder = "c" })
	checkValues(t, func(x *situation) string { return x.proposed(func(d *decider) { d.updateService("one") }) }, variants[string]{
		"at once":                         expect("GrantService"),
		"after the back-off":              expect("", backoff),
		"after maintenance mode":          expect("", inMaintenance, lost("a"), lost("b"), lost("c")),
		"never if it was removed":         expect("", oneRemoved),
		"a new leader waits for its node": expect("", newLeader, announced, noReport("c")),
		"not if it has failed there":      expect("GrantService", newLeader, announced, elapse(time.Hour), editOne(func(svc *Service) { svc.AvoidUntil = map[NodeName]Time{"c": Time(2 * time.Hour)} })),
	}, commit(vacate))
}

// A holder that was declared lost may vacate by itself when its lease ends.
func TestCauseOfTheNextGrant(t *testing.T) {
	checkValues(t, func(x *situation) Cause { return nextCause(x.one()) }, variants[Cause]{
		"vacated":              expect(CauseStart, commit(vacate)),
		"a switchover":         expect(CauseSwitchover, commit(switchover, release, vacate)),
		"declared lost":        expect(CauseFailover, commit(failoverOne, vacate)),
		"the grant after that": expect(CauseStart, commit(failoverOne), runsOnC, commit(Vacated{Service: "one", Epoch: 2, BootID: "c1"})),
	})
}

func TestBMCProblemIgnoresNodesWithoutAReport(t *testing.T) {
	checkTexts(t, func(x *situation) string { return Fenceable(x.s, x.v, "b", "one").Problem }, variants[string]{
		"no report yet":       expect("bmc-off: no other node has tried it", noReport("a")),
		"not in the document": expect(reasonNoBMC, editSpec(func(s *Spec) { s.Nodes = s.Nodes[:1] })),
	})
}

func TestProblemsAreThoseThatCanBeJudgedNow(t *testing.T) {
	unready := editReport("c", func(r *Report) { r.Ready["one"] = Ready{Reason: "no image"} })
	bmcFails := func(name NodeName) step {
		return editReport("a", func(r *Report) { r.BMCs = map[NodeName]string{name: "no response"} })
	}
	checkValues(t, func(x *situation) int { return len(NewProblems(x.s, x.v, x.s.Now)) }, variants[int]{
		"a running service":         expect(1, unready),
		"a promoted service":        expect(1, unready, inPhase(PhasePromoted)),
		"a service that starts":     expect(0, unready, inPhase(PhaseStarting)),
		"a silent node":             expect(0, unready, seenAs("c", LiveSuspect)),
		"a node without a report":   expect(0, noReport("c")),
		"a node that has not tried": expect(0, editReport("c", func(r *Report) { r.Ready = nil })),
		"the BMC of a member":       expect(1, bmcFails("c")),
		"the BMC of a host":         expect(1, bmcFails("kvm7")),
		"the BMC of a former node":  expect(0, bmcFails("c"), commit(Leave{Node: "c"})),
		"a BMC that was removed":    expect(0, bmcFails("c"), lacksBMC("c")),
	})
}

func TestCandidatesAreRanked(t *testing.T) {
	avoidedUntil := func(d time.Duration) step {
		return func(x *situation) { x.s.Services["one"] = x.one().avoidNode("c", x.s.Now.Add(d)) }
	}
	known := Uplink{For: time.Hour}
	checkValues(t, func(x *situation) string {
		found, _ := Candidates(x.s, x.v, x.s.Now, "one", "")
		return joinNames(found)
	}, variants[string]{
		"by name":                       expect("a, b, c"),
		"fewer grants first":            expect("b, c, a", commit(GrantService{Service: "two", Node: "a", BootID: "a1"})),
		"a recent failure last":         expect("a, b, c", avoidedUntil(time.Minute), editSpec(func(s *Spec) { s.Service("one").Prefer = []NodeName{"c"} })),
		"an old failure does not count": expect("c, a, b", avoidedUntil(0), editSpec(func(s *Spec) { s.Service("one").Prefer = []NodeName{"c"} })),
		"without the gateway last":      expect("b, c, a", uplinkIs("a", known), uplinkIs("c", connected)),
		"no node has the gateway":       expect("a, b, c", uplinkIs("a", known), uplinkIs("c", known)),
		"only one that is cut off has":  expect("a, b, c", uplinkIs("a", known), uplinkIs("c", cut)),
		"an older document":             expect("b, c", elapse(time.Minute), editReport("a", func(r *Report) { r.DocumentDigest = "old" })),
		"traces of the service":         expect("b, c", editReport("a", func(r *Report) { r.Holds = []Target{targetOne} })),
	}, commit(vacate), ledBy("w"), editOne(func(svc *Service) { svc.LastHolder = "" }))
}

// A failure counts against the destination of a move only if it came after the request.
func TestDestinationThatFailedDuringTheMoveIsSkipped(t *testing.T) {
	fails := func(x *situation) {
		x.s.Services["one"] = x.one().avoidNode("c", x.s.Now.Add(x.s.Spec.Service("one").Restart.Window))
	}
	toC := commit(AddRequest{RequestKind: RequestSwitchover, Service: "one", Node: "c"})
	checkValues(t, func(x *situation) NodeName {
		return x.decider().chooseDestination(x.one(), []NodeName{"a", "c"})
	}, variants[NodeName]{
		"before the request": expect[NodeName]("c", commit(startOne), fails, toC, commit(vacate)),
		"after it":           expect[NodeName]("a", toC, fails, commit(release, vacate)),
		"long ago":           expect[NodeName]("c", toC, fails, commit(vacate), elapse(time.Hour)),
	})
}

func TestStoppedServiceIsNotBlocked(t *testing.T) {
	x := newSituation(t, commit(vacate), oneStopped, oneBlocked, leaderDecides)
	if x.one().Blocked != "" {
		t.Errorf("it is blocked: %s", x.one().Blocked)
	}
}

func TestServiceHasItsOwnPolicy(t *testing.T) {
	spec, own := testSpec("a", "one", "two"), policies["both"]
	spec.Service("one").Policy = &own
	for service, want := range map[ServiceName]Require{"one": RequireAll, "two": RequireAny, "removed": RequireAny} {
		if got := spec.PolicyOf(service).Require; got != want {
			t.Errorf("%s requires %s", service, got)
		}
	}
}
