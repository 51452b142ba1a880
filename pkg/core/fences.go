package core

import (
	"fmt"
	"slices"
)

// OrderFence orders one fence of a node's boot.
type OrderFence struct {
	Node            NodeName
	BootID          BootID
	Targets         []Target
	Executor        NodeName
	MayPowerOff     bool
	WholeNode       bool
	LastHeartbeat   Time
	Ordered         Time // zero: now; earlier if the proof was read before the order
	Reason          string
	Request         uint64
	RecordsPowerOff bool `json:",omitempty"`
}

// Kind implements Command.
func (OrderFence) Kind() string { return "OrderFence" }

func (c OrderFence) apply(n *nextState) error {
	if !n.hasMachine(c.Node) {
		return fmt.Errorf("node %q: %w", c.Node, ErrUnknown)
	}
	if c.BootID == "" {
		return fmt.Errorf("node %q was never online, so there is nothing to fence: %w", c.Node, ErrRefused)
	}
	if open := n.openFence(c.BootID); open != nil {
		// a node is never powered off twice for one boot
		return fmt.Errorf("fence %d is open for it: %w", open.ID, ErrStale)
	}
	ordered := c.Ordered
	if ordered == 0 {
		ordered = n.Now
	}
	f := Fence{
		ID:              n.newID(),
		Node:            c.Node,
		BootID:          c.BootID,
		Targets:         c.Targets,
		Executor:        c.Executor,
		Attempt:         1,
		Reason:          c.Reason,
		LastHeartbeat:   c.LastHeartbeat,
		Ordered:         ordered,
		AttemptStarted:  n.Now,
		MayPowerOff:     c.MayPowerOff,
		WholeNode:       c.WholeNode,
		State:           FenceRequested,
		Request:         c.Request,
		RecordsPowerOff: c.RecordsPowerOff,
	}
	f.Targets = n.recordLeaseEnds(f, f.Targets)
	n.putFence(f)
	n.addEvent(Event{
		Kind: EventFence, Node: c.Node, Fence: f.ID, Request: c.Request, Reason: "fence requested: " + c.Reason,
		Facts: &EventFacts{What: WhatFenceRequested, Detail: c.Reason},
	})
	return nil
}

// AssignFence starts the next attempt of an open fence.
type AssignFence struct {
	Fence       uint64
	Attempt     int // number of the previous attempt
	Executor    NodeName
	MayPowerOff bool
	Targets     []Target
	// from now on only a proof of node scope confirms the fence
	WholeNode       bool
	Request         uint64 // with WholeNode: the request that needs it
	RecordsPowerOff bool   `json:",omitempty"`
	CephWaits       bool   `json:",omitempty"`
}

// Kind implements Command.
func (AssignFence) Kind() string { return "AssignFence" }

func (c AssignFence) apply(n *nextState) error {
	f, err := n.fence(c.Fence)
	switch {
	case err != nil:
		return err
	case !f.Open() || f.Attempt != c.Attempt:
		return fmt.Errorf("fence %d is %s in attempt %d: %w", f.ID, f.State, f.Attempt, ErrStale)
	}
	f.Attempt++
	f.Targets = n.recordLeaseEnds(f, c.Targets)
	f.State = FenceRequested
	f.Executor = c.Executor
	f.MayPowerOff = c.MayPowerOff
	f.AttemptStarted = n.Now
	f.RecordsPowerOff = c.RecordsPowerOff
	f.CephWaits = c.CephWaits
	if c.WholeNode && !f.WholeNode {
		f.WholeNode, f.Request = true, c.Request
		n.addEvent(Event{
			Kind: EventFence, Node: f.Node, Fence: f.ID, Request: f.Request, Reason: "the fence is now for the whole node",
			Facts: &EventFacts{What: WhatFenceExtended},
		})
	}
	n.putFence(f)
	return nil
}

// ConfirmLeaseEnd records that the leases of these services' grants have ended, as the leader
// calculated it.
type ConfirmLeaseEnd struct {
	Fence    uint64
	Services []ServiceName
}

// Kind implements Command.
func (ConfirmLeaseEnd) Kind() string { return "ConfirmLeaseEnd" }

func (c ConfirmLeaseEnd) apply(n *nextState) error {
	f, err := n.fence(c.Fence)
	switch {
	case err != nil:
		return err
	case !f.Open():
		return ErrStale
	}
	f.Targets = slices.Clone(f.Targets)
	for i := range f.Targets {
		if slices.Contains(c.Services, f.Targets[i].Service) {
			f.Targets[i].LeaseOver = true
		}
	}
	f.Targets = n.recordLeaseEnds(f, f.Targets)
	n.putFence(f)
	return nil
}

