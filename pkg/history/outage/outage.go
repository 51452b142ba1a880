// Package outage derives from the history when services and nodes were down, and why. Notifications, the
// availability figures and the status all use Derive, so that they agree. It reads only the typed facts of
// events, and takes no part in a decision about a service.
//
//	outage.go      the result
//	derive.go      Derive, and the requests of operators
//	services.go    what each event means for a service
//	manager.go     stops by Pacemaker
//	nodes.go       what each event means for a node
//	plans.go       which nodes a roll or the power plan keeps out of use
//	leaderless.go  which losses began while there was no leader
//	periods.go     which times count as planned
package outage

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

// History contains the outages of services, the absences of nodes and the planned work, each in the order in which they began.
type History struct {
	Outages  []*Outage
	Absences []*Absence
	Plans    []*Plan

	drilled map[core.ServiceName]bool
}

// Kind is the kind of an outage. Outages of different kinds may overlap.
type Kind int

// The kinds of outage.
const (
	// Interruption is a failure, a move or a restart. It ends when the service responds, or is stopped.
	Interruption Kind = iota + 1
	// Stopped is the time in which an operator or Pacemaker does not want the service to run.
	Stopped
	// NoNetwork is the time in which the holder has no connection to the service's network.
	NoNetwork

	// The following kinds are known only afterwards, from one event with their duration. See core.Outages
	// for the first one. The other two affect every service.
	NoQuorum
	Blackout     // most nodes were off at the same time
	PowerFailure // the cluster was shut down because a battery was low
)

// Outage is a time in which users can't reach a service. A Record whose ID is 0 means that there is no such event.
type Outage struct {
	Kind    Kind
	Service core.ServiceName // empty if every service is affected
	First   history.Record
	End     history.Record

	// Answer is the ID of the event with which the service responded again after NoQuorum. The phases of that
	// event cover only the start.
	Answer uint64

	// The remaining fields describe an Interruption.
	Drill       bool
	Started     bool            // it began with the start of a stopped service
	StoppedBy   string          // the operator whose stop ended it
	Loss        history.Loss    // Node is empty unless the loss of the holder is the cause
	Failure     history.Record  // the newest failure of the service itself
	Blocked     history.Record  // the newest reason why the service can't be started
	NetworkLost history.Record  // the problem from which the service has moved away
	ManagerStop history.Record  // Pacemaker's stop of the container, if that came before First
	order       history.Cause   // who or what ordered it
	release     history.Record  // the order to release the service because of a problem
	firstFault  *history.Record // the first sign that it is not going as planned
	startFault  *history.Record // the first failure on the next holder
	isGranted   bool            // the service has its next holder
	confirmed   bool            // see IsSuspected
}

// IsOpen reports whether the outage has not ended.
func (o *Outage) IsOpen() bool { return o.End.ID == 0 }

// IsSuspected reports whether the holder is silent, but nothing has happened to the service yet. Derive discards
// such an outage if the holder responds again.
func (o *Outage) IsSuspected() bool { return o.Kind == Interruption && !o.confirmed }

// GoesAsOrdered reports whether the history shows who ordered the interruption, and no sign of a failure.
func (o *Outage) GoesAsOrdered() bool { return o.isOrdered() && o.firstFault == nil }

func (o *Outage) isOrdered() bool { return o.Started || o.order.Kind != history.CauseUnknown }

// Cause returns why the service was interrupted. wasShutDown says whether the node in Loss had announced an
// orderly shutdown, which the history does not record.
func (o *Outage) Cause(wasShutDown bool) history.Cause {
	loss := o.Loss
	loss.ShutDown = wasShutDown
	switch {
	case o.order.Kind != history.CauseUnknown && loss.Node == "":
		return o.order
	case loss.OrderedBy != "":
		return loss.Cause()
	case o.End.Kind == core.EventFailover && o.End.Proof == "":
		return history.Cause{Kind: history.CauseDisconnected, Node: loss.Node}
	case loss.Node != "":
		return loss.Cause()
	case o.Failure.What == history.LeaseEnded:
		return history.Cause{Kind: history.CauseNoMajority, Node: o.Failure.Node}
	case o.release.ID != 0:
		return history.Cause{Kind: history.CauseRelease, Detail: o.release.Reason}
	case o.Failure.What == history.StoppedForShutdown:
		return history.Cause{Kind: history.CauseShutdown, Node: o.Failure.Node}
	case o.Failure.ID != 0:
		return history.Cause{Kind: history.CauseFailure, Detail: o.Failure.Reason}
	}
	return history.Cause{}
}

// Absence is a time in which a node does not respond. If a node boots before a leader has noticed its absence,
// First and End are the same event.
type Absence struct {
	Loss           history.Loss
	First          history.Record
	End            history.Record
	FailedFence    history.Record // the first attempt that failed, unless the node was proven off since
	CausedFailover bool
}

// IsOpen reports whether the node is still absent.
func (a *Absence) IsOpen() bool { return a.End.ID == 0 }

// LastHeartbeat returns the cluster time and the wall clock of the node's last heartbeat.
func (a *Absence) LastHeartbeat() (core.Time, time.Time) {
	silence := a.First.Duration
	return a.First.At.Add(-silence), a.First.Wall.Add(-silence)
}

// Interruption returns the interruption of a service that has not ended, or nil.
func (h History) Interruption(service core.ServiceName) *Outage {
	for _, o := range slices.Backward(h.Outages) {
		if o.Kind == Interruption && o.Service == service && o.IsOpen() {
			return o
		}
	}
	return nil
}

// Absence returns the absence of a node that has not ended, or nil.
func (h History) Absence(node core.NodeName) *Absence {
	for _, a := range slices.Backward(h.Absences) {
		if a.Loss.Node == node && a.IsOpen() {
			return a
		}
	}
	return nil
}

// WasAbsent reports whether a node was absent at the time of the event with this ID.
func (h History) WasAbsent(node core.NodeName, id uint64) bool {
	return slices.ContainsFunc(h.Absences, func(a *Absence) bool {
		return a.Loss.Node == node && isBetween(id, a.First.ID, a.End.ID)
	})
}

// isBetween reports whether an event lies between two others. end is 0 if there is no end yet.
func isBetween(id, first, end uint64) bool { return first < id && (end == 0 || id < end) }

// InDrill reports whether a drill that affects the service is in progress.
func (h History) InDrill(service core.ServiceName) bool {
	if o := h.Interruption(service); o != nil {
		return o.Drill
	}
	return h.drilled[service]
}
