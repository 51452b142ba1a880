package core

import (
	"testing"
	"time"
)

func (x *situation) grantOfOne() Target { return Target{Service: "one", Epoch: x.one().Grant.Epoch} }

func fenceOfOne(x *situation) {
	g := x.one().Grant
	commit(OrderFence{Node: g.Node, BootID: g.BootID, Targets: []Target{x.grantOfOne()}, Executor: "a"})(x)
}

func TestPausedServiceMayContinue(t *testing.T) {
	closed := func(x *situation) { commit(CloseFence{Fence: x.fence().ID, Reason: "the node is online again"})(x) }
	checkValues(t, func(x *situation) bool { return x.s.MayContinue("one") }, variants[bool]{
		"nothing was ordered":         expect(true),
		"a release":                   expect(false, inPhase(PhaseReleasing)),
		"an open fence":               expect(false, fenceOfOne),
		"a closed fence":              expect(false, fenceOfOne, closed),
		"a fence of an earlier grant": expect(true, fenceOfOne, closed, editGrant(func(g *Grant) { g.Epoch++ })),
		"no grant":                    expect(false, editOne(func(svc *Service) { svc.Grant = nil })),
	})
}

func TestHolderGetsTimeAfterALostQuorum(t *testing.T) {
	silent := func(d time.Duration, neverHeard bool) step {
		return editView("b", func(v *NodeView) { v.Silent, v.NeverHeard = d, neverHeard })
	}
	othersReturned := func(ago time.Duration) step {
		return func(x *situation) { x.v.Gaps = []Gap{{"c", time.Minute, ago}, {"w", time.Minute, ago}} }
	}
	orders := func(x *situation) string { return x.proposed(func(d *decider) { d.superviseGrant(x.one()) }) }
	checkValues(t, orders, variants[string]{
		"only the holder fell silent":   expect("OrderFence", silent(3*time.Second, false)),
		"the others have just returned": expect("", silent(holderReturnTime-1, true)),
		"its time is over":              expect("OrderFence", silent(holderReturnTime, true)),
		"a majority has just returned":  expect("", silent(time.Minute, false), othersReturned(time.Second)),
		"it has returned earlier":       expect("OrderFence", silent(time.Minute, false), othersReturned(holderReturnTime)),
	}, lost("b"))
}

func TestUnrenewedServiceMoves(t *testing.T) {
	moves := func(x *situation) bool {
		release, shouldMove := ReleaseUnrenewed(x.s, x.v, x.s.Now, x.grantOfOne())
		return shouldMove && x.refusal(release) == ""
	}
	checkValues(t, moves, variants[bool]{
		"another node can take it": expect(true),
		"no node can":              expect(false, editSpec(func(s *Spec) { s.Service("one").Nodes = []NodeName{"b"} })),
		"the holder is silent":     expect(false, lost("b")),
		"maintenance mode":         expect(false, func(x *situation) { x.s.Maintenance.On = true }),
	})
}

func TestExpiredLeaseIsNoFailure(t *testing.T) {
	vacated := func(failure string) step {
		return func(x *situation) {
			commit(Vacated{Service: "one", Epoch: x.one().Grant.Epoch, BootID: x.one().Grant.BootID, Failure: failure})(x)
		}
	}
	counts := func(x *situation) [2]int { return [2]int{len(x.one().Failures), len(x.one().AvoidUntil)} }
	checkValues(t, counts, variants[[2]int]{
		"an expired lease": expect([2]int{0, 0}, vacated(StoppedAtLeaseEnd)),
		"another failure":  expect([2]int{1, 1}, vacated("the container exited")),
		"in an old log":    expect([2]int{1, 1}, atLevel(levelPatience-1), vacated(StoppedAtLeaseEnd)),
	})
}

func TestEachPauseIsOneOutage(t *testing.T) {
	x := newSituation(t)
	for _, length := range []time.Duration{45 * time.Second, 45*time.Second + 1} {
		end := LeaseEnd{Service: "one", Node: "b", Epoch: x.one().Epoch, At: x.s.Now, PausedFor: length}
		outages := Outages(x.s, []LeaseEnd{end})
		if len(outages) != 1 || outages[0].Phases.Total() != length {
			t.Fatalf("%+v", outages)
		}
		commit(outages[0])(x)
		end.At = end.At.Add(time.Minute) // as another leader calculates it
		if again := Outages(x.s, []LeaseEnd{end}); len(again) > 0 {
			t.Errorf("recorded twice: %+v", again)
		}
	}
}