// AddProof records a proof. If Fence is 0, the proof was read before any fence was ordered. Then a
// fence is added that is already confirmed.
type AddProof struct {
	Fence         uint64
	Node          NodeName // if Fence is 0
	LastHeartbeat Time     // if Fence is 0
	Ordered       Time     // if Fence is 0: when reading began
	Proof         Proof
}

// Kind implements Command.
func (AddProof) Kind() string { return "AddProof" }

func (c AddProof) apply(n *nextState) error {
	f, err := n.fenceForProof(c)
	if err != nil {
		return err
	}
	p := c.Proof
	p.At = n.Now
	if p.Kind == ProofRebooted && n.Nodes[f.Node].BootID == p.BootID {
		return fmt.Errorf("node %q still runs that boot: %w", f.Node, ErrUnproven) // I3
	}
	if slices.ContainsFunc(f.Proofs, func(q Proof) bool { return q.Kind == p.Kind && q.covers(p.BootID, p.Service, p.Epoch) }) {
		return nil // a retry after a lost response
	}
	f.Proofs = append(f.Proofs, p)
	if f.Open() && n.isSatisfied(f) {
		f.State, f.Closed = FenceConfirmed, n.Now
	}
	n.putFence(f)
	n.addEvent(Event{
		Kind: EventFence, Node: f.Node, Service: p.Service, Epoch: p.Epoch, Fence: f.ID, Proof: p.Kind,
		Request: f.Request, Reason: fmt.Sprintf("%s: %s", p.Kind, p.Reading),
		Facts: &EventFacts{What: WhatProofAdded, Detail: p.Reading},
	})
	if p.Kind.Scope() == ScopeNode {
		if node, member := n.Nodes[f.Node]; !member || node.BootID == p.BootID { // otherwise it has booted since
			n.updateMachine(f.Node, func(m *Machine) {
				m.Proof = p
				m.Heard = max(f.LastHeartbeat, node.LastHeartbeat)
			})
		}
		n.markFenced(f, p)
	}
	return nil
}

// fenceForProof returns the fence that the proof belongs to. The proof must be about the boot that
// is fenced (I3).
func (n *nextState) fenceForProof(c AddProof) (Fence, error) {
	if c.Fence != 0 {
		f, err := n.fence(c.Fence)
		if err != nil {
			return f, err
		}
		return f, n.checkProof(f, c.Proof)
	}
	isConfirmedHost := c.Proof.Kind == ProofHuman && n.fencesHost(Request{Kind: RequestFenceConfirm, Node: c.Node})
	if _, ok := n.Nodes[c.Node]; !ok && !isConfirmedHost {
		return Fence{}, fmt.Errorf("node %q: %w", c.Node, ErrUnknown)
	}
	if c.Proof.BootID == "" || c.Proof.Kind.Scope() != ScopeNode {
		return Fence{}, fmt.Errorf("a %s proof of boot %q needs a fence: %w", c.Proof.Kind, c.Proof.BootID, ErrRefused)
	}
	if open := n.openFence(c.Proof.BootID); open != nil {
		return n.fence(open.ID)
	}
	ordered := c.Ordered
	if ordered == 0 {
		ordered = n.Now
	}
	return Fence{
		ID: n.newID(), Node: c.Node, BootID: c.Proof.BootID, State: FenceConfirmed, Closed: n.Now,
		LastHeartbeat: c.LastHeartbeat, Ordered: ordered, Reason: "evidence", Targets: n.grantsOf(c.Proof.BootID),
	}, nil
}

// checkProof returns an error if the proof does not count for the fence (I3).
func (n *nextState) checkProof(f Fence, p Proof) error {
	switch {
	case f.BootID != p.BootID || f.BootID == "":
		return fmt.Errorf("fence %d is of another boot: %w", f.ID, ErrStale)
	case f.State == FenceObsolete:
		return fmt.Errorf("fence %d is not needed any more: %w", f.ID, ErrStale)
	case p.Kind == ProofStorage && !f.leaseOverFor(p):
		return fmt.Errorf("fence %d: the lease of %q at epoch %d may still be valid: %w", f.ID, p.Service, p.Epoch, ErrUnproven)
	case p.Kind == ProofWatchdog:
		return n.checkWatchdogProof(f, p)
	}
	return nil
}

