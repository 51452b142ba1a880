package history

import (
	"fmt"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Cause is why a service or a node was down. Outages with equal causes can be reported together.
type Cause struct {
	Kind   CauseKind
	Node   core.NodeName
	By     string // for CauseRequest and CauseFenceOrder
	Detail string // for CauseRelease and CauseFailure
}

// CauseKind identifies a Cause.
type CauseKind int

// The kinds of cause.
const (
	CauseUnknown      CauseKind = iota
	CauseRequest                // an operator requested a move, a restart or a stop
	CauseDrain                  // the node was drained
	CauseManager                // Pacemaker ordered it
	CauseFenceOrder             // an operator had the node fenced
	CauseDisconnected           // the node was cut off from the cluster, and stopped the service by itself
	CauseNoMajority             // the same, but no other node took over
	CauseReboot
	CausePowerOff // by keepone
	CauseShutdown
	CausePowerLoss
	CauseWatchdog
	CauseSilence // the node stopped responding, and nothing more is known
	CauseRelease // keepone moved the service away from a problem
	CauseFailure // the service itself failed
)

// Clause returns the cause as the end of a sentence, such as " because n1 lost power". It returns "" for
// CauseUnknown.
func (c Cause) Clause() string {
	switch c.Kind {
	case CauseUnknown:
		return ""
	case CauseRequest:
		return ", as requested by " + c.By
	case CauseDrain:
		return fmt.Sprintf(", because %s is drained", c.Node)
	case CauseManager:
		return ", as requested by Pacemaker"
	case CauseFenceOrder:
		return ", as requested by " + Person(c.By)
	}
	return " because " + c.statement()
}

// statement returns what happened to the node or the service, as a sentence without a full stop.
func (c Cause) statement() string {
	switch c.Kind {
	case CauseFenceOrder:
		return fmt.Sprintf("%s was fenced, as requested by %s", c.Node, Person(c.By))
	case CauseDisconnected:
		return fmt.Sprintf("%s lost its connection to the cluster", c.Node)
	case CauseNoMajority:
		return fmt.Sprintf("%s could not reach the majority of the nodes", c.Node)
	case CauseReboot:
		return fmt.Sprintf("%s rebooted", c.Node)
	case CausePowerOff:
		return fmt.Sprintf("%s did not respond, and keepone powered it off", c.Node)
	case CauseShutdown:
		return fmt.Sprintf("%s was shut down", c.Node)
	case CausePowerLoss:
		return fmt.Sprintf("%s lost power", c.Node)
	case CauseWatchdog:
		return fmt.Sprintf("%s hung, and its watchdog reset it", c.Node)
	case CauseSilence:
		return fmt.Sprintf("%s stopped responding", c.Node)
	}
	return c.Detail
}

// Loss is what is known about a node that has stopped responding.
type Loss struct {
	Node       core.NodeName
	Proof      core.ProofKind // empty if there is no proof yet
	PoweredOff bool           // by keepone
	Rebooted   bool
	OrderedBy  string // the person that had the node fenced; empty if keepone decided that
	ShutDown   bool   // the node had announced an orderly shutdown
}

// Cause returns the most specific explanation of the loss.
func (l Loss) Cause() Cause {
	c := Cause{Kind: CauseSilence, Node: l.Node}
	switch {
	case l.OrderedBy != "":
		c.Kind = CauseFenceOrder
		c.By = l.OrderedBy
	case l.Rebooted || l.Proof == core.ProofRebooted:
		c.Kind = CauseReboot
	case l.PoweredOff:
		c.Kind = CausePowerOff
	case l.ShutDown && l.Proof != core.ProofWatchdog:
		c.Kind = CauseShutdown
	case l.Proof == core.ProofBMCOff:
		c.Kind = CausePowerLoss
	case l.Proof == core.ProofWatchdog:
		c.Kind = CauseWatchdog
	}
	return c
}

// String returns the cause as a sentence without a full stop: "n1 lost power".
func (l Loss) String() string { return l.Cause().statement() }
