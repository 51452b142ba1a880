package core

import (
	"slices"
	"time"
)

// Event is one entry of the replicated history. Programs read it with Decode of pkg/history.
type Event struct {
	ID      uint64
	At      Time
	Wall    time.Time // wall clock of the leader that proposed it; only shown to operators
	Kind    EventKind
	Service ServiceName `json:",omitempty"`
	Node    NodeName    `json:",omitempty"`
	From    NodeName    `json:",omitempty"`
	To      NodeName    `json:",omitempty"`
	Epoch   Epoch       `json:",omitempty"`
	Proof   ProofKind   `json:",omitempty"`
	Request uint64      `json:",omitempty"`
	Fence   uint64      `json:",omitempty"`
	Reason  string
	Phases  *Phases     `json:",omitempty"`
	Facts   *EventFacts `json:",omitempty"` // nil for an event from before level 20
	Repeats *Repeats    `json:",omitempty"` // of the first event of a Disturbance, from LevelSafeDefaults on
}

// EventKind is the kind of an event.
type EventKind string

// The kinds of event.
const (
	EventNode        EventKind = "node"      // the state of a node changed
	EventGrant       EventKind = "grant"     // a grant was given
	EventStarted     EventKind = "started"   // the service responds
	EventPromoted    EventKind = "promoted"  // its volume is mapped, its container does not run
	EventFailed      EventKind = "failed"    // a run failed
	EventRestart     EventKind = "restart"   // a restart on the same node was ordered
	EventRelease     EventKind = "release"   // the holder was ordered to stop and vacate
	EventVacated     EventKind = "vacated"   // the holder vacated it
	EventContained   EventKind = "contained" // the holder stopped it, but could not vacate
	EventFence       EventKind = "fence"     // a fence was ordered, confirmed or failed
	EventFailover    EventKind = "failover"  // one event for the whole failover, with its phases
	EventSwitchover  EventKind = "switchover"
	EventRequest     EventKind = "request"
	EventMaintenance EventKind = "maintenance"
	EventConfig      EventKind = "config"
	EventMember      EventKind = "member"
	EventBlocked     EventKind = "blocked" // a service can't be granted, with the reason
	// a problem that would affect the next failover, see NewProblems
	EventProblem  EventKind = "problem"
	EventResolved EventKind = "mended"  // the problem is over
	EventVolume   EventKind = "volume"  // a volume was created or claimed, or that failed
	EventUpgrade  EventKind = "upgrade" // an upgrade was finalised
	EventBackup   EventKind = "backup"  // a scheduled backup failed, or works again after that
	// keepone ran a command to repair OpenNebula after the loss of a front-end or a host
	EventRepair EventKind = "repair"
	EventVMs    EventKind = "guests" // virtual machines of a lost host run again, or why they do not
	// most nodes were off at the same time, so that no node knows exactly for how long
	EventBlackout  EventKind = "blackout"
	EventAlert     EventKind = "alert" // a problem in the status has lasted for some time
	EventAlertOver EventKind = "alert-over"
	EventRoll      EventKind = "roll"  // a roll has begun, finished a node, halted or ended
	EventPower     EventKind = "power" // the state of a UPS has changed, or keepone reacts to that
)

// Prefixes of the reasons of EventRoll and EventPower. They are stored, so they must not change.
const (
	RollHalted   = "the roll has halted"
	OnBattery    = "on battery"
	BatteryIsLow = "the battery is low"
	PowerIsBack  = "power is back"
	// IsDownAfterSleep follows the name of a node.
	IsDownAfterSleep = " is down: it has not come back after its sleep on battery"
)

// Phases are the parts of a failover or switchover and the time that each one took.
type Phases struct {
	// from the last heartbeat until the node was suspect, or the order of a fence
	Detect time.Duration
	// from there to the order of the fence, and from the proof to the grant
	Decide  time.Duration
	Fence   time.Duration // from the order to the proof
	Stop    time.Duration // of a switchover: from the order to release to vacated
	Storage time.Duration // from the grant to the mounted volume
	Start   time.Duration // from there to the running container
	Probe   time.Duration // from there to passed probes
}

// Total returns the sum of all phases.
func (p Phases) Total() time.Duration {
	return p.Detect + p.Decide + p.Fence + p.Stop + p.Storage + p.Start + p.Probe
}

// Severity is how serious a problem or an event is.
type Severity string

// The severities, from the lowest.
const (
	SeverityInfo     Severity = "info"     // nothing has to be done
	SeverityWarning  Severity = "warning"  // services run, something should be done soon
	SeverityCritical Severity = "critical" // a service is down, or nothing can be started or moved
)

// Severities lists them from the lowest.
var Severities = []Severity{SeverityInfo, SeverityWarning, SeverityCritical}

// AtLeast reports whether s is as serious as minimum, or more.
func (s Severity) AtLeast(minimum Severity) bool {
	return slices.Index(Severities, s) >= slices.Index(Severities, minimum)
}
