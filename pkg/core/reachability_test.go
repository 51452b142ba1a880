package core

import (
	"strings"
	"testing"
	"time"
)

func uplinkIs(name NodeName, u Uplink) step {
	return editReport(name, func(r *Report) { r.Uplinks = map[ServiceName]Uplink{"one": u} })
}

// A daemon reports at once what is not the same, so the passing of time must not count.
func TestUplinkSame(t *testing.T) {
	was := Uplink{For: time.Second, Unreached: time.Second}
	for is, want := range map[Uplink]bool{
		{For: time.Hour, Unreached: time.Hour}:          true,
		{For: time.Second}:                              false,
		{Unreached: time.Second, Gateway: true}:         false,
		{Unreached: time.Second, Problem: "no carrier"}: false,
	} {
		if was.Same(is) != want {
			t.Errorf("%+v: want %t", is, want)
		}
	}
}

// A front-end that is cut off must not take its hosts for lost.
func TestMaybeCutOff(t *testing.T) {
	const unreached = "no other node reaches"
	misses := uplinkIs("a", Uplink{For: time.Hour, Unreached: time.Minute})
	checkTexts(t, func(x *situation) string { return MaybeCutOff(x.s, x.v, "one") }, variants[string]{
		"connected":                    expect(""),
		"not known":                    expect("not known yet", uplinkIs("b", Uplink{})),
		"no carrier":                   expect(cut.Problem, uplinkIs("b", cut)),
		"no bridge":                    expect("", uplinkIs("b", cut), editSpec(func(s *Spec) { s.Service("one").Network.Bridge = "" })),
		"removed":                      expect("", oneRemoved),
		"vacated":                      expect("", commit(vacate)),
		"unreached":                    expect(unreached, misses),
		"another node reaches it":      expect("", misses, uplinkIs("c", connected)),
		"a silent node has reached it": expect(unreached, misses, uplinkIs("c", connected), seenAs("c", LiveSuspect)),
	}, editSpec(func(s *Spec) { s.Service("one").Network.Bridge = "br0" }), uplinkIs("b", connected), elapse(time.Minute))
}

func TestServiceThatDoesNotRunHasNoNetworkProblem(t *testing.T) {
	for name, ended := range map[string]step{"vacated": commit(vacate), "removed": oneRemoved} {
		x := newSituation(t, uplinkIs("b", cut), uplinkIs("c", connected), ended)
		if to, _ := NetworkMove(x.s, x.v, x.s.Now, "one"); to != "" {
			t.Errorf("%s: it moves to %q", name, to)
		}
	}
}

func TestOnlyARunningServiceLeavesALostNetwork(t *testing.T) {
	checkValues(t, func(x *situation) string { return x.proposed(func(d *decider) { d.leaveLostNetwork(x.one()) }) }, variants[string]{
		"running":          expect("Release"),
		"starting":         expect("", inPhase(PhaseStarting)),
		"maintenance mode": expect("", inMaintenance),
	}, uplinkIs("b", cut), uplinkIs("c", connected))
}

func TestPacemakerIsKeptFromNodesWithoutTheNetwork(t *testing.T) {
	isStartingUp := editGrant(func(g *Grant) { g.Phase, g.Answered = PhaseStarting, false })
	checkValues(t, func(x *situation) string {
		var unconnected []NodeName
		able := Eligibilities(x.s, x.v, x.s.Now)["one"]
		for _, name := range sortedKeys(able) {
			if strings.HasPrefix(able[name].Reason, "its network is lost") {
				unconnected = append(unconnected, name)
			}
		}
		return joinNames(unconnected)
	}, variants[string]{
		"the holder and another node":   expect("a, b"),
		"not while the holder starts":   expect("a", isStartingUp),
		"a drained node has its reason": expect("b", commit(AddRequest{RequestKind: RequestDrain, Node: "a"})),
	}, underPacemaker, uplinkIs("a", cut), uplinkIs("b", cut), uplinkIs("c", connected))
}

// checked returns a connection whose node has checked the service's address during the first grant.
func checked(check AddressCheck) Uplink {
	u := connected
	u.Address = check
	u.Address.Epoch = max(check.Epoch, 1)
	if check.Reached || check.ReachedBefore {
		u.Unreached = check.Missed
	}
	return u
}

