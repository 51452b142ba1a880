package core

import "testing"

// TestBetterConnectedLeader: leadership moves to a voter that hears the holder and all other nodes,
// and for no other reason.
func TestBetterConnectedLeader(t *testing.T) {
	for name, c := range map[string]struct {
		change func(s *State, v View)
		want   NodeName
	}{
		"c hears the holder":          {func(*State, View) {}, "c"},
		"the holder is heard here":    {func(_ *State, v View) { setLiveness(v, "b", LiveOnline) }, ""},
		"it is down for the leader":   {func(_ *State, v View) { setLiveness(v, "b", LiveDown) }, "c"},
		"the leader is deaf to c too": {func(_ *State, v View) { setOnlyReports(v, "c") }, "c"},
		"it is deaf, and nothing runs": {func(s *State, v View) {
			s.Services["one"] = Service{Name: "one"}
			setOnlyReports(v, "c")
		}, "w"},
		"it is deaf to the only one that is left": {func(_ *State, v View) {
			setLiveness(v, "b", LiveDown)
			setLiveness(v, "w", LiveDown)
			v.Nodes["c"].Report.HeartbeatsFrom = []NodeName{"a", "c"}
			setOnlyReports(v, "c")
		}, "c"},
		"no node hears it either": {func(_ *State, v View) {
			setLiveness(v, "a", LiveOnline)
			for _, name := range []NodeName{"b", "w"} {
				setLiveness(v, name, LiveDown)
			}
			v.Nodes["c"].Report.HeartbeatsFrom = []NodeName{"b", "c", "w"}
			setOnlyReports(v, "c")
		}, "c"},
		"c is mute to w too": {func(_ *State, v View) {
			v.Nodes["w"].Report.HeartbeatsFrom = []NodeName{"a", "w"}
			setOnlyReports(v, "c")
		}, ""},
		"c died with the holder":      {func(_ *State, v View) { setLiveness(v, "c", LiveSuspect) }, ""},
		"it holds nothing":            {func(s *State, _ View) { s.Services["one"] = Service{Name: "one"} }, ""},
		"c does not hear it either":   {func(_ *State, v View) { v.Nodes["c"].Report.HeartbeatsFrom = []NodeName{"a", "c", "w"} }, ""},
		"c does not hear another one": {func(_ *State, v View) { v.Nodes["c"].Report.HeartbeatsFrom = []NodeName{"a", "b", "c"} }, ""},
		"c does not report it":        {func(_ *State, v View) { v.Nodes["c"].Report.HeartbeatsFrom = nil }, ""},
		"c leads nowhere":             {func(_ *State, v View) { v.Voters[2] = "" }, ""},
	} {
		s := testState(t)
		v := online(s, "a")
		setLiveness(v, "b", LiveSuspect)
		v.Nodes["w"].Report.HeartbeatsFrom = []NodeName{"a", "c", "w"}
		v.Nodes["c"].Report.HeartbeatsFrom = []NodeName{"a", "b", "c", "w"}
		c.change(&s, v)
		if got := s.BetterConnectedLeader(v); got != c.want {
			t.Errorf("%s: %q", name, got)
		}
	}
}

// setOnlyReports changes the View so that the node's reports arrive and its heartbeats do not.
func setOnlyReports(v View, name NodeName) {
	setLiveness(v, name, LiveDown)
	n := v.Nodes[name]
	n.Daemon, n.OnlyReports = false, true
	v.Nodes[name] = n
}

func setLiveness(v View, name NodeName, is Liveness) {
	n := v.Nodes[name]
	n.Live = is
	v.Nodes[name] = n
}

func TestSignsOfLife(t *testing.T) {
	s := testState(t)
	v := online(s, "a")
	if got := s.SignsOfLife(v, "b"); got != "" {
		t.Errorf("nothing is known, got: %s", got)
	}
	n := v.Nodes["b"]
	n.SignsOfLife = SignsOfLife{Power: "on", Watches: []ServiceName{"one"}, Corosync: true}
	v.Nodes["b"], v.Nodes["c"].Report.HeartbeatsFrom = n, []NodeName{"b", "c"}
	if got := s.SignsOfLife(v, "b"); got != "its heartbeats reach c, corosync counts it as a member, its BMC reports on, its storage client still uses one" {
		t.Error(got)
	}
}
