package pacemaker

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// The methods of Pacemaker's agents. Stop and demote use none of them, because they need no daemon
// (I7).
const (
	MethodClaim   = "claim"   // Claim → api.Progress lines → Claimed. The claim ends with the connection
	MethodWake    = "wake"    // Wake → nothing
	MethodHealth  = "health"  // → Health
	MethodProbe   = "probe"   // Probe → Probed
	MethodPublish = "publish" // Publish → nothing
	MethodFence   = "fence"   // Fence → api.Progress lines → Fenced
	MethodLeader  = "leader"  // → Leads. By the node protocol, which has MethodFence too
)

// Claim requests the grant of a service for this node, and its start up to Stage. The daemon responds when that is
// done. A loss of the leader only delays the response. If the caller disconnects, keeponed undoes an unfinished
// start.
type Claim struct {
	Service core.ServiceName
	Stage   core.Stage
}

// Claimed is the response to a Claim.
type Claimed struct {
	Epoch  core.Epoch
	Stage  core.Stage
	Device string // block device of the volume
}

// Wake tells the daemon that the service has changed on this node, for example by a stop.
type Wake struct {
	Service core.ServiceName
}

// Health is the state of a daemon.
type Health struct {
	Healthy bool
	Reason  string // if not healthy: what is wrong, and what to do
	Node    core.NodeName
	Manager core.Manager
	Leader  core.NodeName // empty: none is known
	Quorum  bool          // the leader answered and has a quorum
	// Services lists what this node may do now for each service.
	Services map[core.ServiceName]Eligibility
	// Backoff lists the remaining pause before the next start of each service that has failed. A node's cluster
	// time advances only with log entries, so the value is exact only right after a failure.
	Backoff map[core.ServiceName]time.Duration `json:",omitempty"`
}

// Eligibility is what a node may do for a service.
type Eligibility struct {
	OK     bool // it has the grant or can get it
	Reason string
	Score  int // promotion score: higher is better; 0 if not OK
	// Excluded: the cluster document does not allow the service on this node. Waiting does not
	// help.
	Excluded bool `json:",omitempty"`
}

// The depths of a Probe are values of OCF_CHECK_LEVEL.
const (
	DepthVolume = 10 // the volume
	DepthProbes = 20 // the volume and the service's probes
)

// Probe asks whether the service works on this node.
type Probe struct {
	Service core.ServiceName
	Depth   int
}

// Probed is the response to a Probe.
type Probed struct {
	OK     bool
	Reason string
}

// Publish asks the daemon to set node attributes in Pacemaker that tell which services this node
// may run.
type Publish struct {
	// Service is empty for the attributes keepone-SERVICE of every service. Otherwise Promotion is the
	// attribute with the promotion score of its promotable resource.
	Service   core.ServiceName `json:",omitempty"`
	Promotion string           `json:",omitempty"`
	Off       bool             // stop publishing, and delete the attributes
}

// Leads names the leader that a member follows.
type Leads struct {
	Leader core.NodeName // empty: none is known
}

// Fence requests a proof that a node can do no more harm. Several requests for one node are merged into one fence.
type Fence struct {
	Node core.NodeName
	By   string // caller, for the history
	// SpareVMs gives a node that corosync has lost the time to return, unless an administrator has requested the fence.
	SpareVMs bool `json:",omitempty"`
}

// Fenced is the proof that a fence worked.
type Fenced struct {
	Proof core.ProofKind
	Scope core.Scope
	Text  string
}
