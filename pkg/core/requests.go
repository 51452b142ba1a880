package core

import (
	"fmt"
	"slices"
	"time"
)

// AddRequest records a request of an operator or of Pacemaker. Its ID is the next NextID.
type AddRequest struct {
	RequestKind RequestKind
	Service     ServiceName
	Node        NodeName
	By          string
	For         time.Duration
	Token       string // random value of the client, to find its request again
	// Operation is the token of the operation that the request is a part of.
	Operation string `json:",omitempty"`
	// Epoch refuses the request if the service has had another grant since.
	Epoch Epoch `json:",omitempty"`
	// Basis refuses the request of a plan if the plan has advanced since.
	Basis RowVersion `json:",omitzero"`
}

// RowVersion identifies the value of a row on which a decision was based.
type RowVersion struct {
	Table   TableName
	Key     string
	Version uint64
}

// IsCurrent reports whether the row still has that value. It returns true for the zero RowVersion.
func (s *State) IsCurrent(r RowVersion) bool { return s.Tables[r.Table][r.Key].Version == r.Version }

// Kind implements Command.
func (AddRequest) Kind() string { return "AddRequest" }

func (c AddRequest) apply(n *nextState) error {
	if !n.acceptsRequest(c) {
		return ErrLevel
	}
	if !n.IsCurrent(c.Basis) {
		return fmt.Errorf("the plan that made this request has changed meanwhile: %w", ErrRefused)
	}
	r := Request{
		ID: n.newID(), Kind: c.RequestKind, Service: c.Service, Node: c.Node, By: c.By, At: n.Now, For: c.For,
		State: RequestOpen, Token: c.Token,
	}
	switch {
	case n.fencesHost(r):
		r.BootID = n.hostBootOf(r)
	case c.RequestKind == RequestFence || c.RequestKind == RequestHostFence:
		r.BootID = n.Nodes[c.Node].BootID
	}
	if err := n.checkNames(r); err != nil {
		return err
	}
	if now := n.Services[c.Service].Epoch; c.Epoch != 0 && c.Epoch != now {
		return fmt.Errorf("service %q has moved meanwhile, and has epoch %d: %w", c.Service, now, ErrRefused)
	}
	if err := n.checkOperations(c); err != nil {
		return err
	}
	n.addEvent(Event{
		Kind: EventRequest, Service: c.Service, Node: c.Node, Request: r.ID,
		Reason: fmt.Sprintf("%s requested by %s", c.RequestKind, c.By),
		Facts:  &EventFacts{What: WhatRequestMade, RequestKind: c.RequestKind, By: c.By},
	})
	answer, err := n.beginRequest(r)
	if err != nil {
		return err
	}
	if answer != "" {
		r = n.closeRequest(r, RequestDone, answer)
	}
	n.supersede(r)
	n.putRequest(r)
	return nil
}

// supersede closes older open requests for the same thing that have no timeout. State keeps all
// open requests, and a client that repeats one every minute would fill it.
func (n *nextState) supersede(r Request) {
	if r.Kind != RequestDrain && r.Kind != RequestStart && r.Kind != RequestMaintenance {
		return
	}
	for _, old := range n.Requests {
		isSame := old.Kind == r.Kind && old.Service == r.Service && old.Node == r.Node
		if old.State == RequestOpen && isSame {
			n.putRequest(n.closeRequest(old, RequestFailed, fmt.Sprintf("replaced by request %d, which repeats it", r.ID)))
		}
	}
}

// checkNames returns an error for unknown nodes and services.
func (n *nextState) checkNames(r Request) error {
	if r.Service != "" {
		if _, ok := n.Services[r.Service]; !ok || n.Spec.Service(r.Service) == nil {
			return fmt.Errorf("service %q: %w; `keepone service list` shows them", r.Service, ErrUnknown)
		}
	}
	if r.Node != "" && !n.fencesHost(r) {
		if _, ok := n.Nodes[r.Node]; !ok {
			// Pacemaker waits for the fence, and starts nothing meanwhile
			if r.Kind == RequestFence && n.managed() {
				return fmt.Errorf("node %q: %w: only members can be fenced; once it is off for sure, `stonith_admin --confirm %s`",
					r.Node, ErrUnknown, r.Node)
			}
			return fmt.Errorf("node %q: %w; `keepone node list` shows them", r.Node, ErrUnknown)
		}
	}
	return nil
}

