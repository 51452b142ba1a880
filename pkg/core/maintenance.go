package core

import (
	"fmt"
	"maps"
	"time"
)

// MaxMaintenance limits one period of maintenance mode, so that it expires if an operator forgets it.
const MaxMaintenance = 7 * 24 * time.Hour

func (n *nextState) beginMaintenance(r Request) error {
	switch {
	case n.Maintenance.On && n.Now.Add(r.For) <= n.Maintenance.End:
		return fmt.Errorf("maintenance mode lasts longer than that already; `keepone maintenance off` ends it: %w", ErrRefused)
	case r.For <= 0 || r.For > MaxMaintenance:
		return fmt.Errorf("maintenance mode needs a duration of at most %d days: %w", MaxMaintenance/(24*time.Hour), ErrRefused)
	}
	for _, name := range n.ServiceNames() {
		if move := n.Services[name].Move; move != nil {
			return fmt.Errorf("request %d is moving service %q: wait until it has finished: %w", move.Request, name, ErrRefused)
		}
	}
	t, last := n.Spec.Timing, n.Maintenance
	n.Maintenance = Maintenance{
		On: true, End: n.Now.Add(r.For), LeaselessUntil: n.Now.Add(r.For + t.Lease + t.LeaseMargin),
		Reason: r.By, Accepted: last.Accepted, ManagerSuspended: last.ManagerSuspended || n.managed(),
	}
	if len(last.Accepted) > 0 {
		// I5: a holder that missed the end of the previous period still uses that period's deadline.
		n.Maintenance.LeaselessUntil = max(n.Maintenance.LeaselessUntil, last.LeaselessUntil)
	}
	n.addEvent(Event{
		Kind: EventMaintenance, Request: r.ID, Reason: fmt.Sprintf("on for %s, by %s", r.For, r.By),
		Facts: &EventFacts{What: WhatMaintenanceOn, Duration: r.For, By: r.By},
	})
	return nil
}

// endMaintenance ends maintenance mode. It keeps Accepted: those holders may run without a lease
// until they know of the end.
func (n *nextState) endMaintenance() {
	n.Maintenance.On = false
	n.addEvent(Event{
		Kind: EventMaintenance, Reason: "off",
		Facts: &EventFacts{What: WhatMaintenanceOff},
	})
}

// EndMaintenance ends maintenance mode when its time is over.
type EndMaintenance struct {
	// ManagerResumed: maintenance mode has ended, and the cluster manager has resumed too.
	ManagerResumed bool `json:",omitempty"`
}

// Kind implements Command.
func (EndMaintenance) Kind() string { return "EndMaintenance" }

func (c EndMaintenance) apply(n *nextState) error {
	if c.ManagerResumed {
		if n.Maintenance.On || !n.Maintenance.ManagerSuspended {
			return ErrStale
		}
		n.Maintenance.ManagerSuspended = false
		return nil
	}
	if !n.Maintenance.On || n.Now < n.Maintenance.End {
		return ErrStale
	}
	n.endMaintenance()
	return nil
}

// AcceptMaintenance records that maintenance mode is offered to a node. Only after this command may an
// acknowledgement tell the node's guard about it. From then on the leader must assume that the guard does not enforce
// leases, whatever its heartbeats say (I5). With Ended, it records that the guard knows that maintenance mode has ended.
type AcceptMaintenance struct {
	Node   NodeName
	BootID BootID
	Ended  bool
}

// Kind implements Command.
func (AcceptMaintenance) Kind() string { return "AcceptMaintenance" }

func (c AcceptMaintenance) apply(n *nextState) error {
	offeredTo, wasOffered := n.Maintenance.Accepted[c.Node]
	switch {
	case n.Nodes[c.Node].BootID != c.BootID || c.BootID == "":
		return fmt.Errorf("node %q has rebooted: %w", c.Node, ErrStale)
	case c.Ended && !wasOffered:
		return ErrStale
	case !c.Ended && wasOffered && offeredTo == c.BootID:
		return ErrStale
	case c.Ended == n.Maintenance.On:
		return fmt.Errorf("maintenance is on: %t: %w", n.Maintenance.On, ErrStale)
	}
	accepted := maps.Clone(n.Maintenance.Accepted)
	if accepted == nil {
		accepted = map[NodeName]BootID{}
	}
	if c.Ended {
		delete(accepted, c.Node)
	} else {
		accepted[c.Node] = c.BootID
	}
	n.Maintenance.Accepted = accepted
	return nil
}

// mayRunWithoutLease reports whether the service may run on its holder without a lease. That is the
// case if the holder accepted maintenance mode and may not know of its end (I5).
//
// It ends with proofs that the service's policy accepts. A BMC that the policy does not trust may
// report off for a node that runs. A storage proof can't replace it, because it counts only after
// the end of the lease.
func (s *State) mayRunWithoutLease(svc Service, now Time) bool {
	g := svc.Grant
	if s.Maintenance.Accepted[g.Node] != g.BootID || now >= s.Maintenance.LeaselessUntil {
		return false
	}
	_, gone := s.FencedOff(svc)
	return !gone
}
