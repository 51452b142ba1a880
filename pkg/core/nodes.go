package core

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
)

// SetNodeState records the state of a node's boot as the leader observes it.
type SetNodeState struct {
	Node          NodeName
	BootID        BootID
	State         NodeState
	LastHeartbeat Time // if the node is silent
	Reason        string
}

// Kind implements Command.
func (SetNodeState) Kind() string { return "SetNodeState" }

func (c SetNodeState) apply(n *nextState) error {
	node, ok := n.Nodes[c.Node]
	switch {
	case !ok:
		return fmt.Errorf("node %q: %w", c.Node, ErrUnknown)
	case node.BootID != c.BootID:
		return ErrStale
	case node.State == NodeFenced:
		return fmt.Errorf("this boot of %q is fenced; the node has to reboot: %w", c.Node, ErrRefused)
	case !slices.Contains([]NodeState{NodeOnline, NodeSuspect, NodeDown}, c.State):
		return fmt.Errorf("the leader can't set the node state %q: %w", c.State, ErrRefused)
	}
	was := node.State
	switch {
	case c.State == NodeOnline:
		node.LastHeartbeat = 0
	case was == NodeOnline || node.LastHeartbeat == 0:
		// The node has just fallen silent. A time that was recorded for an earlier boot is replaced.
		node.LastHeartbeat = c.LastHeartbeat
	}
	node.State = c.State
	node.Since = n.Now
	node.Reason = c.Reason
	n.Nodes[c.Node] = node
	n.addEvent(Event{Kind: EventNode, Node: c.Node, Reason: fmt.Sprintf("%s → %s: %s", was, c.State, c.Reason), Facts: c.facts(n.Now)})
	return nil
}

func (c SetNodeState) facts(now Time) *EventFacts {
	if c.State == NodeOnline {
		return &EventFacts{What: WhatNodeHeard, State: c.State}
	}
	return &EventFacts{What: WhatNodeChanged, State: c.State, Duration: durationBetween(c.LastHeartbeat, now), Detail: c.Reason}
}

// ReasonBooted is Node.Reason after a boot. State stores this string, so it must not change.
const ReasonBooted = "booted"

// Boot records that a node runs another boot. The grants of the old boot remain until it is proven
// harmless (I3).
type Boot struct {
	Node   NodeName
	BootID BootID
}

// Kind implements Command.
func (Boot) Kind() string { return "Boot" }

func (c Boot) apply(n *nextState) error {
	node, ok := n.Nodes[c.Node]
	switch {
	case !ok:
		return fmt.Errorf("node %q: %w", c.Node, ErrUnknown)
	case c.BootID == "" || node.BootID == c.BootID:
		return ErrStale
	}
	for _, f := range n.Fences {
		if f.BootID == c.BootID && f.hasNodeProof() {
			return fmt.Errorf("this boot of %q is proven off: %w", c.Node, ErrRefused)
		}
	}
	n.Fences = slices.Clone(n.Fences)
	for i := range n.Fences {
		if n.Fences[i].Node == c.Node && n.Fences[i].BootID != c.BootID && n.Fences[i].Open() {
			n.Fences[i].MayPowerOff = false // a power-off would hit the new boot
		}
	}
	heard := node.LastHeartbeat
	if node.State == NodeOnline || heard == 0 {
		heard = n.Now
	}
	if node.State == NodeOnline {
		// the last boot was online until it ended; an earlier silence is already in the history
		node.LastHeartbeat = 0
	}
	node.BootID = c.BootID
	node.State = NodeOnline
	node.Since = n.Now
	node.Reason = ReasonBooted
	node.Watchdog = 0
	n.Nodes[c.Node] = node
	n.updateMachine(c.Node, func(m *Machine) {
		m.Booted = n.Now
		m.Heard = heard
	})
	n.addEvent(Event{
		Kind: EventNode, Node: c.Node, Reason: "online: booted",
		Facts: &EventFacts{What: WhatNodeBooted, State: NodeOnline},
	})
	return nil
}

// NodeFromHostName returns the node's name in the cluster document for a host name of corosync or
// Pacemaker. It removes the domain and capital letters, which the document does not allow. It
// returns an address unchanged.
func NodeFromHostName(host string) NodeName {
	if _, err := netip.ParseAddr(host); err == nil {
		return NodeName(host)
	}
	name, _, _ := strings.Cut(host, ".")
	if name == "" { // not a host name: returned unchanged for the caller's error message
		return NodeName(host)
	}
	return NodeName(strings.ToLower(name))
}

// Machine records the last boot and the last proof of a node or standalone host. The history and the closed fences
// are trimmed, and a host may need these facts for longer.
type Machine struct {
	Booted Time  `json:",omitempty"` // when keepone saw its last boot begin
	Proof  Proof `json:",omitzero"`  // the newest one for the whole machine
	// Heard is the last heartbeat before that boot or proof. 0: the machine sends none.
	Heard Time `json:",omitempty"`
}

// LastDown returns when the machine was last proven off or booted. Nothing that was started on it
// before runs there any more. Zero: not known.
func (m Machine) LastDown() Time { return max(m.Booted, m.Proof.At) }

// updateMachine changes the record of a machine, and removes the records of machines that have left the cluster.
func (n *nextState) updateMachine(name NodeName, change func(*Machine)) {
	if !n.recordsMachines() {
		return
	}
	all := maps.Clone(n.Machines)
	if all == nil {
		all = map[NodeName]Machine{}
	}
	maps.DeleteFunc(all, func(name NodeName, _ Machine) bool {
		return !n.hasMachine(name)
	})
	m := all[name]
	change(&m)
	all[name] = m
	n.Machines = all
}
