package core

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// describeFence returns what the open fence of boot b1 may do, or why service one is blocked without one.
func describeFence(x *situation) string {
	f := x.s.openFence("b1")
	if f == nil {
		return x.one().Blocked
	}
	var words []string
	for _, t := range f.Targets {
		words = append(words, string(t.Service))
	}
	if f.MayPowerOff {
		words = append(words, "power-off")
	}
	if f.WholeNode {
		words = append(words, "whole node")
	}
	return "[" + strings.Join(words, ", ") + "]"
}

var (
	bmcOnly  = withPolicy("bmc-only")
	noQuorum = together(lost("c"), lost("w"))
)

func TestFirstAttemptDoesNoMoreThanNeeded(t *testing.T) {
	checkTexts(t, func(x *situation) string {
		return describeFence(x.after(func(d *decider) { d.superviseGrant(x.one()) }))
	}, variants[string]{
		"storage is enough":                 expect("[one]", lost("b")),
		"all grants of a lost holder":       expect("[one, two]", commit(twoOnB), lost("b")),
		"only the contained grant":          expect("[one]", commit(twoOnB, contained), lost("b")),
		"only the grant that hangs":         expect("[one]", commit(twoOnB, release), elapse(time.Minute), bmcOnly),
		"the policy needs the BMC":          expect("[one, power-off]", lost("b"), bmcOnly),
		"there is no BMC":                   expect("[one]", lost("b"), bmcOnly, lacksBMC("b")),
		"the limit is reached":              expect("[one]", lost("b"), bmcOnly, powerOffLimitReached),
		"an operator is above the limit":    expect("[one, power-off]", commit(failoverOne), bmcOnly, powerOffLimitReached),
		"no candidate":                      expect("no node can take over", lost("b"), onlyBMayHold),
		"contained, without a candidate":    expect("[one]", commit(contained), onlyBMayHold),
		"a fence is open, no candidate":     expect("[]", commit(OrderFence{Node: "b", BootID: "b1"}), lost("b"), onlyBMayHold),
		"it may be booting":                 expect("[one]", lost("b"), bmcOnly, slowToBoot("b")),
		"the destination is down":           expect("", commit(AddRequest{RequestKind: RequestFailover, Service: "one", Node: "c"}), lost("c")),
		"the leader is the holder":          expect("", commit(failoverOne), ledBy("b")),
		"the leader's service is contained": expect("[one]", commit(contained), ledBy("b")),

		// I5: only power-off stops a holder that may run without a lease.
		"no lease":                          expect("run `keepone fence b` to power it off", leaseless, lost("b")),
		"no lease, declared lost":           expect("[one, power-off, whole node]", commit(failoverOne), leaseless),
		"no lease, declared lost, no BMC":   expect("may still run the service", commit(failoverOne), leaseless, lacksBMC("b")),
		"no lease, the BMC is not believed": expect("does not accept bmc-off alone", commit(failoverOne), leaseless, withPolicy("both")),
		"no lease, but contained":           expect("[one]", commit(contained), leaseless),
	})
}

func TestHolderLost(t *testing.T) {
	checkValues(t, func(x *situation) bool { return x.decider().holderLost(x.one()) }, variants[bool]{
		"online":                          expect(false),
		"down":                            expect(true, lost("b")),
		"rebooted":                        expect(true, beatsAs("b", "b2")),
		"not heard by a new leader":       expect(false, seenAs("b", LiveUnknown), beatsAs("b", "")),
		"declared lost":                   expect(true, commit(failoverOne)),
		"a switchover":                    expect(false, commit(switchover)),
		"the holder after a declared one": expect(false, commit(failoverOne, vacate, grantToC)),
	})
}

func TestEndOfALeaseIsConfirmedOnce(t *testing.T) {
	checkValues(t, func(x *situation) string {
		return x.proposed(func(d *decider) { d.confirmLeaseEnds(x.fence()) })
	}, variants[string]{
		"valid":                   expect("", commit(fenceB)),
		"expired":                 expect("ConfirmLeaseEnd", commit(fenceB), leaseExpired),
		"contained":               expect("ConfirmLeaseEnd", commit(fenceB, contained)),
		"vacated":                 expect("ConfirmLeaseEnd", commit(fenceB, vacate)),
		"may run without a lease": expect("", commit(fenceB), leaseExpired, leaseless),
		"confirmed already":       expect("", commit(fenceOver), leaseExpired),
	})
}

