package core

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// upgraded returns a State that the previous release created, and the View after all members but the
// named ones were upgraded.
func upgraded(t *testing.T, behind ...NodeName) (State, View) {
	t.Helper()
	s := testState(t)
	s.Level = OldestLevel
	v := online(s, "a")
	for _, node := range v.Nodes {
		node.Report.Level, node.Report.Version = Level, "2"
	}
	for _, name := range behind {
		v.Nodes[name].Report.Level, v.Nodes[name].Report.Version = OldestLevel, "1"
	}
	return s, v
}

// TestFinalizeNeedsAllMembers: an upgrade can be finalised once, after every member has reported
// the level.
func TestFinalizeNeedsAllMembers(t *testing.T) {
	c := Finalize{Level: Level, Version: "2", By: "op"}
	for name, words := range map[NodeName]string{"c": "c runs an older version, 1", "w": "w sends no report"} {
		s, v := upgraded(t, "c")
		if name == "w" {
			s, v = upgraded(t)
			v.Nodes["w"] = NodeView{} // the node is off
		}
		err := CheckMemberLevels(s, &c, func() View { return v })
		if err == nil || !strings.Contains(err.Error(), words) || strings.Contains(err.Error(), "b ") {
			t.Errorf("%s: %v", name, err)
		}
		if FinalizeDue(s, v) {
			t.Errorf("%s: called due", name)
		}
	}
	s, v := upgraded(t)
	v.Nodes["b"].Report.GuardVersion = "1" // only the daemon was restarted
	if err := CheckMemberLevels(s, c, func() View { return v }); err == nil || !strings.Contains(err.Error(), "the guard of b runs another version, 1") || FinalizeDue(s, v) {
		t.Errorf("a guard of the older version: %v, due %t", err, FinalizeDue(s, v))
	}
	v.Nodes["b"].Report.GuardVersion = "2"
	if err := CheckMemberLevels(s, c, func() View { return v }); err != nil || !FinalizeDue(s, v) {
		t.Errorf("all are upgraded: %v, due %t", err, FinalizeDue(s, v))
	}
	s = apply(t, s, c)
	if FinalizeDue(s, v) {
		t.Error("finalised, and due")
	}
	if _, err := Apply(s, Entry{Command: c}); !errors.Is(err, ErrRefused) {
		t.Errorf("finalised twice: %v", err)
	}
}

// TestFinalizeOnOlderNode: the node has the new package, but its daemon was not restarted.
// "Finalised already" would be misleading.
func TestFinalizeOnOlderNode(t *testing.T) {
	s, v := upgraded(t)
	s.Level = Level - 1
	err := CheckMemberLevels(s, Finalize{Level: Level - 1, Version: "1", By: "op"}, func() View { return v })
	if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "systemctl restart keepone-guard keeponed") {
		t.Error(err)
	}
}

// TestCheckLevel: a version can join clusters of its own level and of lower ones.
func TestCheckLevel(t *testing.T) {
	if err := errors.Join(CheckLevel(0), CheckLevel(Level)); err != nil {
		t.Error(err)
	}
	if CheckLevel(Level+1) == nil {
		t.Error("a version of the past would take part")
	}
}

// TestLeaveKeepsQuorum: a cluster without a quorum could not be repaired by commands.
func TestLeaveKeepsQuorum(t *testing.T) {
	s := testState(t)
	for _, c := range []struct {
		dead   []NodeName
		leaves NodeName
		want   bool
	}{
		{nil, "b", true},
		{[]NodeName{"c"}, "b", false},
		{[]NodeName{"c"}, "c", true},
	} {
		v := online(s, "a")
		v.Voters = []NodeName{"a", "b", "c"}
		for _, name := range c.dead {
			v.Nodes[name] = NodeView{Live: LiveDown}
		}
		if err := CheckWithView(s, Leave{Node: c.leaves}, func() View { return v }); (err == nil) != c.want || err != nil && !errors.Is(err, ErrRefused) {
			t.Errorf("%v dead, %s leaves: %v", c.dead, c.leaves, err)
		}
	}
}

// TestJoinNeedsToken: a request without a valid token must not reach the log.
func TestJoinNeedsToken(t *testing.T) {
	s := testState(t, IssueToken{ID: "t", Hash: "h", Node: "c", For: time.Hour})
	for token, want := range map[string]bool{"t": true, "x": false} {
		if err := CheckWithView(s, &Join{Node: "c", TokenID: token, TokenHash: "h"}, func() View { return View{Settled: true} }); (err == nil) != want {
			t.Errorf("token %s: %v", token, err)
		}
	}
}

// TestNothingNewBeforeFinalize: a member of the previous release would halt at a new command, even if it is off now.
func TestNothingNewBeforeFinalize(t *testing.T) {
	s, v := upgraded(t)
	see := func() View { return v }
	isNew := NoteDatabase{Service: "one", Epoch: 1, Run: 1, Server: "db1"}
	if err := CheckMemberLevels(s, isNew, see); !errors.Is(err, ErrLevel) {
		t.Errorf("a new command: %v", err)
	}
	if err := CheckMemberLevels(s, fenceB, see); err != nil {
		t.Errorf("a released command: %v", err)
	}
	s = apply(t, s, Finalize{Level: Level, Version: "2", By: "op"})
	if err := CheckMemberLevels(s, isNew, see); err != nil {
		t.Errorf("after the Finalize: %v", err)
	}
}

// TestOldClusterOnlyFinalizes: below OldestLevel a leader decides nothing, and commits only what leads to the Finalize.
func TestOldClusterOnlyFinalizes(t *testing.T) {
	s, v := upgraded(t, "c")
	s.Level = OldestLevel - 1
	see := func() View { return v }
	if d := (&decider{s: s, v: v}); d.propose(fenceB) {
		t.Errorf("decided %+v", d.commands)
	}
	for _, c := range []Command{fenceB, switchover, Leave{Node: "w"}} {
		if err := CheckMemberLevels(s, c, see); !errors.Is(err, ErrTooOld) {
			t.Errorf("%s: %v", c.Kind(), err)
		}
	}
	if err := CheckMemberLevels(s, Leave{Node: "c"}, see); err != nil {
		t.Errorf("the removal of the last older member: %v", err)
	}
	v.Nodes["c"].Report.Level = Level
	if err := CheckMemberLevels(s, Finalize{Level: Level}, see); err != nil || !FinalizeDue(s, v) {
		t.Errorf("the Finalize: %v", err)
	}
}
