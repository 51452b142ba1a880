package core

import (
	"errors"
	"testing"
)

// TestRollbackOfAnUpgrade: a drain or a failover has met an upgrade of the service on b, and the upgrade fails.
func TestRollbackOfAnUpgrade(t *testing.T) {
	drain := func(node NodeName) Command { return AddRequest{RequestKind: RequestDrain, Node: node} }
	failover := AddRequest{RequestKind: RequestFailover, Service: "one"}
	lose := func(s *State) {
		for _, name := range []NodeName{"a", "c"} {
			node := s.Nodes[name]
			node.State = NodeDown
			s.Nodes[name] = node
		}
	}
	for name, c := range map[string]struct {
		commands []Command
		edit     func(*State)
		accepted bool
	}{
		"drain":                      {commands: []Command{drain("b")}, accepted: true},
		"drain of all but a witness": {commands: []Command{drain("a"), drain("b"), drain("c")}},
		"drain, the others are down": {commands: []Command{drain("b")}, edit: lose},
		"drain at level 15":          {commands: []Command{drain("b")}, edit: func(s *State) { s.Level = levelTables }},
		"failover, b is the holder":  {commands: []Command{failover}},
		"failover, b has let go":     {commands: []Command{failover, release, vacate}, accepted: true},
		"failover at level 15":       {commands: []Command{failover, release, vacate}, edit: func(s *State) { s.Level = levelTables }},
	} {
		s := testState(t, append([]Command{begin(OperationUpgrade, "1", "")}, c.commands...)...)
		if c.edit != nil {
			c.edit(&s)
		}
		next, err := Apply(s, Entry{At: s.Now, Command: begin(OperationRollback, "2", "1")})
		if err == nil {
			next, err = Apply(next, Entry{At: s.Now, Command: AddRequest{RequestKind: RequestRollback, Service: "one", Operation: "2"}})
		}
		if c.accepted && (err != nil || !next.RollsBack("one")) {
			t.Errorf("%s: the service keeps a half upgraded volume: %v", name, err)
		}
		if !c.accepted && !errors.Is(err, ErrRefused) {
			t.Errorf("%s: %v, expected a refusal", name, err)
		}
	}
}

func TestOtherRollbacksWaitForAFailover(t *testing.T) {
	s := testState(t, AddRequest{RequestKind: RequestFailover, Service: "one"}, release, vacate)
	if _, err := Apply(s, Entry{At: s.Now, Command: AddRequest{RequestKind: RequestRollback, Service: "one"}}); !errors.Is(err, ErrRefused) {
		t.Errorf("got %v", err)
	}
}