func TestNextAttemptKeepsTheEndOfALease(t *testing.T) {
	checkValues(t, func(x *situation) bool {
		return x.after(func(d *decider) { d.startAttempt(x.fence()) }).fence().Targets[0].LeaseOver
	}, variants[bool]{
		"valid":                       expect(false, commit(fenceB)),
		"expired":                     expect(true, commit(fenceB), leaseExpired),
		"confirmed by another leader": expect(true, commit(fenceOver)),
	})
}

// I3: the guard's word counts only for its own boot, while it is heard, and after the lease.
func TestGuardReportsContainment(t *testing.T) {
	checkValues(t, func(x *situation) string {
		return x.proposed(func(d *decider) { d.commitContained(x.fence()) })
	}, variants[string]{
		"after the lease":  expect("Contained", guardAlone, leaseExpired),
		"within the lease": expect("", guardAlone),
		"another boot":     expect("", guardAlone, leaseExpired, beatsAs("b", "b2")),
		"silent":           expect("", guardAlone, leaseExpired, seenAs("b", LiveSuspect)),
		"the daemon lives": expect("", leaseExpired),
		"vacated":          expect("", guardAlone, leaseExpired, commit(vacate)),
	}, commit(fenceB))
}

func TestNextAttemptIsStarted(t *testing.T) {
	byC := editFence(func(f *Fence) { f.Executor = "c" })
	failed := fenceIs(FenceFailed)
	checkValues(t, func(x *situation) string { return x.proposed((*decider).updateFences) }, variants[string]{
		"in progress":                     expect("", elapse(30*time.Second)),
		"too late":                        expect("AssignFence", elapse(31*time.Second)),
		"just failed":                     expect("", failed),
		"failed":                          expect("AssignFence", failed, elapse(2*time.Second)),
		"the delay doubles":               expect("", failed, inAttempt(3), elapse(4*time.Second)),
		"the delay has a limit":           expect("AssignFence", failed, inAttempt(20), elapse(maxRetryDelay+1)),
		"another executor works":          expect("", byC),
		"the executor is suspect":         expect("AssignFence", byC, seenAs("c", LiveSuspect)),
		"the executor's daemon is dead":   expect("AssignFence", byC, sickDaemon("c")),
		"the leader's own guard is quiet": expect("", sickDaemon("a")),
		"a grant is no target yet":        expect("AssignFence", editFence(func(f *Fence) { f.Targets, f.WholeNode, f.MayPowerOff = nil, true, true })),
		"power-off has become necessary":  expect("AssignFence", bmcOnly),
		"maintenance mode":                expect("", inMaintenance, elapse(time.Hour)),
		"closed":                          expect("", fenceIs(FenceObsolete), bmcOnly, lacksBMC("b")),
		"not needed any more":             expect("CloseFence", commit(vacate)),
		"the whole node has rebooted":     expect("AddProof", forWholeNode, backWithBoot("b", "b2")),
	}, commit(fenceB), lost("b"))
}

// backWithBoot makes a lost node come back with a clean boot.
func backWithBoot(name NodeName, boot BootID) step {
	return func(x *situation) {
		commit(Boot{Node: name, BootID: boot})(x)
		x.v.Nodes[name] = online(x.s, x.v.Self).Nodes[name]
	}
}

func TestPowerOffIsWithdrawn(t *testing.T) {
	checkValues(t, func(x *situation) bool { return x.decider().powerOffDecisionChanged(x.fence()) }, variants[bool]{
		"still silent":                     expect(false, lost("b")),
		"suspect":                          expect(false, seenAs("b", LiveSuspect)),
		"heard again":                      expect(true),
		"heard, but declared lost":         expect(false, commit(failoverOne)),
		"heard, but the node is requested": expect(false, forWholeNode),
		"the service was stopped":          expect(true, lost("b"), oneStopped),
		"it may be booting":                expect(true, lost("b"), slowToBoot("b")),
		"the same, but declared lost":      expect(false, commit(failoverOne), lost("b"), slowToBoot("b")),
	}, commit(powerOffB))
}

