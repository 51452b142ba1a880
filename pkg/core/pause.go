package core

import (
	"fmt"
	"slices"
	"time"
)

// The leader's rules for a service that its guard has paused, see docs/dev/decisions/0047-pause.md.

const (
	// MaxPause is how long a service stays paused before its guard kills it. MariaDB aborts if a thread has waited ten
	// minutes for a latch, and Ceph needs some of that time to respond again.
	MaxPause = 8 * time.Minute
	// holderReturnTime is how much later than the others a holder may be heard after all nodes had lost contact. The
	// ports of a switch come up one by one, and addresses have to be resolved again.
	holderReturnTime = 10 * time.Second
)

// StoppedAtLeaseEnd is the reason that a holder reports for a run that its guard has killed. The history stores it, so
// it must not change.
const StoppedAtLeaseEnd = "stopped: its lease has ended"

// MayContinue reports whether the paused run of a service's grant may continue.
//
// I3, I8: a fence that has failed and was closed counts too. It may have cut off the storage, and its proofs say that
// the run is over.
func (s *State) MayContinue(name ServiceName) bool {
	g := s.Services[name].Grant
	if !s.LeaseRenewable(name) || g.isEnding() {
		return false
	}
	isThisGrant := func(t Target) bool { return t.Service == name && t.Epoch == g.Epoch }
	return !slices.ContainsFunc(s.Fences, func(f Fence) bool { return slices.ContainsFunc(f.Targets, isThisGrant) })
}

// awaitsHolder reports whether a silent holder gets more time, because this leader has only just come into contact with
// a majority. Its service is paused, and would continue. A proof needs no fence, and so does not wait for this.
func (d *decider) awaitsHolder(v NodeView) bool {
	ago, wasLost := d.quorumReturned()
	hasNewQuorum := wasLost && ago < holderReturnTime
	hasNewContact := v.NeverHeard && v.Silent < holderReturnTime
	return hasNewQuorum || hasNewContact
}

// ReleaseUnrenewed returns the order to release a service that stays paused although the leader renews its lease. It
// returns false if the service should stay, because it can still continue where it is.
func ReleaseUnrenewed(s State, v View, now Time, paused Target) (Release, bool) {
	g := s.grantOf(paused)
	if g == nil || s.Maintenance.On || !s.MayContinue(paused.Service) || !v.Nodes[g.Node].isOnlineWith(g.BootID) {
		return Release{}, false
	}
	d := &decider{s: s, v: v, now: max(now, s.Now)}
	found, _ := d.candidates(s.Services[paused.Service], g.Node)
	return Release{
		Service: paused.Service, Epoch: g.Epoch, Cause: CauseRelocate, AvoidNode: true,
		Reason: fmt.Sprintf("it is paused, because the leader's acknowledgements do not reach %s", g.Node),
		Facts:  &EventFacts{What: WhatReleasedForFailure},
	}, len(found) > 0
}

// countsAsFailure reports whether the end of a run leads to a back-off, and counts against its node. An expired lease
// says nothing about the service, and usually nothing about the node.
func (s *State) countsAsFailure(reason string) bool {
	return s.countsExpiredLeases() || reason != StoppedAtLeaseEnd
}

// pauseOutage returns the outage for a pause after which the service has continued. It returns false if the history has
// that outage, or does not reach back to it.
func (s *State) pauseOutage(end LeaseEnd) (AddOutage, bool) {
	// The holder reports the length to the nanosecond, which identifies the pause. Its cluster time differs between leaders.
	isRecorded := slices.ContainsFunc(s.History, func(e Event) bool {
		isOfGrant := e.Kind == EventOutage && e.Service == end.Service && e.Epoch == end.Epoch
		return isOfGrant && e.Phases != nil && e.Phases.Detect == end.PausedFor
	})
	if isRecorded || !s.historyReaches(end.At) || s.Spec.Service(end.Service) == nil {
		return AddOutage{}, false
	}
	const detail = "no leader with a quorum renewed its lease"
	return AddOutage{
		Service: end.Service, Node: end.Node, Epoch: end.Epoch, Phases: Phases{Detect: end.PausedFor},
		Reason: fmt.Sprintf("paused for %s: %s; continues on %s", end.PausedFor.Round(100*time.Millisecond), detail, end.Node),
		Facts:  &EventFacts{What: WhatPauseEnded, Duration: end.PausedFor, Detail: detail},
	}, true
}
