package history

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Record is an event together with its facts. Decode returns it.
//
// Reason, Summary, Detail and By are texts for people. They may be displayed, or compared with each other
// as a whole, but must not be searched for words.
type Record struct {
	core.Event
	What What

	State        core.NodeState    // the new state of the node, for a core.EventNode
	Cause        core.Cause        // of a grant or a switchover
	RequestKind  core.RequestKind  // for RequestMade and RequestAnswered
	RequestState core.RequestState // for RequestAnswered
	Attempt      int               // of a fence, for FenceFailed
	Drill        bool              // the request or the shutdown was made as a drill
	Plan         Plan              // that has made the request
	VMs          int               // for VMsRunAgain and VMsStillDown with phases: the number of VMs that run again
	Incomplete   bool              // for ShutdownFinished: a service has not started
	By           string            // who made the request, such as "root on n1"
	ByPerson     bool              // By is not Pacemaker's fence agent
	// Duration is how long a node had been silent, how long maintenance mode lasts, or how long users
	// waited for a quorum.
	Duration time.Duration

	Summary string // a headline, or else the whole reason
	Detail  string // free text, such as an error of another program

	command string // see RanCommand
}

// What identifies what happened, more precisely than core.EventKind.
type What string

// Values for any kind of event.
const (
	// Unknown means that this version does not understand the reason. Only Summary is set.
	Unknown What = ""
	// FreeText means that the kind of the event says what happened. The whole reason is in Detail.
	FreeText = What(core.WhatFreeText)
)

// Values for events about nodes and fences.
const (
	NodeBooted  = What(core.WhatNodeBooted)
	NodeHeard   = What(core.WhatNodeHeard) // its heartbeats arrive again, without a reboot
	NodeChanged = What(core.WhatNodeChanged)
	NodeFenced  = What(core.WhatNodeFenced)

	MemberJoined  = What(core.WhatMemberJoined)
	MemberRemoved = What(core.WhatMemberRemoved)

	FenceRequested  = What(core.WhatFenceRequested)
	FenceExtended   = What(core.WhatFenceExtended) // to the whole node
	FenceFailed     = What(core.WhatFenceFailed)   // one attempt
	FenceClosed     = What(core.WhatFenceClosed)   // without a proof
	PowerOffOrdered = What(core.WhatPowerOffOrdered)
	PowerOnOrdered  = What(core.WhatPowerOnOrdered)
	ProofAdded      = What(core.WhatProofAdded)
	ProofRefuted    = What(core.WhatProofRefuted)
)

// Values for events about the run of a service.
const (
	Granted    = What(core.WhatGranted)
	LeaseEnded = What(core.WhatLeaseEnded) // the guard has stopped the service
	// StoppedForShutdown is stored as a failure, but is part of an orderly shutdown or reboot of the holder.
	StoppedForShutdown = What(core.WhatStoppedForShutdown)

	ReleasedByOperator  = What(core.WhatReleasedByOperator) // for a stop, a switchover or a rollback
	ReleasedForDrain    = What(core.WhatReleasedForDrain)
	ReleasedForManager  = What(core.WhatReleasedForManager) // Pacemaker starts the service elsewhere
	ReleasedForFailure  = What(core.WhatReleasedForFailure)
	ReleasedForNetwork  = What(core.WhatReleasedForNetwork)
	SwitchedOver        = What(core.WhatSwitchedOver)
	FailoverAfterFence  = What(core.WhatFailoverAfterFence)
	FailoverAfterReboot = What(core.WhatFailoverAfterReboot)
	FailoverAfterLease  = What(core.WhatFailoverAfterLease) // the last holder had stopped the service by itself
	QuorumRestored      = What(core.WhatQuorumRestored)
	PauseEnded          = What(core.WhatPauseEnded) // the same run continues
)

// Values for requests and maintenance mode.
const (
	RequestMade     = What(core.WhatRequestMade)
	RequestAnswered = What(core.WhatRequestAnswered)
	MaintenanceOn   = What(core.WhatMaintenanceOn)
	MaintenanceOff  = What(core.WhatMaintenanceOff)
)

