package core

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Limits for power-offs that no operator requested.
const (
	DefaultPowerOffLimit = 3 // nodes per hour, if the cluster document has no limit
	powerOffWindow       = time.Hour
	// duration of an attempt: another node may still be going down
	powerOffDuration = 15 * time.Second
	maxPowerOffs     = 64
)

// FenceAgent is the name of keepone's fence agent. Request.By has this prefix in requests of Pacemaker.
const FenceAgent = "fence_keepone"

// Errors for a power-off that is not allowed now.
var (
	ErrPowerOffLimit = errors.New("power-off limit reached")
	ErrOtherPowerOff = errors.New("another node is being powered off")
)

// PowerOff records that an attempt began to power off a node.
type PowerOff struct {
	Node    NodeName
	BootID  BootID
	Fence   uint64
	Attempt int
	At      Time
}

// StartPowerOff records that an attempt is about to power off its node. It has to be committed
// first. An executor without a quorum therefore can't power off any node, only one node is powered
// off at a time, and the history shows it. Only fences with RecordsPowerOff use it.
type StartPowerOff struct {
	Fence   uint64
	Attempt int
}

// Kind implements Command.
func (StartPowerOff) Kind() string { return "StartPowerOff" }

func (c StartPowerOff) apply(n *nextState) error {
	f, err := n.fence(c.Fence)
	switch {
	case err != nil:
		return err
	case f.State != FenceRequested || f.Attempt != c.Attempt || !f.MayPowerOff:
		return fmt.Errorf("fence %d is %s in attempt %d: %w", f.ID, f.State, f.Attempt, ErrStale)
	case slices.ContainsFunc(n.PowerOffs, func(s PowerOff) bool { return s.Fence == f.ID && s.Attempt == f.Attempt }):
		return nil // a retry after a lost response
	}
	if n.suspendedByMaintenance(f) {
		return fmt.Errorf("fence %d continues after maintenance mode: %w", f.ID, ErrMaintenance)
	}
	if err := n.MayPowerOff(f, n.Now); err != nil {
		return err
	}
	kept := slices.DeleteFunc(slices.Clone(n.PowerOffs), func(s PowerOff) bool { return n.Now.Sub(s.At) >= powerOffWindow })
	kept = append(kept, PowerOff{Node: f.Node, BootID: f.BootID, Fence: f.ID, Attempt: f.Attempt, At: n.Now})
	n.PowerOffs = kept[max(0, len(kept)-maxPowerOffs):]
	reason := fmt.Sprintf("power-off ordered by %s", f.Executor)
	if n.explainsPowerOffs() {
		reason += ": " + n.powerOffReason(f)
	}
	n.addEvent(Event{
		Kind: EventFence, Node: f.Node, Fence: f.ID, Request: f.Request, Reason: reason,
		Facts: &EventFacts{What: WhatPowerOffOrdered, Detail: n.powerOffReason(f)},
	})
	return nil
}

// powerOffReason returns why the fence powers off its node and does not only cut off its storage
// clients.
func (s *State) powerOffReason(f Fence) string {
	for _, r := range s.Requests {
		if f.WholeNode && r.ID == f.Request {
			return "request of " + r.By
		}
	}
	if f.WholeNode {
		return "it may still run without a lease after maintenance mode"
	}
	for _, t := range f.Targets {
		if s.grantOf(t) != nil && s.Spec.PolicyOf(t.Service).needsOff() {
			return fmt.Sprintf("the fencing policy of %s needs it", t.Service)
		}
	}
	if i := slices.IndexFunc(f.Targets, s.AwaitsOutsideProof); i >= 0 {
		return fmt.Sprintf("it may still write to %s", s.OutsideWrites(f.Targets[i].Service))
	}
	if f.CephWaits {
		return "Ceph waits for it, so its storage can't be cut off"
	}
	return fmt.Sprintf("cutting off its storage clients was not enough in attempt %d", f.Attempt-1)
}

// suspendedByMaintenance reports whether maintenance mode suspends the fence. Requested fences
// continue.
func (s *State) suspendedByMaintenance(f Fence) bool {
	return s.Maintenance.On && !f.WholeNode && !s.wantedByOperator(f)
}

// MayPowerOff returns an error if the fence's node must not be powered off now.
func (s *State) MayPowerOff(f Fence, now Time) error {
	for _, earlier := range s.PowerOffs {
		if earlier.BootID != f.BootID && now.Sub(earlier.At) < powerOffDuration && s.openFence(earlier.BootID) != nil {
			return fmt.Errorf("%s: %w", earlier.Node, ErrOtherPowerOff)
		}
	}
	others := s.poweredOffExcept(f.BootID, f.BootID.isStandaloneHost(), now)
	if len(others) >= s.Spec.PowerOffLimit() && !s.wantedByOperator(f) {
		return fmt.Errorf("%w (%s in the last hour): automatic power-off is suspended; `keepone fence %s` powers the node off anyway",
			ErrPowerOffLimit, strings.Join(others, ", "), f.Node)
	}
	return nil
}

// powerOffStarted reports whether an attempt of the fence began to power off its node.
func (s *State) powerOffStarted(f Fence) bool {
	return slices.ContainsFunc(s.PowerOffs, func(earlier PowerOff) bool { return earlier.Fence == f.ID })
}

// isGoingDown reports whether an attempt of the fence ordered a power-off so recently that the node may
// still be heard.
func (s *State) isGoingDown(f Fence, now Time) bool {
	return slices.ContainsFunc(s.PowerOffs, func(earlier PowerOff) bool {
		return earlier.Fence == f.ID && now.Sub(earlier.At) < powerOffDuration
	})
}

// RecentlyPoweredOff returns the nodes that were powered off within the last hour, one entry for
// each boot.
func (s *State) RecentlyPoweredOff(now Time) []string { return s.poweredOffExcept("", false, now) }

// poweredOffExcept returns the nodes, or else the standalone hosts, that were powered off within the last hour, except
// the given boot. The two are counted separately, so that a lost holder can still be powered off after the loss of
// several hosts.
func (s *State) poweredOffExcept(boot BootID, hosts bool, now Time) []string {
	var machines []string
	seen := map[BootID]bool{boot: true}
	for _, earlier := range s.PowerOffs {
		counts := !s.recordsMachines() || earlier.BootID.isStandaloneHost() == hosts
		if counts && !seen[earlier.BootID] && now.Sub(earlier.At) < powerOffWindow {
			seen[earlier.BootID] = true
			machines = append(machines, string(earlier.Node))
		}
	}
	return machines
}

// wantedByOperator reports whether an operator requested the fence of the node, or declared it
// lost.
func (s *State) wantedByOperator(f Fence) bool {
	for _, r := range s.Requests {
		if r.demands(f) && !r.byManager() {
			return true
		}
	}
	return slices.ContainsFunc(f.Targets, func(t Target) bool {
		svc := s.Services[t.Service]
		return svc.failoverPending() && svc.Grant.Epoch == t.Epoch
	})
}

// byManager reports whether the request came from Pacemaker, not from an operator.
func (r Request) byManager() bool { return strings.HasPrefix(r.By, FenceAgent) }

// PowerOffLimit returns how many nodes may be powered off within an hour without an operator's request.
// The same limit applies separately to standalone hosts.
func (s *Spec) PowerOffLimit() int {
	if s.PowerOffsPerHour > 0 {
		return s.PowerOffsPerHour
	}
	return DefaultPowerOffLimit
}
