package core

import (
	"slices"
	"strings"
)

// DrillSuffix is appended to Request.By if an operator requested the action as a drill. The action is real,
// and the history shows that it was a drill. The text is stored, so it must not change.
const DrillSuffix = ", as a drill"

// RestoreDrill is the prefix of the reason of the event about a restore drill. Such a drill interrupts no
// service, so LastDrill ignores it.
const RestoreDrill = "restore drill"

// LastDrill returns the request for the newest drill in the history.
func (s *State) LastDrill() (Event, bool) {
	for _, e := range slices.Backward(s.History) {
		if e.IsDrill() {
			return e, true
		}
	}
	return Event{}, false
}

// isDrillFence reports whether an operator declared the holder of a target lost for a drill.
func (s *State) isDrillFence(f Fence) bool {
	return slices.ContainsFunc(f.Targets, func(t Target) bool {
		move := s.Services[t.Service].Move
		return move != nil && slices.ContainsFunc(s.Requests, func(r Request) bool { return r.ID == move.Request && strings.HasSuffix(r.By, DrillSuffix) })
	})
}