func TestPowerOffIsAdded(t *testing.T) {
	checkValues(t, func(x *situation) bool { return x.decider().powerOffDecisionChanged(x.fence()) }, variants[bool]{
		"storage is enough":              expect(false),
		"a failed attempt has its delay": expect(false, fenceIs(FenceFailed)),
		"the policy needs it":            expect(true, bmcOnly),
		"the whole node is requested":    expect(true, forWholeNode),
		"the same, without a BMC":        expect(false, forWholeNode, lacksBMC("b")),
	}, commit(fenceB), lost("b"))
}

func TestAttemptPowersOff(t *testing.T) {
	failed := together(fenceIs(FenceFailed), cephHasResponded(Impact{}))
	checkValues(t, func(x *situation) bool { return x.decider().attemptPowersOff(x.fence()) }, variants[bool]{
		"storage has not failed":          expect(false),
		"storage has failed":              expect(true, failed),
		"the policy needs it":             expect(true, bmcOnly),
		"the policy does not accept it":   expect(false, failed, withPolicy("storage")),
		"no BMC":                          expect(false, failed, lacksBMC("b")),
		"no candidate":                    expect(false, failed, onlyBMayHold),
		"stopped":                         expect(false, failed, oneStopped),
		"contained":                       expect(false, failed, commit(contained)),
		"the limit is reached":            expect(false, failed, powerOffLimitReached),
		"declared lost, above the limit":  expect(true, failed, powerOffLimitReached, commit(failoverOne)),
		"the whole node":                  expect(true, forWholeNode),
		"the whole node, above the limit": expect(false, forWholeNode, powerOffLimitReached),
		"the same, for an operator":       expect(true, forWholeNode, powerOffLimitReached, commit(requestFenceB)),
		"the same while it may boot":      expect(true, forWholeNode, slowToBoot("b"), commit(requestFenceB)),
	}, commit(fenceB), lost("b"))
}

func TestPowerOffIsOnlyForTheTargetsGrant(t *testing.T) {
	checkValues(t, func(x *situation) bool { return x.decider().needsMoreThanCutOff(targetOne) }, variants[bool]{
		"its grant":     expect(true),
		"no grant":      expect(false, commit(vacate)),
		"a later grant": expect(false, commit(vacate, grantToC), lost("c")),
	}, lost("b"))
}

func TestPowerOffVeto(t *testing.T) {
	checkTexts(t, func(x *situation) string { return x.decider().powerOffVeto("b", "b1") }, variants[string]{
		"online":                          expect(""),
		"not heard by a new leader":       expect("", seenAs("b", LiveUnknown), beatsAs("b", "")),
		"no BMC":                          expect(reasonNoBMC, lacksBMC("b")),
		"not in the document":             expect(reasonNoBMC, editSpec(func(s *Spec) { s.Nodes = s.Nodes[:1] })),
		"a new boot is committed":         expect("rebooting", rebooted("b", "b2"), lost("b")),
		"a new boot is heard":             expect("rebooting", beatsAs("b", "b2")),
		"proven off":                      expect("rebooting", commit(offProofB), lost("b")),
		"heard after its proof":           expect("", commit(offProofB), elapse(time.Minute)),
		"a voter is unavailable":          expect(reasonNoQuorum, lost("c")),
		"a voter's daemon is unavailable": expect(reasonNoQuorum, noReport("c")),
		"the leader has no report":        expect("", noReport("a")),
	})
}

