package core

import "testing"

// A backup may bring OpenNebula into a service in which keepone has never seen it.
func TestWhichServicesAreComparedAfterARevert(t *testing.T) {
	for name, c := range map[string]struct {
		probe      ProbeSpec
		before, at bool // below LevelSafeDefaults, and from it on
	}{
		"a login in the document":  {ProbeSpec{Kind: "opennebula", User: "u", Password: "p"}, true, true},
		"the container's login":    {ProbeSpec{Kind: "opennebula"}, false, true},
		"the first probe of init":  {ProbeSpec{Kind: "tcp", Port: OpenNebulaPort, Action: ActionWarn}, false, true},
		"only its Raft is checked": {ProbeSpec{Kind: "raftstatus"}, false, true},
		"a web server":             {ProbeSpec{Kind: "tcp", Port: 80}, false, false},
	} {
		for level, want := range map[int]bool{levelPatience: c.before, LevelSafeDefaults: c.at} {
			spec := Spec{Services: []ServiceSpec{{Name: "one", Probes: []ProbeSpec{c.probe}}}}
			s := State{Cluster: "c", Level: level, Spec: spec, Services: map[ServiceName]Service{"one": {Name: "one"}}}
			s, err := Apply(s, Entry{At: 1, Command: TurnBack{Service: "one", Cause: TurnRestore}})
			if got := s.Services["one"].TurnedBack.Pending(); err != nil || got != want {
				t.Errorf("%s at level %d: pending is %t, error %v", name, level, got, err)
			}
		}
	}
}

func TestProbeWithoutAUserNeedsItsLevel(t *testing.T) {
	spec := Spec{Services: []ServiceSpec{{Name: "one", Probes: []ProbeSpec{{Kind: "opennebula"}}}}}
	if got := LevelOf(Configure{Spec: spec}); got != LevelSafeDefaults {
		t.Errorf("level %d", got)
	}
}

// Members of the older version must get the same State from the same log.
func TestOnlyANewClusterRecordsItsFirstLevel(t *testing.T) {
	for level, want := range map[int]int{levelPatience: 0, LevelSafeDefaults: LevelSafeDefaults} {
		s, err := Apply(State{}, Entry{At: 1, Command: Init{Cluster: "c", Level: level}})
		if err != nil || s.FoundedAtLevel != want {
			t.Errorf("founded at level %d: recorded %d, error %v", level, s.FoundedAtLevel, err)
		}
	}
}
