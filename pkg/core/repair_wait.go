package core

import (
	"fmt"
	"slices"
	"time"
)

// This file decides when a front-end that does not respond keeps its container. A restart would interrupt an operator who
// works in the container, and a move can't repair a fault that is on the volume. Only a holder that is online waits: the
// rules for a lost node, and an operator's requests, come first.

// The longest waits, counted from the failure of the run. docs/how-to/front-end-down.md lists them.
const (
	// workTimeout is enough for an installation, or the upgrade of a large database.
	workTimeout = 2 * time.Hour
	// unattendedTimeout applies while there is no sign of a person. The fault may be a temporary one, such as slow storage,
	// after which systemd has given up.
	unattendedTimeout = 15 * time.Minute
)

const (
	// enoughNodes is the number of nodes on which starts must time out before the others are assumed to fail too.
	enoughNodes = 3
	// maxTimeouts limits Service.StartTimeouts.
	maxTimeouts = 16
)

// Work is a sign that an operator works in a container. The zero value means that there is none.
type Work struct {
	Kind WorkKind
	Name string // of the program or the unit
}

// WorkKind is the kind of a Work.
type WorkKind string

// The kinds of work.
const (
	WorkProgram     WorkKind = "program"      // a package manager runs, or a tool that upgrades OpenNebula
	WorkShell       WorkKind = "shell"        // the terminal of an interactive shell has had input recently
	WorkStoppedUnit WorkKind = "stopped-unit" // OpenNebula's unit was stopped, and has not failed
)

// Timeout returns how long after a failure the work may delay the restart.
func (w Work) Timeout() time.Duration {
	switch w.Kind {
	case WorkProgram, WorkShell:
		return workTimeout
	case WorkStoppedUnit:
		return unattendedTimeout
	}
	return 0
}

// RepairWait describes a failed run whose container the holder keeps running. The run continues if it passes its probes
// again. The zero value means that the leader has no reason to wait.
type RepairWait struct {
	StartTimedOut bool `json:",omitempty"` // the run has not responded since its start
	Work          Work `json:",omitzero"`
}

// Timeout returns the longest time between the failure of the run and its restart or move.
func (w RepairWait) Timeout() time.Duration {
	if w.StartTimedOut {
		return max(w.Work.Timeout(), unattendedTimeout)
	}
	return w.Work.Timeout()
}

// AwaitsRepair reports whether the run has failed, and its container is kept running.
func (g *Grant) AwaitsRepair() bool {
	return g != nil && g.Phase == PhaseFailed && g.Wait != RepairWait{}
}

// MayAwaitRepair reports whether the holder may report a failure of the service with a RepairWait. A cluster manager
// decides about failed runs itself.
func (s *State) MayAwaitRepair(name ServiceName) bool {
	spec := s.Spec.Service(name)
	if spec == nil || !spec.IsFrontEnd() {
		return false
	}
	return !s.managed()
}

// addStartTimeout returns the service with one more start that has timed out on the node.
func (svc Service) addStartTimeout(node NodeName) Service {
	all := append(slices.Clone(svc.StartTimeouts), node)
	svc.StartTimeouts = all[max(0, len(all)-maxTimeouts):]
	return svc
}

// startTimeoutsOn returns how many starts have timed out on the node since the service last responded.
func (svc Service) startTimeoutsOn(node NodeName) int {
	count := 0
	for _, name := range svc.StartTimeouts {
		if name == node {
			count++
		}
	}
	return count
}

// UnresponsiveNodes returns the nodes on which a start has timed out since the service last responded, sorted by name.
func (svc Service) UnresponsiveNodes() []NodeName {
	return slices.Compact(slices.Sorted(slices.Values(svc.StartTimeouts)))
}

// superviseRepair waits for the repair of a failed run, or moves the service. It returns false if the rules for other
// failed runs apply.
func (d *decider) superviseRepair(svc Service) bool {
	g := svc.Grant
	if !g.AwaitsRepair() {
		return false
	}
	if d.leaveLostNetwork(svc) { // a fault of the node
		return true
	}
	waited := d.now.Sub(g.Since)
	if waited < g.Wait.Work.Timeout() {
		return true
	}
	if !g.Wait.StartTimedOut {
		return false
	}
	if !d.v.Settled { // the candidates are not known yet
		return true
	}
	found := d.candidatesAfterTimeout(svc)
	isOnVolume := svc.failsEverywhere(found)
	if isOnVolume && waited < unattendedTimeout {
		return true
	}
	// The window of the restart policy is not enough here, because it may be shorter than a few start timeouts.
	hasTriesLeft := svc.startTimeoutsOn(g.Node) < d.s.Spec.Service(svc.Name).Restart.Failures
	mayRestartHere := g.Run > 1 && hasTriesLeft && !isOnVolume
	if mayRestartHere || len(found) == 0 {
		return false
	}
	return d.propose(Release{
		Service: svc.Name, Epoch: g.Epoch, Cause: CauseRelocate, AvoidNode: true, To: found[0],
		Reason: fmt.Sprintf("the start on %s failed", g.Node),
		Facts:  &EventFacts{What: WhatReleasedForFailure},
	})
}

// candidatesAfterTimeout returns the other candidates: first those without a start timeout, then the one whose last
// timeout is the oldest. A node on which clients can't reach the service still comes last.
func (d *decider) candidatesAfterTimeout(svc Service) []NodeName {
	found, _ := d.candidates(svc, svc.Grant.Node)
	newest := map[NodeName]int{}
	for i, name := range svc.StartTimeouts {
		newest[name] = i + 1
	}
	slices.SortStableFunc(found, func(a, b NodeName) int {
		if byNetwork := d.networkRank(svc, a) - d.networkRank(svc, b); byNetwork != 0 {
			return byNetwork
		}
		return newest[a] - newest[b]
	})
	return found
}

// failsEverywhere reports whether a move to one of the candidates is unlikely to help. A single timeout is never enough,
// even without a candidate, because a restart may help.
func (svc Service) failsEverywhere(candidates []NodeName) bool {
	if len(svc.StartTimeouts) < 2 {
		return false
	}
	isUntried := func(name NodeName) bool { return !slices.Contains(svc.StartTimeouts, name) }
	return len(svc.UnresponsiveNodes()) >= enoughNodes || !slices.ContainsFunc(candidates, isUntried)
}