// Two fences that each keep the quorum alone must not both power off their nodes.
func TestVotersThatAreGoingDownDoNotCount(t *testing.T) {
	checkValues(t, func(x *situation) bool { return x.decider().keepsQuorum("b") }, variants[bool]{
		"just proven off":            expect(false, commit(offProofC)),
		"heard long after its proof": expect(true, commit(offProofC), elapse(time.Minute)),
		"just booted":                expect(true, rebooted("c", "c2")),
		"its storage is cut off":     expect(true, commit(OrderFence{Node: "c", BootID: "c1"})),
		"about to be powered off":    expect(false, commit(powerOffC)),
		"by an older fence":          expect(false, commit(powerOffC, powerOffB)),
		"by a newer fence":           expect(true, commit(powerOffB, powerOffC)),
		"by the only fence that may": expect(false, commit(fenceB, powerOffC)),
	})
}

func TestNodeMayBootSlowly(t *testing.T) {
	up := func(name NodeName, d time.Duration) step { return editReport(name, func(r *Report) { r.Uptime = d }) }
	checkValues(t, func(x *situation) bool {
		return gate{x.decider(), Intervention{Kind: PowerOffByPacemaker, Machine: "b"}}.longestWait().Waits()
	}, variants[bool]{
		"all have just booted":          expect(true),
		"it was heard":                  expect(false, editView("b", func(v *NodeView) { v.NeverHeard = false })),
		"one has been up for long":      expect(false, up("c", slowBootTime)),
		"the old one is silent":         expect(true, up("c", time.Hour), seenAs("c", LiveSuspect)),
		"one has not reported":          expect(true, noReport("c")),
		"its own report does not count": expect(true, up("b", time.Hour)),
		"the old one has no vote":       expect(false, up("c", time.Hour), func(x *situation) { x.v.Voters = []NodeName{"a"} }),
	}, slowToBoot("b"))
}

func TestQuorumRiskNamesWhoIsAway(t *testing.T) {
	checkTexts(t, func(x *situation) string { return "|" + QuorumRisk(x.s, x.v, x.s.Now, "b") + "|" }, variants[string]{
		"nobody":              expect("||"),
		"one":                 expect("|c is unavailable", lost("c")),
		"two":                 expect("|c, w are unavailable", noQuorum),
		"not the node itself": expect("|c is unavailable", lost("b"), lost("c")),
		"going down":          expect("|c is unavailable", commit(powerOffC)),
		"the leader is new":   expect("||", lost("c"), newLeader),
		"it has no vote":      expect("||", noQuorum, func(x *situation) { x.v.Voters = []NodeName{"a", "c", "w"} }),
		"a cluster of two":    expect("||", func(x *situation) { x.v.Voters = []NodeName{"a", "b"} }),
		"three of five left": expect("||", lost("c"), func(x *situation) {
			x.v.Voters, x.v.Nodes["x"] = append(x.v.Voters, "x"), x.v.Nodes["a"]
		}),
	})
}

func TestFenceSaysWhyItNeedsAnOperator(t *testing.T) {
	provenButNotBelieved := together(withPolicy("both"), commit(offProofB))
	checkTexts(t, func(x *situation) string {
		return x.after(func(d *decider) { d.explainFence(x.fence()) }).one().Blocked
	}, variants[string]{
		"it can succeed":               expect("", bmcOnly),
		"no BMC":                       expect("b is not powered off: "+reasonNoBMC, bmcOnly, lacksBMC("b")),
		"the limit":                    expect("power-off limit reached", bmcOnly, powerOffLimitReached),
		"storage is enough":            expect("", lacksBMC("b")),
		"the request has the reason":   expect("", bmcOnly, lacksBMC("b"), forWholeNode),
		"an operator is above limits":  expect("", bmcOnly, powerOffLimitReached, commit(failoverOne)),
		"off, and waits for the lease": expect("", provenButNotBelieved),
		"off, and may have no lease":   expect("does not accept bmc-off alone", provenButNotBelieved, leaseless),
		"the same, but contained":      expect("", provenButNotBelieved, leaseless, commit(contained)),
		"the grant has ended":          expect("no room", commit(vacate), oneBlocked),
	}, commit(fenceB), lost("b"))
}

func obsoleteReason(x *situation) string { return x.decider().obsoleteReason(x.fence()) }

