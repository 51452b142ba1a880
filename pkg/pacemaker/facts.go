package pacemaker

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
)

// FactsOf is the member of api.Facts. It is missing if keepone manages the cluster.
const FactsOf api.Field[*Facts] = "Manager"

// Facts is the state of Pacemaker and corosync, where Pacemaker manages the cluster.
type Facts struct {
	Age         time.Duration // since the newest answer of Pacemaker; negative: there was none yet
	Problem     string        // why Pacemaker's state could not be read now: the rest is Age old
	DC          string        // empty: none
	Maintenance bool          // maintenance-mode
	Stonith     bool          // stonith-enabled
	Corosync    *Corosync     // nil: corosync did not answer recently
	Nodes       []NodeFacts
	Resources   []ResourceFacts // keepone's, its file systems' and its fence devices'
	Fencing     []string        // nodes that are being fenced
	Bans        []BanFacts      // constraints on these resources that `pcs resource ban` or `move` left
}

// BanFacts is a constraint that keeps a resource off a node until an operator clears it.
type BanFacts struct {
	Resource string
	Node     string
}

// Corosync is the membership of corosync.
type Corosync struct {
	Quorate bool
	Members []string
}

// NodeFacts is a node of Pacemaker.
type NodeFacts struct {
	Name        string
	Online      bool
	Standby     bool
	Maintenance bool
	Unclean     bool
	Pending     bool
}

// ResourceFacts is a resource, or one instance of a clone.
type ResourceFacts struct {
	ID      string
	Agent   string
	Role    string
	Nodes   []string
	Managed bool
	Failed  bool
	Blocked bool
	// Disabled is the resource, group or clone that an operator disabled with target-role. Empty:
	// none.
	Disabled string
}
