package core

import (
	"testing"
	"time"
)

// TestChooseDestination: a service goes to the node that the release named, then to one that the
// move allows, then to any but the old holder. Nodes on which it has failed since come last.
func TestChooseDestination(t *testing.T) {
	toC := AddRequest{RequestKind: RequestSwitchover, Service: "one", Node: "c"}
	failed := func(node NodeName, epoch Epoch) []Command {
		boot := BootID(node + "1")
		return []Command{
			GrantService{Service: "one", Node: node, BootID: boot, Expect: epoch - 1, Cause: CauseSwitchover},
			Vacated{Service: "one", Epoch: epoch, BootID: boot, Failure: "mount: input/output error"},
		}
	}
	released := func(to NodeName) Command {
		return Release{Service: "one", Epoch: 1, Cause: CauseSwitchover, To: to}
	}
	for name, c := range map[string]struct {
		first []Command
		found []NodeName
		want  NodeName
	}{
		"no move":                     {[]Command{vacate}, []NodeName{"b", "c"}, "b"},
		"to one of them":              {[]Command{toC, release, vacate}, []NodeName{"a", "b", "c"}, "c"},
		"away":                        {[]Command{switchover, release, vacate}, []NodeName{"b", "c"}, "c"},
		"to one that is not able":     {[]Command{toC, release, vacate}, []NodeName{"b", "a"}, "a"},
		"nowhere but back":            {[]Command{toC, release, vacate}, []NodeName{"b"}, "b"},
		"announced":                   {[]Command{switchover, released("c"), vacate}, []NodeName{"a", "b", "c"}, "c"},
		"announced, and not able":     {[]Command{switchover, released("c"), vacate}, []NodeName{"b", "a"}, "a"},
		"announced as it was drained": {[]Command{drainB, released("c"), vacate}, []NodeName{"a", "c"}, "c"},
		"failed there":                {append([]Command{toC, release, vacate}, failed("c", 2)...), []NodeName{"b", "a", "c"}, "b"},
		"failed where announced":      {append([]Command{switchover, released("c"), vacate}, failed("c", 2)...), []NodeName{"b", "a", "c"}, "a"},
		"failed everywhere": {
			append(append(append([]Command{toC, release, vacate}, failed("c", 2)...), failed("a", 3)...), failed("b", 4)...), []NodeName{"c", "a", "b"}, "c",
		},
		"failed there before the request": {
			append(append([]Command{release, vacate}, failed("c", 2)...),
				GrantService{Service: "one", Node: "b", BootID: "b1", Expect: 2}, Started{Service: "one", Epoch: 3, BootID: "b1", Run: 1},
				toC, Release{Service: "one", Epoch: 3, Cause: CauseSwitchover}, Vacated{Service: "one", Epoch: 3, BootID: "b1"}),
			[]NodeName{"a", "b", "c"},
			"c",
		},
	} {
		s := testState(t, c.first...)
		d := &decider{s: s, v: online(s, "a"), now: s.Now}
		if got := d.chooseDestination(s.Services["one"], c.found); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

// TestNewLeaderWaitsForNextHolder: the node that the last leader named has not reported to the new
// leader yet.
func TestNewLeaderWaitsForNextHolder(t *testing.T) {
	s := testState(t, switchover, Release{Service: "one", Epoch: 1, Cause: CauseSwitchover, To: "c"}, vacate)
	s.Services["two"] = Service{Name: "two", Stopped: true}
	v := online(s, "a")
	node := v.Nodes["c"]
	node.Report = nil
	v.Nodes["c"], v.Settled = node, false
	if gives := decided[GrantService](s, v); len(gives) != 0 {
		t.Errorf("it went elsewhere: %+v", gives)
	}
	v.Settled = true
	if gives := decided[GrantService](s, v); len(gives) != 1 || gives[0].Node != "a" {
		t.Errorf("c does not report, and it waits: %+v", gives)
	}
}

func TestReleaseNamesNextHolder(t *testing.T) {
	s := testState(t, switchover)
	if r := decided[Release](s, online(s, "a")); len(r) != 1 || r[0].To == "" || r[0].Reason != "switchover to "+string(r[0].To) {
		t.Errorf("released: %+v", r)
	}
}

// TestNoBackoffAfterFullVolume: a service whose volume has space again restarts without a back-off.
func TestNoBackoffAfterFullVolume(t *testing.T) {
	for reason, want := range map[string]int{VolumeHasSpaceAgain: 1, "its container ended": 0} {
		s := testState(t)
		for run := 1; run <= 3; run++ {
			s = apply(t, s, RunFailed{Service: "one", Epoch: 1, BootID: "b1", Run: run, Reason: reason})
			if run < 3 {
				s = apply(t, s, Restart{Service: "one", Epoch: 1, Run: run})
			}
		}
		s.Spec.Services[0].Restart.Failures = 9
		if s.Services["one"].NotBefore <= s.Now.Add(time.Second) {
			t.Fatal("there is no back-off")
		}
		if got := decided[Restart](s, online(s, "a")); len(got) != want {
			t.Errorf("%s: restarts %+v", reason, got)
		}
	}
}

// TestFailedRunMayResume: a failed run that answers before it is replaced continues.
func TestFailedRunMayResume(t *testing.T) {
	fails := RunFailed{Service: "one", Epoch: 1, BootID: "b1", Run: 1, Reason: "its container ended"}
	answers := Started{Service: "one", Epoch: 1, BootID: "b1", Run: 1}
	s := apply(t, testState(t, maintain, fails), answers, AddRequest{RequestKind: RequestMaintenanceOff})
	if r := decided[Restart](s, online(s, "a")); len(r) != 0 || s.Services["one"].Grant.Phase != PhaseRunning {
		t.Errorf("what answers is restarted: %+v", r)
	}
	s = testState(t, fails)
	s.Level = levelLostClients - 1
	if _, err := Apply(s, Entry{At: s.Now, Command: answers}); err == nil {
		t.Error("an old log is replayed differently")
	}
}