func TestFenceOfAServiceBecomesObsolete(t *testing.T) {
	const back = "the node is online again"
	checkTexts(t, obsoleteReason, variants[string]{
		"online again":               expect(back),
		"the attempt is in progress": expect("", fenceIs(FenceRequested)),
		"suspect":                    expect("", seenAs("b", LiveSuspect)),
		"without its daemon":         expect("", sickDaemon("b")),
		"another boot":               expect("", beatsAs("b", "b2")),
		"contained":                  expect("", commit(contained)),
		"releasing":                  expect("", commit(release)),
		"declared lost":              expect("", commit(failoverOne)),
		"a switchover waits":         expect(back, commit(switchover)),
		"only its guard reports":     expect("", guardAlone),
		"vacated":                    expect("no service needs it", commit(vacate)),
		"the grant of another boot":  expect("no service needs it", editGrant(func(g *Grant) { g.BootID = "b2" })),
		"one of two has ended":       expect(back, editFence(func(f *Fence) { f.Targets = []Target{{Service: "two", Epoch: 1}, targetOne} })),
	}, commit(fenceB), fenceIs(FenceFailed))
}

func TestFenceOfANodeBecomesObsolete(t *testing.T) {
	exhausted := together(fenceIs(FenceFailed), inAttempt(maxNodeFenceAttempts))
	booting := together(commit(Boot{Node: "b", BootID: "b2"}), beatsAs("b", "b2"))
	checkTexts(t, obsoleteReason, variants[string]{
		"in progress":                   expect(""),
		"rebooted":                      expect("has rebooted", rebooted("b", "b2")),
		"the last report is old":        expect("", booting),
		"no report yet":                 expect("", booting, noReport("b")),
		"no report in time":             expect("has rebooted", booting, elapse(daemonRestartTime)),
		"rebooted and silent":           expect("has rebooted", booting, lost("b")),
		"its vote is needed":            expect(reasonNoQuorum, lost("c")),
		"its vote is lost anyway":       expect("", lost("c"), lost("b")),
		"the vote is of another boot":   expect("", lost("c"), beatsAs("b", "b2")),
		"a new leader can't count":      expect("", lost("c"), newLeader),
		"the power-off has begun":       expect("", lost("c"), powerOffBegun),
		"online after all attempts":     expect("given up after 3 attempts", exhausted),
		"silent after all attempts":     expect("", exhausted, lost("b")),
		"booting after all attempts":    expect("", exhausted, beatsAs("b", "b2")),
		"attempts are left":             expect("", fenceIs(FenceFailed)),
		"the last attempt is under way": expect("", inAttempt(maxNodeFenceAttempts)),
	}, commit(wholeB))
}

// I8: a service that may be healthy keeps its storage.
func TestAttemptTakesAllGrantsOfASilentNode(t *testing.T) {
	suspect := seenAs("b", LiveSuspect)
	checkValues(t, func(x *situation) int { return len(x.decider().attemptTargets(x.fence())) }, variants[int]{
		"online":                      expect(1),
		"suspect":                     expect(2, suspect),
		"suspect, the node requested": expect(1, suspect, forWholeNode),
		"suspect, one service hangs":  expect(1, suspect, commit(release)),
		"down, one service hangs":     expect(2, lost("b"), commit(release)),
	}, commit(twoOnB, fenceB))
}

func TestHealthyGrantsAreNoNewTargets(t *testing.T) {
	checkValues(t, func(x *situation) bool { return x.decider().hasNewTargets(x.fence()) }, variants[bool]{
		"online": expect(false),
		"down":   expect(true, lost("b")),
	}, commit(twoOnB, fenceB))
}

func TestExecutors(t *testing.T) {
	alone := together(ledBy("b"), lost("a"), noQuorum)
	checkValues(t, func(x *situation) string { return fmt.Sprint(x.decider().executors(x.fence())) }, variants[string]{
		"the leader first":            expect("[c a w]", ledBy("c")),
		"not the node itself":         expect("[a c w]", ledBy("b"), commit(contained)),
		"not a suspect node":          expect("[a w]", seenAs("c", LiveSuspect)),
		"not without a daemon":        expect("[a w]", sickDaemon("c")),
		"not without a report":        expect("[a w]", noReport("c")),
		"alone, and the service runs": expect("[]", alone),
		"alone, and contained":        expect("[b]", alone, commit(contained)),
		"alone, and vacated":          expect("[b]", alone, commit(vacate)),
		"alone, for the whole node":   expect("[]", alone, commit(contained), forWholeNode),
	}, commit(fenceB))
}

