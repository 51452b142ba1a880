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
)

// PowerOnAttempt is the last order to power on a node that a fence powered off.
type PowerOnAttempt struct {
	By      NodeName // node that carries it out
	Attempt int
	At      Time
}

// PowerOn orders that a node is switched on again after keepone powered it off. The node comes back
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
	n.addEvent(Event{Kind: EventFence, Node: f.Node, Fence: f.ID, Reason: fmt.Sprintf("power-on ordered by %s", c.By)})
	return nil
}

// powerOnVeto returns why the fence's node must not be switched on now, or "".
func (s *State) powerOnVeto(f Fence) string {
	node := s.Nodes[f.Node]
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
	case f.State != FenceConfirmed || node.BootID != f.BootID || node.State != NodeFenced:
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

// powerOnNodes orders power-on for nodes that keepone powered off.
func (d *decider) powerOnNodes() {
	if !d.s.Spec.PowerOn {
		return
	}
	for _, f := range d.s.Fences {
		attempt := 0
		if f.PowerOn != nil {
			attempt = f.PowerOn.Attempt
		}
		if by := d.executors(f); f.State == FenceConfirmed && len(by) > 0 && !d.shouldStayOff(f) {
			d.propose(PowerOn{Fence: f.ID, By: by[attempt%len(by)]})
		}
	}
}

// shouldStayOff reports whether an operator or Pacemaker wanted the node off, or it had to be
// powered off twice within an hour. powerOnVeto checks the same by requests and power-offs, which
// State forgets after some time.
func (d *decider) shouldStayOff(f Fence) bool {
	if f.WholeNode && f.Request != 0 {
		return true
	}
	return slices.ContainsFunc(d.s.Fences, func(old Fence) bool {
		isEarlier := old.Node == f.Node && old.ID < f.ID
		wasOff := old.PowerOn != nil || (old.WholeNode && old.State == FenceConfirmed)
		return isEarlier && wasOff && f.Ordered.Sub(old.Closed) < powerOffWindow
	})
}

// ShouldPowerOn reports whether the node by has to carry out the fence's power-on order now. A
// daemon that starts ignores an old order, because somebody may have switched the node off since.
func (s *State) ShouldPowerOn(by NodeName, f Fence, now Time) bool {
	node := s.Nodes[f.Node]
	if f.PowerOn == nil || f.PowerOn.By != by {
		return false
	}
	isStillFenced := node.BootID == f.BootID && node.State == NodeFenced
	return isStillFenced && now.Sub(f.PowerOn.At) < powerOnInterval
}
