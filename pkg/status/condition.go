package status

import (
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
)

// This file decides what keepone can say about each service and machine now. All displays only render the result.

// Condition is the present state of a service or a machine, as far as the node that collects a status can see it.
type Condition string

// The conditions. What keepone can't see is never running or up.
const (
	ConditionRunning Condition = "running" // a service
	ConditionPaused  Condition = "paused"  // a service, until its node reaches a quorum again
	ConditionDown    Condition = "down"    // a service that should run
	ConditionStopped Condition = "stopped" // a service, by an operator
	ConditionUp      Condition = "up"      // a machine
	ConditionOff     Condition = "off"     // a machine

	ConditionMayBeDown Condition = "may-be-down"
	ConditionNotKnown  Condition = "not-known"
)

// ServiceConditions lists the conditions of a service.
var ServiceConditions = []Condition{ConditionRunning, ConditionPaused, ConditionMayBeDown, ConditionDown, ConditionStopped, ConditionNotKnown}

// IsCertain reports whether keepone knows the state.
func (c Condition) IsCertain() bool { return c != ConditionMayBeDown && c != ConditionNotKnown }

// conditionOfService returns the condition of a service whose other fields are set.
func (b builder) conditionOfService(svc Service) Condition {
	isHere := svc.Holder == string(b.seenBy())
	switch {
	case svc.detail == detailPaused:
		return ConditionPaused
	case b.facts.FromFollower && svc.State == StateStopped:
		return ConditionNotKnown
	case b.facts.FromFollower && !isHere: // a leader that this node can't reach may have changed everything
		return ConditionMayBeDown
	case svc.State == StateStopped:
		return ConditionStopped
	case svc.State != StateRunning:
		return ConditionDown
	case (svc.HolderSilent && !isHere) || b.failsItsUsers(svc):
		return ConditionMayBeDown
	}
	return ConditionRunning
}

// failsItsUsers reports whether a running service fails a probe, or has lost its network.
func (b builder) failsItsUsers(svc Service) bool {
	holder, name := core.NodeName(svc.Holder), core.ServiceName(svc.Name)
	return slices.ContainsFunc(b.facts.Failing[holder][name], isDecisive) || b.facts.View.UplinkOf(holder, name).Problem != ""
}

// isDecisive reports whether a failed probe means that its service does not work.
func isDecisive(p core.FailedProbe) bool { return !p.WarnOnly && p.Cause != core.ProbeLogin }

func (b builder) conditionOfNode(node core.Node) Condition {
	live := b.facts.View.Nodes[node.Name].Live
	switch {
	case node.State == core.NodeFenced && live == core.LiveOnline: // it has booted, or its BMC was wrong
		return ConditionNotKnown
	case node.State == core.NodeFenced && !b.facts.FromFollower:
		return ConditionOff
	case node.State == core.NodeNew && live != core.LiveOnline:
		return ConditionNotKnown
	}
	return b.conditionByHeartbeats(live)
}

func (b builder) conditionOfHost(host Host) Condition {
	switch host.State {
	case HostFenced, HostOff:
		return ConditionOff
	case HostNotWatched:
		return ConditionNotKnown
	}
	return b.conditionByHeartbeats(b.facts.View.Hosts[core.NodeName(host.Name)].Live)
}

func (b builder) conditionByHeartbeats(live core.Liveness) Condition {
	switch {
	case live == core.LiveOnline:
		return ConditionUp
	case live == core.LiveUnknown || b.facts.FromFollower: // this node itself may be cut off
		return ConditionNotKnown
	}
	return ConditionMayBeDown
}

// StateText returns the state for people. A question mark means that it may have changed.
func (s Service) StateText() string {
	switch {
	case s.Condition == ConditionPaused:
		return string(ConditionPaused)
	case !s.Condition.IsCertain():
		return s.State + "?"
	}
	return s.State
}

// IsMissed reports whether the service should run, and is not known to.
func (s Service) IsMissed() bool {
	return s.Condition != ConditionRunning && s.Condition != ConditionStopped
}