// beginRequest makes the changes that a request causes at once. It returns an answer if nothing
// else is left to do.
func (n *nextState) beginRequest(r Request) (answer string, err error) {
	switch r.Kind {
	case RequestSwitchover, RequestFailover:
		return "", n.beginMove(r)
	case RequestStart, RequestStop, RequestRestart:
		return "", n.beginService(r)
	case RequestRollback:
		err := n.beginRollback(r)
		n.turnBack(r.Service, TurnRollback)
		return "", err
	case RequestDrain:
		return "", n.setStandby(r, true)
	case RequestUndrain:
		return fmt.Sprintf("%s may host services again", r.Node), n.setStandby(r, false)
	case RequestFence:
		return "", n.beginFence(r)
	case RequestHostFence:
		if n.Services[r.Service].IsTurnedBack() {
			return "", errNotCompared(r.Service)
		}
		return "", n.beginHostFence(r)
	case RequestFenceConfirm:
		return n.confirmFence(r)
	case RequestMaintenance:
		return "", n.beginMaintenance(r)
	case RequestMaintenanceOff:
		if !n.Maintenance.On {
			return "", fmt.Errorf("maintenance mode is off: %w", ErrRefused)
		}
		n.endMaintenance()
		return "maintenance mode is off", nil
	}
	return "", fmt.Errorf("request %q: %w", r.Kind, ErrUnknown)
}

// errMoving returns the refusal of a second move.
func (n *nextState) errMoving(svc Service) error {
	const usualMove = 2 * time.Minute
	at := slices.IndexFunc(n.Requests, func(r Request) bool { return r.ID == svc.Move.Request })
	if at < 0 {
		return fmt.Errorf("request %d is moving it already: %w", svc.Move.Request, ErrRefused)
	}
	first, advice := n.Requests[at], ""
	if svc.Grant != nil && n.Now.Sub(first.At) > usualMove {
		advice = fmt.Sprintf(". If %[1]s hangs, run `keepone fence %[1]s`", svc.Grant.Node)
	}
	return fmt.Errorf("%s is moving it already, with request %d%s: %w", first.By, first.ID, advice, ErrRefused)
}

// beginMove records a requested switchover or failover, or returns why the service can't be moved.
func (n *nextState) beginMove(r Request) error {
	svc, err := n.service(r.Service)
	switch {
	case err != nil:
		return err
	case r.Kind == RequestSwitchover && n.managed():
		return n.refuseForManager(r)
	case n.Maintenance.On:
		return fmt.Errorf("service %q is not moved: %w", r.Service, ErrMaintenance)
	case svc.Move != nil:
		return n.errMoving(svc)
	case svc.Stopped:
		return fmt.Errorf("service %q is stopped; `keepone service start %s` starts it: %w", r.Service, r.Service, ErrRefused)
	case svc.Grant == nil:
		return fmt.Errorf("service %q is not running now; it starts as soon as a node can run it: %w", r.Service, ErrRefused)
	case svc.Grant.Node == r.Node:
		return fmt.Errorf("service %q is on %s already: %w", r.Service, r.Node, ErrRefused)
	case r.Node != "" && !n.Spec.MayHold(r.Node, r.Service):
		return fmt.Errorf("the cluster document does not permit node %q to run service %q: %w", r.Node, r.Service, ErrRefused)
	}
	svc.Move = &Move{To: r.Node, From: svc.Grant.Node, Epoch: svc.Grant.Epoch, Request: r.ID, FenceHolder: r.Kind == RequestFailover}
	n.putService(svc)
	return nil
}

// refuseForManager returns the error for an action that the cluster manager has to order. It would
// undo the action if keepone did it.
func (n *nextState) refuseForManager(r Request) error {
	return fmt.Errorf("manager = %q: the cluster manager moves and restarts service %q, use it for the %s: %w",
		n.Spec.Manager, r.Service, r.Kind, ErrRefused)
}

// beginService applies a request to start, stop or restart a service.
func (n *nextState) beginService(r Request) error {
	svc, err := n.service(r.Service)
	if err != nil {
		return err
	}
	switch r.Kind {
	case RequestStart:
		if svc.Grant == nil && n.Maintenance.On {
			return fmt.Errorf("service %q: %w", r.Service, ErrMaintenance)
		}
		if svc.Stopped && svc.Grant == nil {
			// the end of the grant before the stop has nothing to do with the next one
			svc.LastGrant = LastGrant{Node: svc.LastGrant.Node, Cause: CauseStart}
		}
		svc.enable()
	case RequestStop:
		svc.Stopped, svc.Move = true, nil
	default:
		if n.managed() {
			return n.refuseForManager(r)
		}
		g := svc.Grant
		if g == nil || (g.Phase != PhaseRunning && g.Phase != PhaseFailed) {
			return fmt.Errorf("service %q is not running, there is nothing to restart: %w", r.Service, ErrRefused)
		}
		g.Run++
		g.Phase, g.Since = PhaseStarting, n.Now
		n.addEvent(Event{
			Kind: EventRestart, Service: r.Service, Node: g.Node, Epoch: g.Epoch, Request: r.ID,
			Reason: "restart in place, as requested",
		})
	}
	n.putService(svc)
	return nil
}

