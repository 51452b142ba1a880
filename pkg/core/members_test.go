package core

import (
	"testing"
)

func leaderRefusal(x *situation, c Command) string {
	return errorText(CheckWithView(x.s, c, func() View { return x.v }))
}

func noMembers(x *situation) { x.s.Nodes = nil }

func TestLeaderChecksATokenOnceItCan(t *testing.T) {
	checkTexts(t, func(x *situation) string { return leaderRefusal(x, Join{Node: "c", TokenID: "unknown"}) }, variants[string]{
		"a settled leader": expect("the token was used already"),
		"a new leader":     expect("", newLeader),
		"the first node":   expect("", noMembers),
	})
}

func TestFirstNodeNeedsNoMembership(t *testing.T) {
	checkTexts(t, func(x *situation) string { return errorText(Authority(x.s, "x", "x", Join{Node: "x"})) }, variants[string]{
		"the first node": expect("", noMembers),
		"a later one":    expect("x is not a member"),
	})
}

func TestLeaveSaysWhyTheQuorumIsAtRisk(t *testing.T) {
	checkTexts(t, func(x *situation) string { return leaderRefusal(x, Leave{Node: "a"}) }, variants[string]{
		"enough are left":   expect("", newLeader),
		"the only voter":    expect("has the only vote", func(x *situation) { x.v.Voters = []NodeName{"a"} }),
		"too few are left":  expect("would have no quorum", noQuorum),
		"the leader is new": expect("the leader is new", noQuorum, newLeader),
		"the others meet only through it": expect("would have no quorum",
			func(x *situation) { x.v.Voters = []NodeName{"a", "b", "c"} },
			editReport("b", func(r *Report) { r.HeartbeatsFrom = []NodeName{"a", "b"} }),
			editReport("c", func(r *Report) { r.HeartbeatsFrom = []NodeName{"a", "c"} }),
		),
	})
}

func TestLeaveSaysHowToEmptyTheNode(t *testing.T) {
	checkTexts(t, func(x *situation) string { return x.refusal(Leave{Node: "b"}) }, variants[string]{
		"online":              expect("keepone drain b"),
		"down":                expect("keepone fence b", commit(downB)),
		"fenced":              expect("keepone fence b", commit(offProofB)),
		"another node fenced": expect("", commit(vacate, powerOffC)),
		"its fence is closed": expect("", commit(vacate, offProofB)),
	})
}

func TestJoinNeedsAName(t *testing.T) {
	checkTexts(t, func(x *situation) string { return x.refusal(Join{Incarnation: "1"}) }, variants[string]{"no name": expect("no name")})
}

func TestOnlyAProofForTheNodeForbidsItsBoot(t *testing.T) {
	checkTexts(t, func(x *situation) string { return x.refusal(Boot{Node: "b", BootID: "b1"}) }, variants[string]{
		"storage":   expect("", commit(fenceOver), storageCutOff),
		"power-off": expect("proven off", commit(offProofB)),
	}, rebooted("b", "b2"))
}

func TestNodeThatIsHeardIsNotConfirmedOff(t *testing.T) {
	checkTexts(t, func(x *situation) string { return leaderRefusal(x, confirmB) }, variants[string]{
		"heard":                expect("is online, not off", commit(downB)),
		"silent":               expect("", commit(downB), lost("b")),
		"a new boot is heard":  expect("", commit(downB), beatsAs("b", "b2")),
		"about its last boots": expect("", rebooted("b", "b2")),
	})
}

func TestPreferredLeaderMustBeAbleToLead(t *testing.T) {
	hears := func(name NodeName, from ...NodeName) step {
		return editReport(name, func(r *Report) { r.HeartbeatsFrom = from })
	}
	fenceA := commit(AddRequest{RequestKind: RequestFence, Node: "a"})
	checkValues(t, func(x *situation) NodeName { return PreferredLeader(x.s, x.v) }, variants[NodeName]{
		"the first idle voter":      expect[NodeName]("a"),
		"not a suspect one":         expect[NodeName]("c", seenAs("a", LiveSuspect)),
		"not without a daemon":      expect[NodeName]("c", sickDaemon("a")),
		"not without a report":      expect[NodeName]("c", noReport("a")),
		"not one that hears less":   expect[NodeName]("c", hears("a", "a", "b")),
		"not one that is fenced":    expect[NodeName]("c", fenceA),
		"its request is closed":     expect[NodeName]("a", fenceA, func(x *situation) { x.s.Requests[0].State = RequestFailed }),
		"not to fence each other":   expect[NodeName]("", fenceA, commit(requestFenceB), noQuorum),
		"one that hears the holder": expect[NodeName]("c", ledBy("a"), lost("b"), hears("c", "a", "b", "c", "w")),
	}, ledBy("b"))
}

func TestBetterConnectedLeaderHearsAllThatMatter(t *testing.T) {
	hears := func(name NodeName, from ...NodeName) step {
		return editReport(name, func(r *Report) { r.HeartbeatsFrom = from })
	}
	all := hears("c", "a", "b", "c", "w")
	onlyReports := func(x *situation) { setOnlyReports(x.v, "c") }
	checkValues(t, func(x *situation) NodeName { return x.s.BetterConnectedLeader(x.v) }, variants[NodeName]{
		"it hears the holder":             expect[NodeName]("c", lost("b"), all),
		"it misses another node":          expect[NodeName]("", lost("b"), hears("c", "a", "b", "c", "new")),
		"it misses an idle leader":        expect[NodeName]("c", lost("b"), hears("c", "b", "c", "w", "new")),
		"it misses a leader with a grant": expect[NodeName]("", lost("b"), hears("c", "b", "c", "w", "new"), commit(GrantService{Service: "two", Node: "a", BootID: "a1"})),
		"it is about to be fenced":        expect[NodeName]("", lost("b"), all, commit(AddRequest{RequestKind: RequestFence, Node: "c"})),
		"its daemon is not healthy":       expect[NodeName]("", lost("b"), all, sickDaemon("c")),
		"it is the leader itself":         expect[NodeName]("", lost("b"), hears("a", "a", "b", "c", "w")),
		"only its reports arrive":         expect[NodeName]("c", onlyReports, all, noReport("w")),
		"the same, to a holder":           expect[NodeName]("", onlyReports, all, ledBy("b")),
		"the same, and others hear it":    expect[NodeName]("c", onlyReports, all, ledBy("b"), hears("a", "a", "c")),
		"its report is too old":           expect[NodeName]("", onlyReports, noReport("c")),
	})
}

func TestLeaderMovesOnlyToOneThatHearsMore(t *testing.T) {
	hears := func(from ...NodeName) step { return editReport("c", func(r *Report) { r.HeartbeatsFrom = from }) }
	checkValues(t, func(x *situation) NodeName { return x.s.BetterConnectedLeader(x.v) }, variants[NodeName]{
		"more":                    expect[NodeName]("c", lost("b"), hears("a", "b", "c", "w")),
		"as many":                 expect[NodeName]("", lost("b"), hears("b", "c", "w")),
		"the holder may be there": expect[NodeName]("", seenAs("b", LiveUnknown), hears("a", "b", "c", "w")),
	})
}