// hasNodeProof reports whether the fence has a proof of node scope.
func (f Fence) hasNodeProof() bool {
	return slices.ContainsFunc(f.Proofs, func(p Proof) bool { return p.Kind.Scope() == ScopeNode })
}

// leaseOverFor reports whether the lease of the grant that the storage proof is about has ended
// (I3, I5).
func (f Fence) leaseOverFor(p Proof) bool {
	return slices.ContainsFunc(f.Targets, func(t Target) bool {
		return t.Service == p.Service && t.Epoch == p.Epoch && t.LeaseOver
	})
}

// isSatisfied reports whether the fence has the proofs that it was ordered for.
func (n *nextState) isSatisfied(f Fence) bool {
	if f.hasNodeProof() && !n.lacksProof(f) {
		return true
	}
	return !f.WholeNode && len(f.Targets) > 0 && !n.lacksProof(f)
}

// lacksProof reports whether the policy of a target does not accept the proofs yet.
func (n *nextState) lacksProof(f Fence) bool {
	// includes proofs of earlier fences of the boot
	proofs := append(n.proofs(f.BootID), f.Proofs...)
	for _, t := range f.Targets {
		if n.grantOf(t) != nil && !n.isHarmless(n.Services[t.Service], proofs) {
			return true
		}
	}
	return false
}

// markFenced sets the node's state to fenced if the proof is about its current boot.
func (n *nextState) markFenced(f Fence, p Proof) {
	name := f.Node
	node, ok := n.Nodes[name]
	if !ok || node.BootID != p.BootID || node.State == NodeFenced {
		return
	}
	// A node that is powered off while it is online still has the time of an earlier silence. Its next boot would record that one.
	if node.State == NodeOnline && n.Level >= LevelSafeDefaults {
		node.LastHeartbeat = max(node.LastHeartbeat, f.LastHeartbeat)
	}
	node.State, node.Since = NodeFenced, n.Now
	node.Reason = fmt.Sprintf("%s by %s: %s", p.Kind, p.By, p.Reading)
	n.Nodes[name] = node
	n.addEvent(Event{
		Kind: EventNode, Node: name, Proof: p.Kind, Reason: "fenced: " + node.Reason,
		Facts: &EventFacts{What: WhatNodeFenced, State: NodeFenced, Detail: node.Reason},
	})
}

// grantsOf returns the grants of the boot, sorted by service name.
func (s *State) grantsOf(boot BootID) []Target {
	var all []Target
	for _, name := range s.ServiceNames() {
		if g := s.Services[name].Grant; g != nil && g.BootID == boot {
			all = append(all, Target{Service: name, Epoch: g.Epoch})
		}
	}
	return all
}

// EndAttempt records that an attempt ended without enough proof, and the result of each step.
type EndAttempt struct {
	Fence   uint64
	Attempt int
	Note    string
}

// Kind implements Command.
func (EndAttempt) Kind() string { return "EndAttempt" }

func (c EndAttempt) apply(n *nextState) error {
	f, err := n.fence(c.Fence)
	switch {
	case err != nil:
		return err
	case f.State != FenceRequested || f.Attempt != c.Attempt:
		return fmt.Errorf("fence %d is %s in attempt %d: %w", f.ID, f.State, f.Attempt, ErrStale)
	}
	changed := f.Note != c.Note
	f.State, f.Note = FenceFailed, c.Note
	n.putFence(f)
	if changed {
		n.addEvent(Event{
			Kind: EventFence, Node: f.Node, Fence: f.ID, Request: f.Request,
			Reason: fmt.Sprintf("fence failed in attempt %d: %s", f.Attempt, c.Note),
			Facts:  &EventFacts{What: WhatFenceFailed, Attempt: f.Attempt, Detail: c.Note},
		})
	}
	return nil
}

// CloseFence closes an open fence that is not needed any more.
type CloseFence struct {
	Fence  uint64
	Reason string
}

// Kind implements Command.
func (CloseFence) Kind() string { return "CloseFence" }

func (c CloseFence) apply(n *nextState) error {
	f, err := n.fence(c.Fence)
	switch {
	case err != nil:
		return err
	case !f.Open():
		return ErrStale
	}
	f.State = FenceObsolete
	f.Closed = n.Now
	f.Note = c.Reason
	n.putFence(f)
	n.addEvent(Event{
		Kind: EventFence, Node: f.Node, Fence: f.ID, Request: f.Request, Reason: "fence closed: " + c.Reason,
		Facts: &EventFacts{What: WhatFenceClosed, Detail: c.Reason},
	})
	return nil
}