// enable lets the service start at once and on any node: it clears an operator's stop, the back-off and the failures.
func (svc *Service) enable() {
	svc.Stopped = false
	svc.NotBefore = 0
	svc.AvoidUntil = nil
	svc.Failures = nil
}

func (n *nextState) setStandby(r Request, standby bool) error {
	node, ok := n.Nodes[r.Node]
	if !ok {
		return fmt.Errorf("node %q: %w", r.Node, ErrUnknown)
	}
	if !standby && !node.Standby {
		return fmt.Errorf("node %q is not drained: %w", r.Node, ErrRefused)
	}
	node.Standby = standby
	n.Nodes[r.Node] = node
	return nil
}

// beginFence returns an error if the node of a fence request can't be fenced at all.
func (n *nextState) beginFence(r Request) error {
	node := n.Nodes[r.Node]
	switch {
	case n.fencesHost(r): // its BMC is in the cluster document
	case node.BootID == "":
		return fmt.Errorf("node %q was never online, so there is nothing to fence: %w", r.Node, ErrRefused)
	case n.provenOff(node.BootID): // perhaps confirmed by an operator
	case n.acceptsFenceWithoutBMC() && r.byManager() && n.acceptsClientScope():
		// cutting off its storage clients may be enough
	case !n.Spec.hasBMC(r.Node):
		return fmt.Errorf("node %q has no BMC in the cluster document; power it off and run `keepone fence confirm %s`: %w",
			r.Node, r.Node, ErrRefused)
	}
	return nil
}

// acceptsClientScope reports whether Pacemaker accepts a node as fenced if only its storage clients are
// cut off.
func (s *State) acceptsClientScope() bool {
	return s.managed() && s.Spec.ClientScope && s.Spec.ServiceRefusingClientScope() == ""
}

// confirmFence records an operator's confirmation that a node is off. It is refused for a boot that
// is online or was until a moment ago, because the confirmation would be wrong (I3). If the node
// has booted again, it confirms that its earlier boots are gone.
func (n *nextState) confirmFence(r Request) (string, error) {
	done := fmt.Sprintf("%s counts as off, confirmed by %s", r.Node, r.By)
	if n.fencesHost(r) { // the leader has refused the request if the host sends heartbeats
		return done, AddProof{Node: r.Node, Proof: r.confirmation(r.BootID)}.apply(n)
	}
	node := n.Nodes[r.Node]
	boots := map[BootID]bool{}
	for _, svc := range n.Services {
		if svc.isHeldBy(r.Node) {
			boots[svc.Grant.BootID] = true
		}
	}
	if node.State == NodeDown || node.State == NodeFenced {
		boots[node.BootID] = true
	} else {
		delete(boots, node.BootID)
	}
	if len(boots) == 0 {
		return "", fmt.Errorf("node %q is %s: only a node that is down can be confirmed as off: %w", r.Node, node.State, ErrRefused)
	}
	for _, boot := range sortedBootIDs(boots) {
		if boot == "" {
			continue
		}
		if err := (AddProof{Node: r.Node, LastHeartbeat: node.LastHeartbeat, Proof: r.confirmation(boot)}).apply(n); err != nil {
			return "", err
		}
	}
	return done, nil
}

// confirmation returns the proof of a RequestFenceConfirm for a boot.
func (r Request) confirmation(boot BootID) Proof {
	return Proof{Kind: ProofHuman, BootID: boot, By: r.By, Reading: "an operator confirmed that " + string(r.Node) + " is off"}
}

// AnswerRequest closes a request, or updates the answer of an open one.
type AnswerRequest struct {
	Request uint64
	State   RequestState
	Answer  string
}

// Kind implements Command.
func (AnswerRequest) Kind() string { return "AnswerRequest" }

func (c AnswerRequest) apply(n *nextState) error {
	for _, r := range n.Requests {
		if r.ID != c.Request {
			continue
		}
		if r.State != RequestOpen {
			return ErrStale
		}
		if c.State == RequestOpen {
			r.Answer = c.Answer
		} else {
			r = n.closeRequest(r, c.State, c.Answer)
		}
		n.putRequest(r)
		return nil
	}
	return fmt.Errorf("request %d: %w", c.Request, ErrUnknown)
}

// closeRequest closes a request and ends the move that it had started.
func (n *nextState) closeRequest(r Request, state RequestState, answer string) Request {
	r.State = state
	r.Answer = answer
	r.Closed = n.Now
	if svc, err := n.service(r.Service); err == nil && svc.Move != nil && svc.Move.Request == r.ID {
		svc.Move = nil
		n.putService(svc)
	}
	n.addEvent(Event{
		Kind: EventRequest, Service: r.Service, Node: r.Node, Request: r.ID,
		Reason: fmt.Sprintf("%s %s: %s", r.Kind, state, answer),
		Facts:  &EventFacts{What: WhatRequestAnswered, RequestKind: r.Kind, RequestState: state, Detail: answer},
	})
	return r
}
