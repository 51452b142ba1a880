package core

import (
	"fmt"
	"slices"
	"time"
)

const (
	// maxPowerOns is how often power-on is ordered after one fence. powerOnInterval is the time
	// that a BMC has for each order.
	maxPowerOns     = 3
	powerOnInterval = time.Minute
	// maxProofUse is how long a machine stays off after its proof, so that its VMs can start elsewhere. It races
	// OpenNebula's host hook, which runs five minutes after the loss, and a scheduler that may be blocked for five more.
	maxProofUse = 15 * time.Minute
)

// powerOnOrdered is the prefix of the reason of an event. State stores it, so it must not change.
const powerOnOrdered = "power-on ordered by "

// PowerOnAttempt is the last order to power on a node or standalone host that a fence powered off.
type PowerOnAttempt struct {
	By      NodeName // node that carries it out
	Attempt int
	At      Time
}

// PowerOn orders that a node or standalone host is switched on again after keepone powered it off. A node comes back
// with another boot, and gets no grant before it is clean.
type PowerOn struct {
	Fence uint64
	By    NodeName
}

// Kind implements Command.
func (PowerOn) Kind() string { return "PowerOn" }

func (c PowerOn) apply(n *nextState) error {
	f, err := n.fence(c.Fence)
	if err != nil {
		return err
	}
	if why := n.powerOnVeto(f); why != "" {
		return fmt.Errorf("%s is not powered on: %s: %w", f.Node, why, ErrRefused)
	}
	on := PowerOnAttempt{By: c.By, Attempt: 1, At: n.Now}
	if f.PowerOn != nil {
		on.Attempt += f.PowerOn.Attempt
	}
	f.PowerOn = &on
	n.putFence(f)
	n.addEvent(Event{
		Kind: EventFence, Node: f.Node, Fence: f.ID, Reason: powerOnOrdered + string(c.By),
		Facts: &EventFacts{What: WhatPowerOnOrdered, By: string(c.By)},
	})
	return nil
}

// powerOnVeto returns why the fence's node must not be switched on now, or "".
func (s *State) powerOnVeto(f Fence) string {
	boots := map[BootID]bool{}
	for _, earlier := range s.PowerOffs {
		if earlier.Node == f.Node && s.Now.Sub(earlier.At) < powerOffWindow {
			boots[earlier.BootID] = true
		}
	}
	switch {
	case !s.Spec.PowerOn || s.managed():
		return "the cluster document does not enable power_on"
	case s.Maintenance.On:
		return "maintenance"
	case f.State != FenceConfirmed || !s.isStillFenced(f):
		return "it is not fenced, or is back"
	case !s.powerOffStarted(f):
		return "keepone did not power it off"
	case slices.ContainsFunc(s.Requests, func(r Request) bool { return r.Kind == RequestFence && r.BootID == f.BootID }):
		return "it was powered off on request"
	case len(boots) > 1:
		return "it was powered off twice within an hour"
	case f.PowerOn != nil && (f.PowerOn.Attempt >= maxPowerOns || s.Now.Sub(f.PowerOn.At) < powerOnInterval):
		return "a power-on was already requested"
	}
	return ""
}

// isStillFenced reports whether the machine has not booted since the fence, as far as Apply can tell. The boots of a
// standalone host are unknown, so only a later power-off shows one.
func (s *State) isStillFenced(f Fence) bool {
	if !f.BootID.isStandaloneHost() {
		node := s.Nodes[f.Node]
		return node.BootID == f.BootID && node.State == NodeFenced
	}
	if !s.powersOnHosts() || s.Spec.Host(f.Node) == nil {
		return false
	}
	return !slices.ContainsFunc(s.PowerOffs, func(later PowerOff) bool { return later.Node == f.Node && later.Fence > f.ID })
}

// wasOnSince reports whether the machine has been on since the fence. If it is off again, somebody has switched it off.
func (s *State) wasOnSince(f Fence) bool {
	proof, _ := s.lastNodeProof(f.BootID)
	row, has := s.Tables[TableRefutedProofs][string(f.Node)]
	return has && row.At >= min(proof.At, f.Closed)
}

// powerOnNodes orders power-on for the nodes and standalone hosts that keepone powered off.
func (d *decider) powerOnNodes() {
	if !d.s.Spec.PowerOn {
		return
	}
	for _, f := range d.s.Fences {
		if !d.s.wantsPowerOn(f) || d.s.isProofInUse(d.v, f, d.now) {
			continue
		}
		attempt := 0
		if f.PowerOn != nil {
			attempt = f.PowerOn.Attempt
		}
		if by := d.executors(f); len(by) > 0 {
			d.propose(PowerOn{Fence: f.ID, By: by[attempt%len(by)]})
		}
	}
}

// wantsPowerOn reports whether the fence has left a machine off that should run again.
func (s *State) wantsPowerOn(f Fence) bool {
	if f.State != FenceConfirmed || !s.isStillFenced(f) || s.wasOnSince(f) {
		return false
	}
	return !s.isWantedOff(f) && !s.wasOffBefore(f)
}

