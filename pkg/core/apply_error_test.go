package core

import (
	"errors"
	"testing"
)

// TestLeaderChecksReturnApplyError: without that type, operators see the command's name and route before the reason.
func TestLeaderChecksReturnApplyError(t *testing.T) {
	s := State{Nodes: map[NodeName]Node{"n1": {Name: "n1"}}}
	reporting := func(level int) View {
		return View{Nodes: map[NodeName]NodeView{"n1": {Live: LiveOnline, Report: &Report{Level: level}}}}
	}
	for name, c := range map[string]struct {
		command Command
		view    View
	}{
		"last voter leaves":    {Leave{Node: "n1"}, View{Voters: []NodeName{"n1"}}},
		"above the level":      {NoteDatabase{}, View{}},
		"newer member":         {Finalize{Level: Level}, reporting(Level + 1)},
		"older member":         {Finalize{Level: Level}, reporting(Level - 1)},
		"member without a key": {Finalize{Level: Level, Keys: map[NodeName][]byte{}}, reporting(Level)},
	} {
		err := CheckWithView(s, c.command, func() View { return c.view })
		if refused, ok := errors.AsType[*ApplyError](err); !ok || refused.Kind != c.command.Kind() {
			t.Errorf("%s: got %v, want an ApplyError for %s", name, err, c.command.Kind())
		}
	}
}
