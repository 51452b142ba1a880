package core

import (
	"reflect"
	"strings"
	"testing"
	"time"
)

// connections returns the View of the nodes with these connections to the network of "one". Its
// holder is b.
func connections(s State, a, b, c Uplink) View {
	v := online(s, "a")
	for name, u := range map[NodeName]Uplink{"a": a, "b": b, "c": c} {
		v.Nodes[name].Report.Uplinks = map[ServiceName]Uplink{"one": u}
	}
	return v
}

var (
	connected = Uplink{For: time.Hour, Gateway: true}
	cut       = Uplink{For: 5 * time.Minute, Gateway: true, Problem: "eno1 has no carrier"}
)

// since returns the connection with another duration.
func (u Uplink) since(d time.Duration) Uplink { u.For = d; return u }

// noGateway returns the connection of a node that no gateway has answered.
func (u Uplink) noGateway() Uplink { u.Gateway = false; return u }

// TestLostNetworkMoves: the service moves only if another node has had the connection that the
// holder has lost.
func TestLostNetworkMoves(t *testing.T) {
	for name, c := range map[string]struct {
		a, b, c Uplink
		change  func(*State, *View)
		want    NodeName // "": it stays
	}{
		"all connected":                {connected, connected, connected, nil, ""},
		"holder cut off":               {connected, cut, connected, nil, "c"},
		"best node is cut off too":     {connected, cut, cut, nil, "a"},
		"for a short time":             {connected, cut.since(3 * time.Minute), connected, nil, ""},
		"the other one for a short":    {cut, cut, connected.since(3 * time.Minute), nil, ""},
		"everyone":                     {cut, cut, cut, nil, ""},
		"the other one has no gateway": {cut, cut, connected.noGateway(), nil, ""},
		"no gateway ever answered":     {cut, cut.noGateway(), connected.noGateway(), nil, "c"},
		"an older version elsewhere":   {Uplink{}, cut, Uplink{}, nil, ""},
		"in maintenance mode": {connected, cut, connected, func(s *State, _ *View) {
			*s = apply(t, *s, AddRequest{RequestKind: RequestMaintenance, For: time.Hour})
		}, ""},
		"a new leader":       {connected, cut, connected, func(_ *State, v *View) { v.Settled = false }, ""},
		"a limit of its own": {connected, cut, connected, func(s *State, _ *View) { s.Spec.Services[0].MoveAfter = 10 * time.Minute }, ""},
		"it failed there": {cut, cut, connected, func(s *State, _ *View) {
			s.Services["one"] = s.Services["one"].avoidNode("c", s.Now.Add(time.Minute))
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := testState(t)
			v := connections(s, c.a, c.b, c.c)
			if c.change != nil {
				c.change(&s, &v)
			}
			var got NodeName
			if ordered := decided[Release](s, v); len(ordered) > 0 {
				got = ordered[0].To
				s = apply(t, s, ordered[0], Vacated{Service: "one", Epoch: 1, BootID: "b1"})
				if grants := decided[GrantService](s, v); len(grants) == 0 || grants[0].Node != got {
					t.Errorf("released for %s, then granted %+v", got, grants)
				}
			}
			if got != c.want {
				t.Errorf("moves to %q, want %q", got, c.want)
			}
		})
	}
}

// TestNoNetworkIsLastChoice: after a failover, the service starts on a node that clients can reach.
// If there is none, it still starts.
func TestNoNetworkIsLastChoice(t *testing.T) {
	for want, v := range map[NodeName][3]Uplink{
		"b": {connected, connected, connected}, // where it ran last
		"c": {connected, cut, connected},
		"a": {connected, cut.noGateway(), cut},
	} {
		s := testState(t, vacate)
		if grants := decided[GrantService](s, connections(s, v[0], v[1], v[2])); len(grants) == 0 || grants[0].Node != want {
			t.Errorf("%v: granted %+v, want %s", v, grants, want)
		}
	}
	s := testState(t, vacate)
	if grants := decided[GrantService](s, connections(s, connected, connected.noGateway(), cut)); len(grants) == 0 || grants[0].Node != "a" {
		t.Errorf("the gateway has never answered b: granted %+v", grants)
	}
	if grants := decided[GrantService](s, connections(s, cut, cut, cut)); len(grants) == 0 || grants[0].Node != "b" {
		t.Errorf("no node has the network: granted %+v", grants)
	}
}

// TestNetworkMove: the status says where and when the service will move.
func TestNetworkMove(t *testing.T) {
	s := testState(t)
	for _, c := range []struct {
		v    View
		to   NodeName
		in   time.Duration
		text string
	}{
		{connections(s, connected, cut.since(time.Minute), connected), "c", 3 * time.Minute, "holder cut off"},
		{connections(s, connected, cut, connected.since(time.Minute)), "a", 0, "the other one is due first"},
		{connections(s, cut, cut, cut), "", 0, "everyone"},
		{connections(s, connected, connected, connected), "", 0, "all connected"},
	} {
		if to, in := NetworkMove(s, c.v, s.Now, "one"); to != c.to || in != c.in {
			t.Errorf("%s: to %q in %s, want %q in %s", c.text, to, in, c.to, c.in)
		}
	}
	if to, _ := NetworkMove(s, online(s, "a"), s.Now, "two"); to != "" {
		t.Errorf("a service without a holder moves to %s", to)
	}
}

