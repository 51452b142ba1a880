// Package api defines the requests and responses between operators and keeponed. A feature defines its own in its
// package. pkg/cluster/rpc carries them over the local socket.
package api

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

// The methods. Those that change the cluster need root.
const (
	MethodSnapshot    = "look"              // → Look
	MethodRequest     = "ask"               // Ask → Progress lines → Answer
	MethodConfig      = "config"            // → core.Document
	MethodConfigCheck = "config-check"      // Config → Changes
	MethodConfigApply = "config-apply"      // Config → Changes
	MethodToken       = "token"             // Token → TokenMade
	MethodLeave       = "leave"             // Leave → nothing
	MethodDoctor      = "doctor"            // → Doctor
	MethodFenceCheck  = "fence-check"       // → FenceCheck
	MethodFinalize    = "finalize"          // → Finalized
	MethodCosts       = "costs"             // Costs → Cost
	MethodCeph        = "ceph"              // → Ceph
	MethodMute        = "mute"              // Mute → Answer
	MethodPower       = "power"             // Power → Powered
	MethodPowerOn     = "power-on-machine"  // PowerOn → Answer
	MethodShutdown    = "announce-shutdown" // → nothing
)

// Facts are what the leader sees now. They are not part of State.
type Facts struct {
	Self         core.NodeName
	Leader       core.NodeName // empty: none
	Quorum       bool          // the leader verified its quorum for this response
	FromFollower bool          // no leader responded, so these are Self's facts
	View         core.View
	BMC          map[core.NodeName]string                // problem with a node's BMC
	Links        map[core.NodeName]map[int]time.Duration // time since the last heartbeat over each link
	Activity     map[core.ServiceName]string             // on Self
	Clocks       map[core.NodeName]time.Duration         // how far a node's wall clock is ahead of the leader's
	Failing      FailedProbes                            `json:",omitempty"`
	Own          map[core.NodeName]Own                   `json:",omitempty"`
	Guarded      map[core.ServiceName]Guarded            // services that Self's guard knows; nil if the guard does not respond
	StateTime    core.Time                               `json:",omitempty"` // time of the newest command in the leader's State
	Now          core.Time                               // cluster time of these facts
	At           time.Time                               // wall clock of the node that collected them
	// Forecast is nil unless Pacemaker runs the services. It is also nil in maintenance mode.
	Forecast *whatif.ManagerForecast `json:",omitempty"`
	Extra    Extra                   `json:"-"`
}

// LeaderView returns the view of a leader that has confirmed its quorum, and otherwise an empty view.
func (f Facts) LeaderView() core.View {
	if !f.Quorum {
		return core.View{}
	}
	return f.View
}

// AwaitsForecast reports whether Pacemaker's scheduler will have a forecast within seconds.
func (f Facts) AwaitsForecast() bool { return f.Quorum && whatif.IsTemporary(f.Forecast.Err()) }

// QuorumRisk returns a warning if keepone or corosync would lose its quorum without a node, and otherwise "".
func (f Facts) QuorumRisk(s core.State, node core.NodeName) string {
	if risk := core.QuorumRisk(s, f.View, f.Now, node); risk != "" {
		return risk
	}
	if why := f.Forecast.WhyQuorumNeeds(node); why != "" {
		return "If " + string(node) + " is rebooted or powered off now, Pacemaker can't recover the services and may stop them, because " + why
	}
	return ""
}

// FailedProbes are the failing probes of each node and service.
type FailedProbes map[core.NodeName]map[core.ServiceName][]core.FailedProbe

// Snapshot is everything that a status needs, without secrets.
type Snapshot struct {
	State core.State
	Facts Facts
}

// Costs queries what Ceph would lose if a node were powered off now.
type Costs struct{ Node core.NodeName }

// Cost is the response to Costs. Reason is empty if Ceph would continue to work, or does not respond.
type Cost struct {
	Reason string
}

// Ceph is what keeponed finds out about Ceph with its own key.
type Ceph struct {
	User    string // without "client."
	Survey  ceph.Survey
	Problem string // why the query failed; empty if it succeeded
}

// FenceCheck is the result of every node's test of whether it could fence the others now. The results are in the
// nodes' reports, in the View of Look.
type FenceCheck struct {
	Look   Snapshot
	Silent map[core.NodeName]string // why a node did not respond
}

