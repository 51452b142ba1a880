package core

import (
	"slices"
	"testing"
	"time"
)

func newestEvent(x *situation) Event { return x.s.History[len(x.s.History)-1] }

func TestHistoryHasNoEventWithoutNews(t *testing.T) {
	ends := func(note string) step {
		return func(x *situation) {
			commit(EndAttempt{Fence: x.fence().ID, Attempt: x.fence().Attempt, Note: note})(x)
			commit(AssignFence{Fence: x.fence().ID, Attempt: x.fence().Attempt})(x)
		}
	}
	extended := func(x *situation) {
		commit(AssignFence{Fence: x.fence().ID, Attempt: x.fence().Attempt, WholeNode: true})(x)
	}
	checkValues(t, func(x *situation) int { return len(x.s.History) }, variants[int]{
		"attempts fail alike":        expect(2, commit(fenceB), ends("no response"), ends("no response")),
		"attempts fail differently":  expect(3, commit(fenceB), ends("no response"), ends("wrong password")),
		"a fence is extended twice":  expect(2, commit(fenceB), extended, extended),
		"blocked, and not any more":  expect(1, commit(BlockService{Service: "one", Reason: "no node"}, BlockService{Service: "one"})),
		"a node is proven off twice": expect(3, commit(offProofC, offProofC)),
	}, func(x *situation) { x.s.History = nil })
}

// The event of a first answer covers the whole transfer, also over a start that failed on another node.
func TestFirstAnswerNamesTheTransfer(t *testing.T) {
	grant := func(name NodeName) step {
		return func(x *situation) { x.s = x.after(func(d *decider) { d.grantTo(x.one(), name, StageRunning) }).s }
	}
	report := func(command func(Grant) Command) step {
		return func(x *situation) { commit(command(*x.one().Grant))(x) }
	}
	answers := report(func(g Grant) Command { return Started{Service: "one", Epoch: g.Epoch, BootID: g.BootID, Run: g.Run} })
	vacates := report(func(g Grant) Command { return Vacated{Service: "one", Epoch: g.Epoch, BootID: g.BootID} })
	releases := func(cause Cause) step {
		return together(report(func(g Grant) Command { return Release{Service: "one", Epoch: g.Epoch, Cause: cause} }), vacates)
	}
	failover := together(commit(offProofB, endLost), grant("c"))
	checkValues(t, func(x *situation) string {
		answers(x)
		return string(newestEvent(x).Kind) + " " + string(newestEvent(x).From)
	}, variants[string]{
		"a failover":                       expect("failover b", failover),
		"a restart after it":               expect("started ", failover, answers, commit(restartOne)),
		"its first start fails":            expect("failover b", failover, vacates, grant("a")),
		"its first start hangs":            expect("failover b", failover, releases(CauseRelocate), grant("a")),
		"an operator stops that start":     expect("started c", failover, releases(CauseStart), grant("a")),
		"a switchover after it":            expect("switchover c", failover, answers, releases(CauseSwitchover), grant("a")),
		"the new holder vacates by itself": expect("started c", failover, answers, vacates, grant("a")),
		"an ordinary start hangs":          expect("switchover c", vacates, grant("c"), releases(CauseRelocate), grant("a")),
		"stopped and started in between":   expect("started b", commit(offProofB, endLost, stopOne, startOne), grant("c")),
		"a start while it waits":           expect("failover b", commit(offProofB, endLost, startOne), grant("c")),
		"started before it has vacated":    expect("switchover b", commit(release, stopOne, startOne), vacates, grant("c")),
	})
}

func TestFailoverCountsFromTheOrderOfItsOwnFence(t *testing.T) {
	const early = Time(time.Second)
	ordered := fenceB
	ordered.Ordered = early
	read := offProofB
	read.Ordered = early
	for name, c := range map[string]struct {
		first Command
		early bool
	}{
		"an order":               {fenceB, false},
		"an order with a time":   {ordered, true},
		"a proof":                {offProofB, false},
		"a proof with its start": {read, true},
	} {
		x := newSituation(t, commit(c.first))
		want := x.s.Now
		if c.early {
			want = early
		}
		if x.fence().Open() {
			commit(offProofB)(x)
		}
		commit(powerOffC, endLost)(x)
		if got := x.one().LastGrant.Times.FenceOrdered; got != want {
			t.Errorf("%s: ordered at %d, want %d", name, got, want)
		}
	}
}

// A reboot and an operator's word end a grant under every policy, so the history names them.
func TestProofThatCountedIsNamed(t *testing.T) {
	for _, kind := range []ProofKind{ProofRebooted, ProofHuman, ProofBMCOff} {
		proofs := []Proof{{Kind: kind, BootID: "b1"}, {Kind: ProofStorage, BootID: "b1", Service: "one", Epoch: 1}}
		if got := policies["bmc-only"].counted(proofs, "b1", "one", 1); got != kind {
			t.Errorf("got %s, want %s", got, kind)
		}
	}
}

func TestWrongProofIsAnEventOnlyForABootThatIsHeard(t *testing.T) {
	heardBefore := editView("c", func(v *NodeView) { v.Live, v.LastHeard = LiveSuspect, 2*time.Second })
	checkValues(t, func(x *situation) bool {
		added := x.after((*decider).updateRefutations).s.History[len(x.s.History):]
		return slices.ContainsFunc(added, func(e Event) bool { return e.Kind == EventFence })
	}, variants[bool]{
		"the same boot":   expect(true),
		"another boot":    expect(false, beatsAs("c", "c2")),
		"silent again":    expect(false, heardBefore),
		"only its BMC on": expect(false, silentFor("c", time.Hour), editReport("a", func(r *Report) { r.SeenOn = map[NodeName]Time{"c": Time(time.Hour)} })),
	}, commit(offProofC), elapse(time.Minute))
}

func TestProblemsDoNotFloodTheHistory(t *testing.T) {
	ready := func(ok bool, names ...NodeName) step {
		return func(x *situation) {
			for _, name := range names {
				x.v.Nodes[name].Report.Ready["one"] = Ready{OK: ok, Reason: "no image"}
			}
		}
	}
	reported := func(x *situation) { commitProblems(x.t, &x.s, x.v) }
	wait := elapse(minEventGap)
	checkValues(t, func(x *situation) int { return len(NewProblems(x.s, x.v, x.s.Now)) }, variants[int]{
		"over at once":                   expect(0, ready(false, "c"), reported, ready(true, "c")),
		"over after the gap":             expect(1, ready(false, "c"), reported, ready(true, "c"), wait),
		"back at once":                   expect(0, ready(false, "c"), reported, ready(true, "c"), wait, reported, ready(false, "c")),
		"a witness needs no storage":     expect(0, ready(false, "w")),
		"one event for all nodes":        expect(1, ready(false, "a", "b", "c")),
		"and one for the network":        expect(2, ready(false, "a", "b", "c"), uplinkIs("b", cut)),
		"an unknown network is not well": expect(0, uplinkIs("b", cut), reported, wait, uplinkIs("b", Uplink{})),
	})
}

func TestFailingSinceTheFirstAttempt(t *testing.T) {
	s := withTargets(t, "mail")
	for _, second := range []int64{1, 2} {
		s, _ = Apply(s, Entry{Wall: time.Unix(second, 0), Command: NoteDelivery{Target: "mail", Failure: "refused"}})
	}
	if got := s.Deliveries["mail"].Failing; got.Unix() != 1 {
		t.Errorf("failing since %s", got)
	}
}
