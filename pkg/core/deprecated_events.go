package core

import "strings"

// LeavesGuestsDown reports whether the event is about virtual machines of a lost host that do not all run again.
//
// Deprecated: Use Decode in pkg/operate/event, and compare What with VMsStillDown.
func (e Event) LeavesGuestsDown() bool {
	return e.Kind == EventGuests && strings.Contains(e.Reason, ". ")
}

// IsRestoreDrill reports whether the event is the result of a restore drill.
//
// Deprecated: Use Decode in pkg/operate/event, and IsRestoreDrillResult.
func (e Event) IsRestoreDrill() bool {
	return e.Kind == EventVolume && strings.HasPrefix(e.Reason, RestoreDrill)
}

// IsBackupFailure reports whether an EventBackup is a failure, not the end of one.
//
// Deprecated: Use Decode in pkg/operate/event, and compare What with BackupFailed.
func (e Event) IsBackupFailure() bool { return strings.HasPrefix(e.Reason, BackupFailed) }

// NodeState returns the new state of the node that an EventNode is about. It is empty for other events.
//
// Deprecated: Use Decode in pkg/operate/event, and the field State.
func (e Event) NodeState() NodeState {
	switch {
	case e.Kind != EventNode:
		return ""
	case strings.HasPrefix(e.Reason, "fenced: "):
		return NodeFenced
	case strings.HasPrefix(e.Reason, "online: "):
		return NodeOnline
	}
	_, changed, _ := strings.Cut(e.Reason, " → ")
	state, _, _ := strings.Cut(changed, ": ")
	return NodeState(state)
}