// Request is a request to change a service or a node. It is committed, and then followed until it has a result.
type Request struct {
	Kind    core.RequestKind
	Service core.ServiceName
	Node    core.NodeName
	For     time.Duration
	NoWait  bool            // respond as soon as the request is committed
	Drill   bool            `json:",omitempty"` // the failover or fence is a drill
	Shown   Shown           `json:",omitzero"`
	Basis   core.RowVersion `json:"-"` // of a request that planned work makes inside keeponed
}

// Shown is what a person saw before a request. The request is refused if that has changed. A zero field
// is not compared.
type Shown struct {
	Holder core.NodeName `json:",omitempty"` // of the request's service
	Epoch  core.Epoch    `json:",omitempty"`
	Event  uint64        `json:",omitempty"` // newest one in the history
}

// Mute is a request to mute a card of the status.
type Mute struct {
	ID  string
	For time.Duration // 0 unmutes the card
	// ShownEvent is Shown.Event. The request is refused if somebody has muted the card since.
	ShownEvent uint64 `json:",omitempty"`
}

// Progress is one line about a request that has no result yet.
type Progress struct {
	Request uint64        `json:",omitempty"`
	After   time.Duration // since the request was received
	Text    string
}

// Answer is the result of a request.
type Answer struct {
	Request uint64
	State   core.RequestState // open: the request continues
	Text    string
	Same    bool `json:",omitempty"` // nothing was done, because the cluster was already as requested
	// Interrupted is the sentence of Text about the operations that a move may have broken. It is set only inside keeponed.
	Interrupted string `json:"-"`
}

// Config is a cluster document to check or to apply. It may contain plain-text passwords, which the daemon seals.
type Config struct {
	Text   string
	File   string // file name for error messages
	Expect uint64 // version that the document is based on; 0 for the current one
}

// Changes lists what a document changes. Version is the document's new version, or the current version if the
// document was only checked.
type Changes struct {
	Lines   []string
	Version uint64
	Refused string `json:",omitempty"` // after a check: why it can't be applied now, one reason per line
}

// Token is a request for a join token. Without a name, or for a node that is not in the cluster document, it
// requests an invitation.
type Token struct {
	Node core.NodeName
	For  time.Duration
}

// TokenMade contains a new join token, which can't be shown again.
type TokenMade struct {
	Token      string
	Invitation string `json:",omitempty"` // argument of `keepone join`, see pki.Invitation; empty for a plain token
}

// Leave removes a member.
type Leave struct {
	Node  core.NodeName
	Force bool `json:",omitempty"` // even if VMs depend on the node
}

// Finalized is the version to whose level the cluster was raised.
type Finalized struct {
	Version string
	Same    bool `json:",omitempty"` // the cluster had this level already
	// Changes lists the settings that have got a new default.
	Changes string `json:",omitempty"`
}

// Doctor is the result of `keepone doctor`.
type Doctor struct {
	Checks []Check
}

// Check is the result of one check.
type Check struct {
	Node core.NodeName
	What string
	OK   bool
	Text string // result; if not OK, also what to do
	// Note means that the check is OK, but an operator should read its text.
	Note bool `json:",omitempty"`
	// Problem is the ID of the status card whose problem the check reports, if any. Doctor adds no note for that card.
	Problem string `json:",omitempty"`
	// Needs is set for a check that can't pass until a new cluster is complete.
	Needs Prerequisite `json:",omitempty"`
}

// Prerequisite is something that a cluster lacks right after `keepone init`.
type Prerequisite string

// The prerequisites of checks.
const (
	NeedsOtherNode Prerequisite = "other-node" // only another node can test a fence of this one
	NeedsImage     Prerequisite = "image"      // the service's RBD image, or its pool, does not exist
)

// Output is a part of what a command printed.
type Output struct{ Output string }

// Power is a request to read a node's power state from its BMC, or to power the node on.
type Power struct {
	Node  core.NodeName
	On    bool
	Later bool // with On: the daemon responds first, then powers the node on
}

// PowerOn is an operator's request to power on a node or standalone host.
type PowerOn struct {
	Machine core.NodeName
}

// Powered is the power state that the BMC reports.
type Powered struct {
	On bool
}