// TestPacemakerLeavesLostNetwork: Pacemaker moves the service by the same rule.
func TestPacemakerLeavesLostNetwork(t *testing.T) {
	s := testState(t)
	s.Spec.Manager = ManagerPacemaker
	vacated := apply(t, s, vacate)
	for _, c := range []struct {
		a, b, c Uplink
		want    bool // b may run it
	}{
		{connected, connected, connected, true},
		{connected, cut, connected, false},
		{connected, cut.since(time.Minute), connected, true},
		{cut, cut, cut, true},
	} {
		for _, s := range []State{s, vacated} { // on its holder, and on its way to another node
			nodes := Eligibilities(s, connections(s, c.a, c.b, c.c), s.Now)["one"]
			if nodes["b"].OK != c.want || nodes["b"].OK == (nodes["b"].Reason != "") || !nodes["c"].OK {
				t.Errorf("%+v: b %+v, c %+v", c, nodes["b"], nodes["c"])
			}
		}
	}
}

// TestUnreached: no other node reaches a service that did answer them.
func TestUnreached(t *testing.T) {
	silent := connected
	silent.Unreached = time.Minute
	s := testState(t)
	s.Now = s.Now.Add(time.Minute)
	for _, c := range []struct {
		a, c Uplink
		want bool
	}{
		{silent, silent, true}, {silent, connected, false}, {silent, cut, true}, {cut, cut, false}, {silent, Uplink{}, true}, {Uplink{}, Uplink{}, false},
	} {
		if got := connections(s, c.a, connected, c.c).UplinkOf("b", "one").Inferred == NobodyReachesIt; got != c.want {
			t.Errorf("a %+v, c %+v: %t", c.a, c.c, got)
		}
	}
	silent.Unreached = unreachedAfter - time.Second
	if connections(s, silent, connected, silent).UplinkOf("b", "one").Problem != "" {
		t.Error("a service that has just started")
	}
}

// TestNetworkInHistory: the history has the loss of the holder's connection once, and its end, also
// after the service has moved.
func TestNetworkInHistory(t *testing.T) {
	s := testState(t)
	add := func(b Uplink, want ...AddEvent) {
		t.Helper()
		s.Now = s.Now.Add(time.Minute)
		got := NewProblems(s, connections(s, cut, b, connected), s.Now)
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("%+v, want %+v", got, want)
		}
		for _, c := range got {
			s = apply(t, s, c)
		}
	}
	lost := AddEvent{EventKind: EventProblem, Service: "one", Node: "b", Reason: "its network is lost there: eno1 has no carrier"}
	back := AddEvent{EventKind: EventResolved, Service: "one", Node: "b", Reason: "its network is back there"}
	lost.Facts = &EventFacts{What: WhatNetworkLost, Detail: "eno1 has no carrier"}
	back.Facts = &EventFacts{What: WhatNetworkRestored}
	add(connected)
	add(cut, lost)
	add(cut)
	add(connected, back)
	add(cut, lost)
	s = apply(t, s, Release{Service: "one", Epoch: 1}, Vacated{Service: "one", Epoch: 1, BootID: "b1"},
		GrantService{Service: "one", Node: "c", BootID: "c1", Expect: 1}, Started{Service: "one", Epoch: 2, BootID: "c1", Run: 1})
	add(cut)
	add(connected, back)
}

// TestMoveKeepsNetwork: a requested move does not end on a node where clients can't reach the service, if
// they can now.
func TestMoveKeepsNetwork(t *testing.T) {
	for name, c := range map[string]struct {
		a, b, c Uplink // b is the holder
		to      NodeName
		want    NodeName // "": refused
	}{
		"all connected":            {connected, connected, connected, "c", "c"},
		"the other one is cut off": {connected, connected, cut, "c", ""},
		"one of two is cut off":    {cut, connected, connected, "", "c"},
		"all others are cut off":   {cut, connected, cut, "", ""},
		"the holder too":           {connected, cut, cut, "c", "c"},
	} {
		s := testState(t, AddRequest{RequestKind: RequestSwitchover, Service: "one", Node: c.to})
		v := connections(s, c.a, c.b, c.c)
		var got NodeName
		if ordered := decided[Release](s, v); len(ordered) > 0 {
			got = ordered[0].To
		}
		answers := decided[AnswerRequest](s, v)
		refused := len(answers) > 0 && strings.Contains(answers[0].Answer, "clients could not reach the service there")
		if got != c.want || refused != (c.want == "") {
			t.Errorf("%s: moves to %q, %+v", name, got, answers)
		}
	}
}
