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
	checkTexts(t, func(x *situation) string { return MaybeCutOff(x.s, x.v, x.s.Now, "one") }, variants[string]{
		"connected":                    expect(""),
		"not known":                    expect("not known yet", uplinkIs("b", Uplink{})),
		"no carrier":                   expect(cut.Problem, uplinkIs("b", cut)),
		"no bridge":                    expect("", uplinkIs("b", cut), editSpec(func(s *Spec) { s.Service("one").Network.Bridge = "" })),
		"removed":                      expect("", oneRemoved),
		"vacated":                      expect("", commit(vacate)),
		"unreached":                    expect(unreached, misses),
		"unreached while it starts":    expect("", misses, inPhase(PhaseStarting)),
		"another node reaches it":      expect("", misses, uplinkIs("c", connected)),
		"a silent node has reached it": expect(unreached, misses, uplinkIs("c", connected), seenAs("c", LiveSuspect)),
	}, editSpec(func(s *Spec) { s.Service("one").Network.Bridge = "br0" }), uplinkIs("b", connected), elapse(time.Minute))
}

func TestServiceThatDoesNotRunHasNoNetworkProblem(t *testing.T) {
	for name, ended := range map[string]step{"vacated": commit(vacate), "removed": oneRemoved} {
		x := newSituation(t, uplinkIs("b", cut), uplinkIs("c", connected), ended)
		if to, _ := NetworkMove(x.s, x.v, x.s.Now, "one"); to != "" || Unreached(x.s, x.v, x.s.Now, "one") {
			t.Errorf("%s: it is unreached, or moves to %q", name, to)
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