func TestNoAttemptWithoutAnExecutor(t *testing.T) {
	x := newSituation(t, commit(fenceB), ledBy("b"), lost("a"), noQuorum)
	if got := x.proposed(func(d *decider) { d.startAttempt(x.fence()) }); got != "" {
		t.Errorf("got %s", got)
	}
}

func TestRequestedFenceIsOrdered(t *testing.T) {
	operator, pacemaker := commit(requestFenceB), commit(pacemakerWants)
	storageCounts := together(underPacemaker, acceptsClientScope)
	checkTexts(t, func(x *situation) string {
		x = x.after(func(d *decider) { d.orderNodeFence(newestRequest(x.s)) })
		return describeFence(x) + newestRequest(x.s).Answer
	}, variants[string]{
		"by an operator":                  expect("[one, power-off, whole node]", operator),
		"by an operator, above the limit": expect("[one, power-off, whole node]", operator, powerOffLimitReached),
		"by a new leader":                 expect("[one, power-off, whole node]", operator, newLeader),
		"of the leader":                   expect("", operator, ledBy("b")),
		"a new leader can't count":        expect("", operator, lost("c"), newLeader),
		"its vote is needed":              expect(reasonNoQuorum, operator, lost("c")),
		"above the limit, online":         expect("power-off limit reached", pacemaker, powerOffLimitReached),
		"above the limit, silent":         expect("[one, whole node]", pacemaker, powerOffLimitReached, lost("b")),
		"an open fence is extended":       expect("[one, power-off, whole node]", commit(fenceB), pacemaker),
		"the same above the limit":        expect("[one, whole node]", commit(fenceB), pacemaker, powerOffLimitReached, lost("b")),
		"no BMC, storage counts":          expect("[one, whole node]", pacemaker, lacksBMC("b"), storageCounts, lost("b")),
		"a BMC, storage counts":           expect("[one, power-off, whole node]", pacemaker, storageCounts, lost("b")),
		"no quorum, storage counts":       expect(reasonNoQuorum, pacemaker, storageCounts, lost("b"), lost("c")),
		"no BMC, online":                  expect(reasonNoBMC+"; try again", pacemaker, lacksBMC("b"), storageCounts),
		"no BMC, storage does not count":  expect(reasonNoBMC, pacemaker, lacksBMC("b"), underPacemaker, lost("b")),
		"no BMC, by an operator":          expect(reasonNoBMC, operator, lacksBMC("b"), storageCounts, lost("b")),
	})
}

func TestSlowDevicesGetTimeOnlyForAPowerOff(t *testing.T) {
	slow := editSpec(func(s *Spec) { s.Node("b").BMC.Devices = []FenceDevice{{Limit: time.Minute}} })
	checkValues(t, func(x *situation) time.Duration { return x.s.AttemptLimit(x.fence()) }, variants[time.Duration]{
		"the first attempt":            expect(firstAttemptTimeout, mayPowerOff, inAttempt(1)),
		"only storage":                 expect(2 * firstAttemptTimeout),
		"storage, with a power-off":    expect(2*firstAttemptTimeout, mayPowerOff, lacksBMC("b")),
		"storage, whatever the policy": expect(2*firstAttemptTimeout, bmcOnly),
		"a power-off":                  expect(5*time.Minute, mayPowerOff),
		"the whole node":               expect(5*time.Minute, forWholeNode),
		"no BMC":                       expect(firstAttemptTimeout, forWholeNode, lacksBMC("b")),
		"not in the document":          expect(firstAttemptTimeout, forWholeNode, editSpec(func(s *Spec) { s.Nodes = nil })),
	}, commit(fenceB), slow, inAttempt(2))
}
