package core

import (
	"fmt"
	"maps"
	"slices"
)

// Release orders the holder to stop and vacate the service.
type Release struct {
	Service   ServiceName
	Epoch     Epoch
	Cause     Cause // cause of the next grant
	Reason    string
	AvoidNode bool // avoid this node for one restart window
	// To is the node that should get the service next. The event shows it.
	To    NodeName    `json:",omitempty"`
	Facts *EventFacts `json:",omitempty"` // see WithFacts
}

// Kind implements Command.
func (Release) Kind() string { return "Release" }

func (c Release) apply(n *nextState) error {
	svc, err := n.grantedService(c.Service, c.Epoch)
	if err != nil {
		return err
	}
	g := svc.Grant
	if g.isEnding() {
		return fmt.Errorf("the grant is %s already: %w", g.Phase, ErrStale)
	}
	g.Phase = PhaseReleasing
	g.Since = n.Now
	g.ReleaseReason = c.Reason
	if c.Cause == CauseStart || !svc.transferPending() {
		svc.LastGrant = LastGrant{Node: g.Node, Cause: c.Cause, Times: Times{ReleaseOrdered: n.Now}}
	}
	svc.LastGrant.NextHolder = c.To
	if spec := n.Spec.Service(c.Service); c.AvoidNode && spec != nil {
		svc = svc.avoidNode(g.Node, n.Now.Add(spec.Restart.Window))
	}
	n.putService(svc)
	n.addProposedEvent(Event{Kind: EventRelease, Service: c.Service, Node: g.Node, Epoch: c.Epoch, Reason: c.Reason, Facts: c.Facts})
	return nil
}

// movePending reports whether a requested move still waits for the service's grant to end.
func (svc Service) movePending() bool {
	return svc.Move != nil && svc.Grant != nil && svc.Grant.Epoch == svc.Move.Epoch
}

// failoverPending reports whether an operator has declared the holder of the current grant lost.
func (svc Service) failoverPending() bool {
	return svc.movePending() && svc.Move.FenceHolder
}

// isEnding reports whether the holder was ordered to release the service, or has contained it.
func (g *Grant) isEnding() bool {
	return g.Phase == PhaseReleasing || g.Phase == PhaseContained
}

// transferPending reports whether the service has not passed its probes since it was moved or lost. The next
// grant then keeps the cause and times of the transfer, so that its event covers the whole transfer.
func (svc Service) transferPending() bool {
	return !svc.Grant.Answered && svc.Grant.Cause != CauseStart
}

// avoidNode returns the service with the node avoided until the given time.
func (svc Service) avoidNode(node NodeName, until Time) Service {
	svc.AvoidUntil = maps.Clone(svc.AvoidUntil)
	if svc.AvoidUntil == nil {
		svc.AvoidUntil = map[NodeName]Time{}
	}
	svc.AvoidUntil[node] = until
	return svc
}

// Vacated is the holder's report that nothing of the grant is left on it: the service is contained,
// unmounted and unmapped, without an I/O error or a timeout.
type Vacated struct {
	Service ServiceName
	Epoch   Epoch
	BootID  BootID
	Failure string // why the activation failed, if it did
}

// Kind implements Command.
func (Vacated) Kind() string { return "Vacated" }

func (c Vacated) apply(n *nextState) error {
	// I3: only the boot that has the grant can report this
	svc, err := n.serviceHeldBy(c.Service, c.Epoch, c.BootID)
	if err != nil {
		return err
	}
	g := svc.Grant
	switch {
	case g.Phase == PhaseReleasing && svc.LastGrant.Node == g.Node:
		svc.LastGrant.Times.Vacated = n.Now
	case !svc.transferPending():
		svc.LastGrant = LastGrant{Node: g.Node, Cause: CauseStart, Times: Times{Vacated: n.Now}}
	}
	svc.Grant = nil
	n.putService(n.addActivationFailure(svc, g.Node, c.Failure))
	n.addEvent(Event{Kind: EventVacated, Service: c.Service, Node: g.Node, Epoch: c.Epoch, Reason: "vacated " + string(g.Node)})
	return nil
}

// addActivationFailure records a failed activation and avoids the node for one restart window. It
// does nothing if failure is empty.
func (n *nextState) addActivationFailure(svc Service, node NodeName, failure string) Service {
	spec := n.Spec.Service(svc.Name)
	if failure == "" || spec == nil {
		return svc
	}
	svc = n.addFailure(svc, node, failure)
	if !n.countsAsFailure(failure) {
		return svc
	}
	return svc.avoidNode(node, n.Now.Add(spec.Restart.Window))
}

// Contained is the holder's report that nothing of the service runs there, but that it could not be
// vacated. For a grant that is contained already, it only adds SharesWritten.
type Contained struct {
	Service ServiceName
	Epoch   Epoch
	BootID  BootID
	Reason  string
	Failure string `json:",omitempty"` // why the activation failed, if it did
	// SharesWritten means that all processes have exited, and that the kernel has written their data to the shares.
	SharesWritten bool `json:",omitempty"`
}

// Kind implements Command.
func (Contained) Kind() string { return "Contained" }

func (c Contained) apply(n *nextState) error {
	svc, err := n.serviceHeldBy(c.Service, c.Epoch, c.BootID)
	if err != nil {
		return err
	}
	if svc.Grant.Phase == PhaseContained {
		if svc.Grant.SharesWritten || !c.SharesWritten {
			return ErrStale
		}
		svc.Grant.SharesWritten = true
		n.putService(svc)
		return nil
	}
	svc.Grant.SharesWritten = c.SharesWritten
	svc.Grant.Phase, svc.Grant.Since = PhaseContained, n.Now
	n.putService(n.addActivationFailure(svc, svc.Grant.Node, c.Failure))
	n.addEvent(Event{Kind: EventContained, Service: c.Service, Node: svc.Grant.Node, Epoch: c.Epoch, Reason: c.Reason})
	return nil
}

// EndLostGrant ends the grant of a fenced boot. Its storage clients are kept in State, and the next
// holder cuts them off again, because a BMC may have been wrong.
type EndLostGrant struct {
	Service ServiceName
	Epoch   Epoch
}

// Kind implements Command.
func (EndLostGrant) Kind() string { return "EndLostGrant" }

// apply returns an error unless the policy accepts the proofs for this boot and grant (I3).
func (c EndLostGrant) apply(n *nextState) error {
	svc, err := n.grantedService(c.Service, c.Epoch)
	if err != nil {
		return err
	}
	proof, ok := n.FencedOff(svc)
	if !ok {
		return fmt.Errorf("service %q on %s: %w", c.Service, svc.Grant.Node, ErrUnproven)
	}
	g := svc.Grant
	svc.LostClients = append(slices.Clone(svc.LostClients), Client{
		Node: g.Node, BootID: g.BootID, Epoch: g.Epoch, Addresses: g.Clients,
	})
	times := n.fenceTimes(g.BootID)
	times.Proven = n.Now
	svc.LastGrant = LastGrant{Node: g.Node, Cause: CauseFailover, Proof: proof, Times: times}
	svc.Grant = nil
	n.putService(svc)
	return nil
}

// fenceTimes returns the times of the newest fence of the boot.
func (s *State) fenceTimes(boot BootID) Times {
	var t Times
	for _, f := range s.Fences {
		if f.BootID == boot {
			t = Times{LastHeartbeat: f.LastHeartbeat, FenceOrdered: f.Ordered}
		}
	}
	return t
}
