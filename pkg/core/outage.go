package core

import (
	"fmt"
	"slices"
	"time"
)

// EventOutage is the kind of event that reports how long users waited because no leader renewed a
// service's lease.
const EventOutage EventKind = "outage"

// LeaseEnd records that a guard stopped or paused a service at the end of its lease. No leader with a quorum
// had renewed it.
type LeaseEnd struct {
	Service ServiceName
	Node    NodeName
	Epoch   Epoch
	At      Time
	// PausedFor is the length of the pause if the same run has continued, and otherwise 0.
	PausedFor time.Duration
}

// AddOutage adds an outage to the history after it has ended. It changes nothing else.
type AddOutage struct {
	Service ServiceName
	Node    NodeName // where the service answers again
	Epoch   Epoch    // of the grant there
	Reason  string
	Phases  Phases      // Detect is the time without a grant
	Facts   *EventFacts `json:",omitempty"` // see WithFacts
}

// Kind implements Command.
func (AddOutage) Kind() string { return "AddOutage" }

func (c AddOutage) apply(n *nextState) error {
	if !n.recordsOutages() {
		return ErrLevel
	}
	if _, err := n.service(c.Service); err != nil {
		return err
	}
	phases := c.Phases
	n.addProposedEvent(Event{Kind: EventOutage, Service: c.Service, Node: c.Node, Epoch: c.Epoch, Reason: c.Reason, Phases: &phases, Facts: c.Facts})
	return nil
}

// Outages returns the outages for lack of a quorum that have ended and are not in the history yet. Each
// one starts with one of ends, and lasts until the service continues, or responds under its next grant. These are the
// only outages that the history can't show by itself, because nothing is committed without a quorum.
func Outages(s State, ends []LeaseEnd) []AddOutage {
	var list []AddOutage
	for _, end := range ends {
		if end.PausedFor > 0 {
			if outage, isNew := s.pauseOutage(end); isNew {
				list = append(list, outage)
			}
			continue
		}
		if back, ok := s.answerAfter(end); ok {
			list = append(list, s.outage(end, back))
		}
	}
	return list
}

// answerAfter returns the event for the first answer of the service after the end of a lease. It
// returns false if there is none yet, or if an operator had stopped the service. It also returns
// false if the history already has the outage or does not reach back to it, or if a failover event
// covers all of it: a failover counts from the last heartbeat of the old holder.
func (s *State) answerAfter(end LeaseEnd) (Event, bool) {
	var back Event
	if !s.historyReaches(end.At) {
		return back, false
	}
	for _, e := range s.History {
		if e.Service != end.Service || e.At < end.At {
			continue
		}
		if back.ID == 0 && e.isAboutStopRequest() {
			return back, false
		}
		if e.Epoch <= end.Epoch || e.Phases == nil {
			continue
		}
		if e.Kind == EventOutage {
			return back, false
		}
		if e.Kind != EventPromoted && back.ID == 0 {
			back = e
		}
	}
	isCoveredByFailover := back.Kind == EventFailover && back.Phases.Total() >= back.At.Sub(end.At)
	return back, back.ID != 0 && !isCoveredByFailover && !s.endedByFence(end)
}

// historyReaches reports whether no event since the given time has left the history.
func (s *State) historyReaches(at Time) bool {
	// A leader that has booted continues the cluster time of the last entry, so the time may be before all events.
	start, isTrimmed := s.HistoryStart()
	return !isTrimmed || start.At <= at
}

// endedByFence reports whether the lease ended because the holder was being fenced, and not for lack
// of a leader.
func (s *State) endedByFence(end LeaseEnd) bool {
	return slices.ContainsFunc(s.Fences, func(f Fence) bool {
		return f.Ordered <= end.At && slices.ContainsFunc(f.Targets, func(t Target) bool { return t.Service == end.Service && t.Epoch == end.Epoch })
	})
}

// outage returns the outage, with the time from the end of the lease to the answer split into
// phases.
func (s *State) outage(end LeaseEnd, back Event) AddOutage {
	up := Phases{Storage: back.Phases.Storage, Start: back.Phases.Start, Probe: back.Phases.Probe}
	waited := back.At.Sub(end.At)
	up.Detect = max(0, waited-up.Total())
	on := back.To
	if on == "" {
		on = back.Node
	}
	detail := fmt.Sprintf("no leader with a quorum renewed the lease of %s, and its guard stopped %s", end.Node, end.Service)
	return AddOutage{
		Service: end.Service, Node: on, Epoch: back.Epoch, Phases: up,
		Reason: fmt.Sprintf("users waited %s: %s; answers on %s", waited.Round(100*time.Millisecond), detail, on),
		Facts:  &EventFacts{What: WhatQuorumRestored, Duration: waited, Detail: detail},
	}
}