// isWantedOff reports whether an operator or Pacemaker wanted the machine off, at the time of the fence or since. A
// request that State has forgotten counts as theirs.
func (s *State) isWantedOff(f Fence) bool {
	if f.WholeNode && f.Request != 0 && !s.isOnlyForFrontEnd(f) {
		return true
	}
	return slices.ContainsFunc(s.Requests, func(r Request) bool {
		keepsOff := r.Kind == RequestFence || r.Kind == RequestFenceConfirm
		return keepsOff && r.Node == f.Node && r.At >= f.Ordered
	})
}

// wasOffBefore reports whether the machine had to be powered off twice within an hour, or has not booted after a power-on.
// powerOnVeto checks the former by the power-offs, which State forgets after some time.
func (s *State) wasOffBefore(f Fence) bool {
	return slices.ContainsFunc(s.Fences, func(old Fence) bool {
		isEarlier := old.Node == f.Node && old.ID < f.ID
		wasOff := old.PowerOn != nil || (old.WholeNode && old.State == FenceConfirmed)
		stillCounts := old.BootID == f.BootID || f.Ordered.Sub(old.Closed) < powerOffWindow
		return isEarlier && wasOff && stillCounts
	})
}

// OwnPowerOn returns when a node came on that keepone has powered on after its last proof, and that has not been heard since.
// keepone may power such a node off again, because its own order has refuted the proof that the node's VMs need. A node that
// somebody else has switched on is left to them (I10).
func (s *State) OwnPowerOn(name NodeName) (cameOn Time, isOwn bool) {
	node, isNode := s.Nodes[name]
	proof, isProven := s.LastProof(name)
	if !isNode || !isProven || s.storedRefutation(name, proof) != RefutedByPower {
		return 0, false
	}
	cameOn = s.Tables[TableRefutedProofs][string(name)].At
	return cameOn, slices.ContainsFunc(s.Fences, func(f Fence) bool {
		if f.BootID != node.BootID || f.PowerOn == nil {
			return false
		}
		return f.PowerOn.At >= proof.At && cameOn.Sub(f.PowerOn.At) < slowBootTime
	})
}

// awaitsBoot reports whether keepone has powered a node on after the proof about its last known boot.
func (d *decider) awaitsBoot(name NodeName, boot BootID) bool {
	_, isOwn := d.s.OwnPowerOn(name)
	return isOwn && !d.hasRebooted(name, boot)
}

// isProofInUse reports whether the power-on has to wait for the machine's VMs. A BMC that reports on refutes the proof
// with which they start elsewhere (I3), and they would wait until the machine has booted, or has failed to.
func (s *State) isProofInUse(v View, f Fence, now Time) bool {
	_, isRequested := s.OpenHostFence(f.Node)
	return now.Sub(f.Closed) < maxProofUse && (isRequested || slices.Contains(v.ProofsInUse, f.Node))
}

// PendingPowerOn returns the time by which keepone will power on a machine that it has powered off. It returns false if
// the machine stays off, or if the power-on was ordered already.
func (s *State) PendingPowerOn(name NodeName) (latest Time, isPending bool) {
	for _, f := range s.Fences {
		if f.Node != name || f.PowerOn != nil {
			continue
		}
		if s.wantsPowerOn(f) && s.powerOnVeto(f) == "" {
			return f.Closed.Add(maxProofUse), true
		}
	}
	return 0, false
}

// ShouldPowerOn reports whether the node by has to carry out the fence's power-on order now. A
// daemon that starts ignores an old order, because somebody may have switched the node off since.
func (s *State) ShouldPowerOn(by NodeName, f Fence, now Time) bool {
	if f.PowerOn == nil || f.PowerOn.By != by {
		return false
	}
	isStillFenced := s.isStillFenced(f)
	return isStillFenced && now.Sub(f.PowerOn.At) < powerOnInterval
}

// IsBeingPoweredOff reports whether a fence has just ordered the power-off of a machine, and waits for the proof.
func (s *State) IsBeingPoweredOff(name NodeName, now Time) bool {
	return slices.ContainsFunc(s.Fences, func(f Fence) bool { return f.Node == name && f.Open() && s.isGoingDown(f, now) })
}

// CanPowerOn reports whether keepone has a device that starts a machine which is off. Outlets start it only if they are
// off themselves, and they stay on when their machine shuts down.
func (s *State) CanPowerOn(name NodeName) bool {
	machine := s.Spec.Machine(name)
	if machine == nil || !machine.CanBeSwitchedOn() {
		return false
	}
	proof, proven := s.LastProof(name)
	outletsAreOff := proven && proof.Kind == ProofBMCOff
	return machine.WakeOnLAN != "" || !s.Spec.hasOnlyOutlets(name) || outletsAreOff
}

// PowerOnEvent returns the command that records an operator's order to power a machine on.
func PowerOnEvent(name NodeName, by string) AddEvent {
	return AddEvent{EventKind: EventFence, Node: name, Reason: powerOnOrdered + by, Facts: &EventFacts{What: WhatPowerOnOrdered, By: by}}
}

// isPowerOn reports whether the command is a PowerOnEvent.
func (c AddEvent) isPowerOn() bool {
	return c.EventKind == EventFence && c.Facts != nil && c.Facts.What == WhatPowerOnOrdered
}
