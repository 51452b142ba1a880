package core

import (
	"slices"
	"time"
)

// EventFacts is what an event means to programs, beside the sentence in its reason. The history stores facts from
// level 20 on. They are shared between States, and must not be changed.
type EventFacts struct {
	What What

	State        NodeState     `json:",omitempty"` // the new state of a node
	Cause        Cause         `json:",omitempty"` // of a grant or a switchover
	RequestKind  RequestKind   `json:",omitempty"`
	RequestState RequestState  `json:",omitempty"`
	By           string        `json:",omitempty"` // as in Request.By
	Attempt      int           `json:",omitempty"` // of a fence
	Duration     time.Duration `json:",omitempty"` // of a silence, of maintenance mode, or of an outage
	Drill        bool          `json:",omitempty"` // a shutdown of the cluster is a drill
	Incomplete   bool          `json:",omitempty"` // a service has not started after a shutdown of the cluster
	Running      int           `json:",omitempty"` // number of a lost host's VMs that run again

	Command string `json:",omitempty"` // of a repair. If there are VMs, it was run for each of them
	VMs     []int  `json:",omitempty"` // at most MaxEventVMs
	// Affected lists the VMs that were down with a host or after a crash. It needs LevelSafeDefaults.
	Affected []AffectedVM `json:",omitempty"`

	Alert    string   `json:",omitempty"` // the kind of problem that has begun or ended
	Severity Severity `json:",omitempty"` // of that problem

	// Parts of the reason that are displayed by themselves.
	Summary string `json:",omitempty"` // a headline; empty for the whole reason
	Detail  string `json:",omitempty"` // such as the error of another program
}

// AffectedVM is a VM that has been down.
type AffectedVM struct {
	ID    int
	Name  string `json:",omitempty"`
	Since Time   `json:",omitempty"` // when it was last known to run
	Ran   Time   `json:",omitempty"` // when it ran again. 0: it is still down
	Host  string `json:",omitempty"` // in OpenNebula, on which it ran again
}

// These limit the size of an event.
const (
	MaxEventVMs     = 1000
	MaxAffectedVMs  = 200
	maxAffectedName = 40 // bytes
)

// What identifies what happened, more precisely than EventKind. A feature can add a value without a new level.
// The package history lists and explains all values.
type What string

// The values that core writes.
const (
	WhatFreeText What = "free-text"

	WhatNodeBooted    What = "node-booted"
	WhatNodeHeard     What = "node-heard"
	WhatNodeChanged   What = "node-changed"
	WhatNodeFenced    What = "node-fenced"
	WhatMemberJoined  What = "member-joined"
	WhatMemberRemoved What = "member-removed"

	WhatFenceRequested  What = "fence-requested"
	WhatFenceExtended   What = "fence-extended"
	WhatFenceFailed     What = "fence-failed"
	WhatFenceClosed     What = "fence-closed"
	WhatPowerOffOrdered What = "power-off-ordered"
	WhatPowerOnOrdered  What = "power-on-ordered"
	WhatProofAdded      What = "proof-added"
	WhatProofRefuted    What = "proof-refuted"

	WhatGranted             What = "granted"
	WhatLeaseEnded          What = "lease-ended"
	WhatStoppedForShutdown  What = "stopped-for-shutdown"
	WhatReleasedByOperator  What = "released-by-operator"
	WhatReleasedForDrain    What = "released-for-drain"
	WhatReleasedForManager  What = "released-for-manager"
	WhatReleasedForFailure  What = "released-for-failure"
	WhatReleasedForNetwork  What = "released-for-network"
	WhatSwitchedOver        What = "switched-over"
	WhatFailoverAfterFence  What = "failover-after-fence"
	WhatFailoverAfterReboot What = "failover-after-reboot"
	WhatFailoverAfterLease  What = "failover-after-lease"
	WhatQuorumRestored      What = "quorum-restored"
	WhatPauseEnded          What = "pause-ended"

	WhatRequestMade     What = "request-made"
	WhatRequestAnswered What = "request-answered"
	WhatMaintenanceOn   What = "maintenance-on"
	WhatMaintenanceOff  What = "maintenance-off"

	WhatBMCUnusable     What = "bmc-unusable"
	WhatBMCUsable       What = "bmc-usable"
	WhatStorageUnusable What = "storage-unusable"
	WhatStorageUsable   What = "storage-usable"
	WhatNetworkLost     What = "network-lost"
	WhatNetworkRestored What = "network-restored"
)

// WithFacts returns a command whose event has facts within their limits. An event without facts is free text.
func WithFacts(c Command) Command {
	adjust := func(facts *EventFacts) *EventFacts {
		if facts == nil {
			return freeText
		}
		return facts.truncated()
	}
	switch c := c.(type) {
	case AddEvent:
		c.Facts = adjust(c.Facts)
		return c
	case AddOutage:
		c.Facts = adjust(c.Facts)
		return c
	case Release:
		c.Facts = adjust(c.Facts)
		return c
	case SetRow:
		if c.EventKind != "" || c.Facts != nil {
			c.Facts = adjust(c.Facts)
		}
		return c
	}
	return c
}

// freeText is the facts of an event whose kind says all that programs need to know.
var freeText = &EventFacts{What: WhatFreeText}

// truncated returns a copy within the limits of an event.
func (f *EventFacts) truncated() *EventFacts {
	cut := *f
	for _, text := range []*string{&cut.By, &cut.Command, &cut.Summary, &cut.Detail} {
		*text = Truncate(*text, MaxText)
	}
	cut.VMs = cut.VMs[:min(len(cut.VMs), MaxEventVMs)]
	cut.Affected = slices.Clone(cut.Affected[:min(len(cut.Affected), MaxAffectedVMs)])
	for i, vm := range cut.Affected {
		cut.Affected[i].Name = Truncate(vm.Name, maxAffectedName)
		cut.Affected[i].Host = Truncate(vm.Host, maxKey)
	}
	return &cut
}

// addEvent appends an event that Apply has written to the history.
func (n *nextState) addEvent(e Event) {
	if e.Facts == nil {
		e.Facts = freeText
	}
	n.addProposedEvent(e)
}

// addProposedEvent appends the event of a command to the history. It has no facts if the command was proposed just before
// the cluster reached level 20, and is then read as an older event.
func (n *nextState) addProposedEvent(e Event) {
	e.ID = n.newID()
	e.At = n.Now
	e.Wall = n.entry.Wall
	if !n.hasEventFacts() {
		e.Facts = nil
	}
	n.History = append(n.History[:len(n.History):len(n.History)], e)
}

// StoppedAtShutdown is the stored reason of a failure that is only the orderly shutdown of the holder.
const StoppedAtShutdown = "stopped: this node shuts down"

// failureFacts returns the facts of an EventFailed.
func failureFacts(reason string) *EventFacts {
	switch reason {
	case StoppedAtLeaseEnd:
		return &EventFacts{What: WhatLeaseEnded}
	case StoppedAtShutdown:
		return &EventFacts{What: WhatStoppedForShutdown}
	}
	return freeText
}
