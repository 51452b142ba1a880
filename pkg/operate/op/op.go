// Package op has the requests and answers between operators and keeponed. Those of a feature are in
// its own package. pkg/cluster/api carries them over the local socket.
package op

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/base/ceph"
	"github.com/keepone-ha/keepone/pkg/core"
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
	MethodShutdown    = "announce-shutdown" // → nothing
)

// Facts are what the leader sees now. State does not have them.
type Facts struct {
	Self         core.NodeName
	Leader       core.NodeName // empty: none
	Quorum       bool          // the leader verified it for this answer
	FromFollower bool          // no leader answered, so these are Self's facts
	View         core.View
	BMC          map[core.NodeName]string                // problem with a node's BMC
	Links        map[core.NodeName]map[int]time.Duration // time since the last heartbeat over each link
	Activity     map[core.ServiceName]string             // on Self
	Clocks       map[core.NodeName]time.Duration         // how far a node's wall clock is ahead of the leader's
	Failing      FailedProbes                            `json:",omitempty"`
	Own          map[core.NodeName]Own                   `json:",omitempty"`
	Guarded      map[core.ServiceName]Guarded            // services that Self's guard knows; nil: the guard does not answer
	StateTime    core.Time                               `json:",omitempty"` // time of the newest command in the leader's State
	Now          core.Time                               // cluster time of these facts
	At           time.Time                               // wall clock of the node that collected them
	Extra        Extra                                   `json:"-"`
}

// FailedProbes are the failing probes of each node and service.
type FailedProbes map[core.NodeName]map[core.ServiceName][]core.FailedProbe

// Snapshot is everything that a status needs, without secrets.
type Snapshot struct {
	State core.State
	Facts Facts
}

// Costs asks what Ceph would lose if a node were powered off now.
type Costs struct{ Node core.NodeName }

// Cost is the answer to Costs. Reason is empty if Ceph would continue to work, or does not answer.
type Cost struct {
	Reason string
}

// Ceph is what keeponed finds out about Ceph with its own key.
type Ceph struct {
	User    string // without "client."
	Survey  ceph.Survey
	Problem string // why Ceph did not say; empty: it did
}

// FenceCheck is the result of a test by every node: whether it could fence the others now. The View
// in Look has the results, in the nodes' reports.
type FenceCheck struct {
	Look   Snapshot
	Silent map[core.NodeName]string // why a node did not answer
}

// Request asks for a change of a service or a node. It is committed, and then followed until it is
// answered.
type Request struct {
	Kind    core.RequestKind
	Service core.ServiceName
	Node    core.NodeName
	For     time.Duration
	NoWait  bool  // answer as soon as the request is committed
	Drill   bool  `json:",omitempty"` // the failover or fence is a drill
	Shown   Shown `json:",omitzero"`
}

// Shown is what a person saw before a request. The request is refused if that has changed. A zero field
// is not compared.
type Shown struct {
	Holder core.NodeName `json:",omitempty"` // of the request's service
	Epoch  core.Epoch    `json:",omitempty"`
	Event  uint64        `json:",omitempty"` // newest one in the history
}

// Mute asks to mute a card of the status.
type Mute struct {
	ID  string
	For time.Duration // 0: it is shown again
}

// Progress is one line about a request that is not answered yet.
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
	Same    bool `json:",omitempty"` // nothing was done, because the cluster was as requested already
}

// Config is a cluster document to check or to apply. It may have passwords in clear, which the
// daemon seals.
type Config struct {
	Text   string
	File   string // file name for error messages
	Expect uint64 // version that it was made from; 0: the present one
}

// Changes are what a document changes. Version is the version that it became. If it was only
// checked, it is the present version.
type Changes struct {
	Lines   []string
	Version uint64
	Refused string `json:",omitempty"` // only checked: why it can't be applied now, one reason a line
}

// Token asks for a join token. For a node that is not in the cluster document, or without a name, it
// asks for an invitation.
type Token struct {
	Node core.NodeName
	For  time.Duration
}

// TokenMade has a new join token. It can't be shown again.
type TokenMade struct {
	Token      string
	Invitation string `json:",omitempty"` // argument of `keepone join`, see pki.Invitation; empty: it is none
}

// Leave removes a member.
type Leave struct {
	Node core.NodeName
}

// Finalized is the version to whose level the cluster was raised.
type Finalized struct {
	Version string
	Same    bool `json:",omitempty"` // the cluster had this level already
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
	// Note: the check is OK, but an operator should read its text.
	Note bool `json:",omitempty"`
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

// Power reads a node's power from its BMC, or switches the node on.
type Power struct {
	Node  core.NodeName
	On    bool
	Later bool // with On: the daemon answers first, then switches the node on
}

// Powered is the power as the BMC reports it.
type Powered struct {
	On bool
}