func TestNodeThatMissesTheAddressAloneHasAProblem(t *testing.T) {
	reaches, misses := checked(AddressCheck{Reached: true}), checked(AddressCheck{Missed: time.Minute})
	for name, c := range map[string]struct {
		a, c Uplink
		want Inference // of c
	}{
		"a wrong VLAN":                    {reaches, misses, MissesAddress},
		"the holder has just failed too":  {checked(AddressCheck{Reached: true, Missed: 3 * time.Second}), misses, MissesAddress},
		"for a moment":                    {reaches, checked(AddressCheck{Missed: 10 * time.Second}), NotInferred},
		"the holder has lost its network": {checked(AddressCheck{Reached: true, Missed: 58 * time.Second}), misses, NotInferred},
		"the switch passes no check":      {misses, misses, NotInferred},
		"the other node has not checked":  {connected, misses, NotInferred},
		"the other node has a new grant":  {checked(AddressCheck{Epoch: 2, Reached: true}), misses, NotInferred},
		"no gateway, and no address":      {connected, connected.noGateway(), MissesTheGateway},
		"no gateway, but the address":     {connected, reaches.noGateway(), NotInferred},
	} {
		if got := connections(testState(t), c.a, connected, c.c).UplinkOf("c", "one"); got.Inferred != c.want {
			t.Errorf("%s: %+v, want %d", name, got, c.want)
		}
	}
}

func TestNodeWithoutTheNetworkIsOnlyALastResort(t *testing.T) {
	s := testState(t)
	v := connections(s, cut, connected, cut)
	if found, vetoes := Candidates(s, v, s.Now, "one", "b"); len(found) > 0 || !strings.Contains(vetoes["c"], cut.Problem) {
		t.Errorf("while the holder is connected: %v, %v", found, vetoes)
	}
	v.Nodes["b"] = NodeView{Live: LiveDown}
	if found, _ := Candidates(s, v, s.Now, "one", "b"); len(found) != 2 {
		t.Errorf("after the loss of the holder: %v", found)
	}
}

func TestServiceGoesBackIfAMoveMadeItUnreachable(t *testing.T) {
	afterMove := checked(AddressCheck{Missed: goBackAfter, ReachedBefore: true})
	again := checked(AddressCheck{Missed: time.Hour})
	again.Unreached = time.Hour
	for name, c := range map[string]struct {
		others Uplink
		moves  bool
	}{
		"nobody has reached it since the move": {afterMove, true},
		"its port may still be learning":       {checked(AddressCheck{Missed: 30 * time.Second, ReachedBefore: true}), false},
		"it has worked on this node":           {checked(AddressCheck{Missed: time.Hour, Reached: true, ReachedBefore: true}), false},
		"the last move did not help":           {again, false},
		"the checks are of another grant":      {checked(AddressCheck{Epoch: 9, Missed: time.Hour, ReachedBefore: true}), false},
	} {
		s := testState(t)
		if moves := len(decided[Release](s, connections(s, c.others, connected, c.others))) > 0; moves != c.moves {
			t.Errorf("%s: it moves: %t", name, moves)
		}
	}
}

func TestAddressCheckRemembersThePreviousGrant(t *testing.T) {
	for check, want := range map[AddressCheck]bool{
		{Reached: true}:                            true,
		{Reached: true, Missed: 3 * time.Second}:   true,
		{Reached: true, Missed: time.Minute}:       false,
		{Missed: time.Second, ReachedBefore: true}: false,
		{ReachedBefore: true}:                      true, // this node was the holder, or the start has failed
		{}:                                         false,
	} {
		if got := check.Next(7); got != (AddressCheck{Epoch: 7, ReachedBefore: want}) {
			t.Errorf("after %+v: %+v", check, got)
		}
	}
}

// After a failover, the only other node may be the one whose port has been in the wrong VLAN all along.
func TestNodeThatHasLostTheAddressEarlierIsNoWitness(t *testing.T) {
	witness := checked(AddressCheck{Missed: time.Minute})
	witness.Unreached = time.Minute
	for holderReachedIt, want := range map[bool]Inference{true: NotInferred, false: NobodyReachesIt} {
		v := connections(testState(t), Uplink{}, checked(AddressCheck{ReachedBefore: holderReachedIt}), witness)
		if got := v.UplinkOf("b", "one"); got.Inferred != want {
			t.Errorf("the holder reached the address before: %t: %+v", holderReachedIt, got)
		}
	}
}