// Values for problems that would affect the next failover, and for jobs on a volume.
const (
	BMCUnusable     = What(core.WhatBMCUnusable)
	BMCUsable       = What(core.WhatBMCUsable)
	StorageUnusable = What(core.WhatStorageUnusable) // on Node, or on every node if Node is empty
	StorageUsable   = What(core.WhatStorageUsable)
	NetworkLost     = What(core.WhatNetworkLost)
	NetworkRestored = What(core.WhatNetworkRestored)

	BackupFailed       What = "backup-failed"
	BackupWorks        What = "backup-works"
	RestoreDrillPassed What = "restore-drill-passed"
	RestoreDrillFailed What = "restore-drill-failed" // also if it could not be carried out
)

// Values for events about OpenNebula.
const (
	RepairOrdered What = "repair-ordered" // see RanCommand
	VMsStillDown  What = "vms-still-down" // Detail says why
	VMsRunAgain   What = "vms-run-again"  // no VM of the lost host waits for a restart
	VMsCrashed    What = "vms-crashed"    // Summary says what has become of them, and Detail where to find the cause
	VMsUntouched  What = "vms-untouched"  // the host responds again, and its VMs were never stopped
)

// Values for the events of a roll.
const (
	RollBegun       What = "roll-begun"
	RollNodeDone    What = "roll-node-done"
	RollStopsVMs    What = "roll-stops-vms"
	RollInterrupts  What = "roll-interrupts" // Detail names the operations of OpenNebula
	RollSkipsVMs    What = "roll-skips-vms"  // it does not start the VMs that it has shut down
	RollHalted      What = "roll-halted"
	RollResumed     What = "roll-resumed"
	RollStopOrdered What = "roll-stop-ordered"
	RollStopped     What = "roll-stopped"
	RollComplete    What = "roll-complete"
)

// Values for events about the power supply.
const (
	OnBattery        What = "on-battery"
	BatteryLow       What = "battery-low" // the cluster shuts down
	PowerRestored    What = "power-restored"
	NodeSleeps       What = "node-sleeps"
	NodeAwake        What = "node-awake"
	NodeNotAwake     What = "node-not-awake" // it has not come back after its sleep
	ShutdownOrdered  What = "shutdown-ordered"
	StartOrdered     What = "start-ordered"
	ShutdownFinished What = "shutdown-finished" // the cluster has started again, at least in part
)

// IsRestoreDrillResult reports whether the event is the result of a restore drill.
func (r Record) IsRestoreDrillResult() bool {
	return r.What == RestoreDrillPassed || r.What == RestoreDrillFailed
}

// Silence returns for how long a node had sent no heartbeat before the event. It returns 0 for events of other kinds.
func (r Record) Silence() time.Duration {
	if r.What != NodeChanged {
		return 0
	}
	return r.Duration
}

// IsAboutNetwork reports whether the event begins or ends a problem with a node's connection to the service's
// network.
func (r Record) IsAboutNetwork() bool { return r.What == NetworkLost || r.What == NetworkRestored }

// OrdersPowerOff reports whether the event is keepone's order to a BMC to switch a node off.
func OrdersPowerOff(e core.Event) bool {
	return e.Kind == core.EventFence && Decode(e).What == PowerOffOrdered
}

// Requested returns the kind of a request and who made it, for the first event of a request. ok is false for
// other events.
func Requested(e core.Event) (kind core.RequestKind, by string, ok bool) {
	if e.Kind != core.EventRequest {
		return "", "", false
	}
	r := Decode(e)
	if r.What != RequestMade {
		return "", "", false
	}
	return r.RequestKind, r.By, true
}

// Answers reports whether a service responds after the event.
func Answers(e core.Event) bool {
	return e.Kind == core.EventStarted || e.Kind == core.EventFailover || e.Kind == core.EventSwitchover
}

// Interrupts reports whether a service does not respond after the event.
func Interrupts(e core.Event) bool {
	switch e.Kind {
	case core.EventGrant, core.EventFailed, core.EventRestart, core.EventRelease, core.EventVacated, core.EventContained, core.EventBlocked:
		return true
	}
	return false
}
