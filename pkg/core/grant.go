package core

import (
	"fmt"
	"slices"
	"time"
)

// GrantService grants a service to a boot of a node. The epoch is Expect plus one.
type GrantService struct {
	Service ServiceName
	Node    NodeName
	BootID  BootID
	Expect  Epoch
	Cause   Cause
	Stage   Stage
}

// Kind implements Command.
func (GrantService) Kind() string { return "GrantService" }

// apply returns an error unless the last holder has vacated or is fenced (I1, I3).
func (c GrantService) apply(n *nextState) error {
	svc, err := n.service(c.Service)
	node, known := n.Nodes[c.Node]
	switch {
	case err != nil:
		return err
	case svc.Epoch != c.Expect:
		return fmt.Errorf("expected epoch %d, now at %d: %w", c.Expect, svc.Epoch, ErrStale)
	case svc.Grant != nil:
		return ErrHeld // I1: Vacated or EndLostGrant ends the old grant first
	case n.Maintenance.On:
		return ErrMaintenance
	case !known:
		return fmt.Errorf("node %q: %w", c.Node, ErrUnknown)
	case node.BootID != c.BootID || node.State == NodeFenced:
		return fmt.Errorf("node %q has rebooted or is fenced: %w", c.Node, ErrStale)
	case n.openFence(c.BootID) != nil || n.provenOff(c.BootID):
		return fmt.Errorf("node %q is being fenced, or is proven off: %w", c.Node, ErrRefused)
	case !n.Spec.MayHold(c.Node, c.Service):
		return fmt.Errorf("the cluster document does not permit node %q to run service %q: %w", c.Node, c.Service, ErrRefused)
	case svc.Stopped:
		return fmt.Errorf("service %q is stopped: %w", c.Service, ErrRefused)
	}
	svc.Epoch++ // I2
	times := svc.LastGrant.Times
	times.Granted = n.Now
	svc.Grant = &Grant{
		Node: c.Node, BootID: c.BootID, Epoch: svc.Epoch,
		Phase: PhaseStarting, Run: 1, Cause: c.Cause, Stage: c.Stage, Staged: c.Stage == StagePromoted, Times: times, Since: n.Now,
	}
	svc.Blocked = ""
	n.putService(svc)
	n.addEvent(Event{
		Kind: EventGrant, Service: c.Service, From: svc.LastGrant.Node, To: c.Node, Epoch: svc.Epoch,
		Proof: svc.LastGrant.Proof, Reason: string(c.Cause),
		Facts: &EventFacts{What: WhatGranted, Cause: c.Cause},
	})
	return nil
}

// CommitClient records the address of a storage client in the grant before anything is written
// through it (I6).
type CommitClient struct {
	Service ServiceName
	Epoch   Epoch
	BootID  BootID
	Address string // IP:0/NONCE
}

// Kind implements Command.
func (CommitClient) Kind() string { return "CommitClient" }

func (c CommitClient) apply(n *nextState) error {
	svc, err := n.serviceHeldBy(c.Service, c.Epoch, c.BootID)
	switch {
	case err != nil:
		return err
	case c.Address == "":
		return fmt.Errorf("no address: %w", ErrRefused)
	case n.openFence(c.BootID) != nil || n.hasProofFor(svc):
		// I6: the fence cuts off the addresses that it was given. It would miss a later one.
		return fmt.Errorf("node %q is being fenced: %w", svc.Grant.Node, ErrRefused)
	case svc.Grant.Phase != PhaseStarting:
		return fmt.Errorf("the grant is %s, not starting: %w", svc.Grant.Phase, ErrStale)
	}
	if !slices.Contains(svc.Grant.Clients, c.Address) {
		svc.Grant.Clients = append(slices.Clone(svc.Grant.Clients), c.Address)
	}
	svc.LostClients = nil // this client has the lock, and has cut off the lost clients before
	n.putService(svc)
	return nil
}

// hasProofFor reports whether there is any proof about the service's grant, accepted or not.
func (s *State) hasProofFor(svc Service) bool {
	g := svc.Grant
	return slices.ContainsFunc(s.proofs(g.BootID), func(p Proof) bool { return p.covers(g.BootID, svc.Name, g.Epoch) })
}

// clientsCutOff reports whether the storage clients of the service's grant are proven to be cut
// off.
func (s *State) clientsCutOff(svc Service) bool {
	_, cut := s.clientProof(svc.Grant.BootID, svc.Name, svc.Grant.Epoch)
	return cut
}

// Started reports that the service passes its probes on its holder.
type Started struct {
	Service ServiceName
	Epoch   Epoch
	BootID  BootID
	Run     int
	Storage time.Duration // from grant to mounted volume
	Start   time.Duration // from there to running container
	Probe   time.Duration // from there to passed probes
}

// Kind implements Command.
func (Started) Kind() string { return "Started" }

func (c Started) apply(n *nextState) error {
	svc, err := n.serviceHeldBy(c.Service, c.Epoch, c.BootID)
	if err != nil {
		return err
	}
	g := svc.Grant
	awaitsStart := g.Phase == PhaseStarting || n.MayResume(*g)
	if g.Run != c.Run || !awaitsStart {
		return fmt.Errorf("run %d is %s: %w", g.Run, g.Phase, ErrStale)
	}
	g.Phase, g.Since = PhaseRunning, n.Now
	g.Wait, svc.StartTimeouts = RepairWait{}, nil
	svc.LastHolder = g.Node
	svc.Rollback = svc.Rollback.completed()
	event := Event{
		Kind: EventStarted, Service: c.Service, Node: g.Node, Epoch: c.Epoch,
		Reason: fmt.Sprintf("answers on %s", g.Node),
		Phases: &Phases{Storage: c.Storage, Start: c.Start, Probe: c.Probe},
	}
	if !g.Answered {
		event = n.firstStartedEvent(svc, event)
	}
	g.Answered = true
	n.putService(svc)
	n.addEvent(event)
	return nil
}

// MayResume reports whether a failed run counts as running again once it passes its probes. A run may recover
// before the leader replaces it, during maintenance mode or a back-off. A healthy service is not restarted.
func (s *State) MayResume(g Grant) bool {
	return s.resumesFailedRuns() && g.Phase == PhaseFailed && !g.Staged
}

// firstStartedEvent returns the event for the first time that the service passes its probes under a grant. After a
// failover or switchover, the event has the durations of all phases.
func (n *nextState) firstStartedEvent(svc Service, e Event) Event {
	g := svc.Grant
	t := g.Times
	e.From = svc.LastGrant.Node
	e.To = g.Node
	e.Proof = svc.LastGrant.Proof
	switch g.Cause {
	case CauseFailover:
		e.Kind = EventFailover
		e.Reason = fmt.Sprintf("%s was fenced; answers on %s", svc.LastGrant.Node, g.Node)
		e.Facts = &EventFacts{What: WhatFailoverAfterFence}
		switch svc.LastGrant.Proof {
		case ProofRebooted:
			e.Reason = fmt.Sprintf("%s has rebooted; answers on %s", svc.LastGrant.Node, g.Node)
			e.Facts = &EventFacts{What: WhatFailoverAfterReboot}
		case "":
			e.Reason = fmt.Sprintf("%s stopped it when its lease ended; answers on %s", svc.LastGrant.Node, g.Node)
			e.Facts = &EventFacts{What: WhatFailoverAfterLease}
		}
		e.Phases.Detect = durationBetween(t.LastHeartbeat, t.FenceOrdered)
		e.Phases.Fence = durationBetween(t.FenceOrdered, t.Proven)
		e.Phases.Decide = durationBetween(t.Proven, t.Granted)
		// of a grant in stages: volume mapped, then mounted by Pacemaker
		e.Phases.Storage += durationBetween(t.Granted, t.ContainerOrdered)
	case CauseSwitchover, CauseRelocate:
		e.Kind = EventSwitchover
		e.Reason = fmt.Sprintf("%s: answers on %s", g.Cause, g.Node)
		e.Facts = &EventFacts{What: WhatSwitchedOver, Cause: g.Cause}
		e.Phases.Stop = durationBetween(t.ReleaseOrdered, t.Vacated)
		e.Phases.Decide = durationBetween(t.Vacated, t.Granted)
		e.Phases.Storage += durationBetween(t.Granted, t.ContainerOrdered)
	case CauseStart: // no user waited while the volume was mapped
		e.Phases.Storage += durationBetween(t.Granted, t.Promoted)
	}
	return e
}

// durationBetween returns the time from a to b, or 0 if a is not set.
func durationBetween(a, b Time) time.Duration {
	if a == 0 || b < a {
		return 0
	}
	return b.Sub(a)
}

// RunFailed reports that a run of the service has exited or failed its probes, while its holder is up. For a
// run that awaits a repair already, it only replaces Wait.
type RunFailed struct {
	Service ServiceName
	Epoch   Epoch
	BootID  BootID
	Run     int
	Reason  string
	Wait    RepairWait `json:",omitzero"`
}

// Kind implements Command.
func (RunFailed) Kind() string { return "RunFailed" }

func (c RunFailed) apply(n *nextState) error {
	svc, err := n.serviceHeldBy(c.Service, c.Epoch, c.BootID)
	if err != nil {
		return err
	}
	g := svc.Grant
	if g.Run == c.Run && g.AwaitsRepair() {
		g.Wait = c.Wait // Since stays, so that the wait remains bounded
		n.putService(svc)
		return nil
	}
	if g.Run != c.Run || (g.Phase != PhaseStarting && g.Phase != PhaseRunning) {
		return fmt.Errorf("run %d is %s: %w", g.Run, g.Phase, ErrStale)
	}
	g.Phase, g.Since = PhaseFailed, n.Now
	g.Wait = c.Wait
	if c.Wait.StartTimedOut {
		svc = svc.addStartTimeout(g.Node)
	}
	svc = n.addFailure(svc, g.Node, c.Reason)
	n.putService(svc)
	return nil
}

// addFailure records a failure on the node and sets the back-off before the next run.
func (n *nextState) addFailure(svc Service, node NodeName, reason string) Service {
	spec := n.Spec.Service(svc.Name)
	if spec == nil {
		return svc
	}
	n.addEvent(Event{Kind: EventFailed, Service: svc.Name, Node: node, Epoch: svc.Epoch, Reason: reason, Facts: failureFacts(reason)})
	if !n.countsAsFailure(reason) {
		return svc
	}
	restart := spec.Restart
	svc.Failures = append(recentFailures(svc.Failures, n.Now, restart.Window), Failure{At: n.Now, Node: node, Reason: reason})
	svc.Failures = svc.Failures[max(0, len(svc.Failures)-maxFailures):]
	svc.NotBefore = n.Now.Add(restart.backoff(len(svc.Failures)))
	return svc
}

// recentFailures returns the failures within the window that ends now.
func recentFailures(all []Failure, now Time, window time.Duration) []Failure {
	var kept []Failure
	for _, f := range all {
		if now.Sub(f.At) < window {
			kept = append(kept, f)
		}
	}
	return kept
}

// backoff returns the wait after this many failures: 0 after the first, then Backoff, which doubles
// up to MaxBackoff.
func (r RestartSpec) backoff(failures int) time.Duration {
	if failures <= 1 {
		return 0
	}
	wait := r.Backoff
	for range failures - 2 {
		wait *= 2
		if wait >= r.MaxBackoff {
			return r.MaxBackoff
		}
	}
	return min(wait, r.MaxBackoff)
}

// Restart orders the next run on the same holder, under the same grant.
type Restart struct {
	Service ServiceName
	Epoch   Epoch
	Run     int // number of the previous run
	Reason  string
}

// Kind implements Command.
func (Restart) Kind() string { return "Restart" }

func (c Restart) apply(n *nextState) error {
	svc, err := n.grantedService(c.Service, c.Epoch)
	if err != nil {
		return err
	}
	g := svc.Grant
	if g.Run != c.Run || (g.Phase != PhaseFailed && g.Phase != PhaseRunning) {
		return fmt.Errorf("run %d is %s: %w", g.Run, g.Phase, ErrStale)
	}
	g.Run++
	g.Phase, g.Since = PhaseStarting, n.Now
	n.putService(svc)
	n.addEvent(Event{Kind: EventRestart, Service: c.Service, Node: g.Node, Epoch: c.Epoch, Reason: c.Reason})
	return nil
}

// BlockService records why the service can't be granted now. An empty reason clears it.
type BlockService struct {
	Service ServiceName
	Reason  string
}

// Kind implements Command.
func (BlockService) Kind() string { return "BlockService" }

func (c BlockService) apply(n *nextState) error {
	svc, err := n.service(c.Service)
	if err != nil {
		return err
	}
	svc.Blocked = c.Reason
	n.putService(svc)
	if c.Reason != "" {
		n.addEvent(Event{Kind: EventBlocked, Service: c.Service, Reason: c.Reason})
	}
	return nil
}

// maxEpoch is far below the overflow of Epoch, and above what one grant per millisecond reaches in a century.
const maxEpoch Epoch = 1 << 48

// RaiseEpoch raises the epoch of a service to the one in its image, after a restore. It also raises
// it before an operator claims the image (I2).
type RaiseEpoch struct {
	Service ServiceName
	Epoch   Epoch
}

// Kind implements Command.
func (RaiseEpoch) Kind() string { return "RaiseEpoch" }

func (c RaiseEpoch) apply(n *nextState) error {
	svc, err := n.service(c.Service)
	switch {
	case err != nil:
		return err
	case svc.Grant != nil:
		return ErrHeld
	case c.Epoch <= svc.Epoch:
		return ErrStale
	case c.Epoch > maxEpoch:
		// I2: the epoch must not overflow
		return fmt.Errorf("the image has epoch %d, which no cluster can reach: %w", c.Epoch, ErrRefused)
	}
	svc.Epoch = c.Epoch
	n.putService(svc)
	n.addEvent(Event{
		Kind: EventConfig, Service: c.Service, Epoch: c.Epoch,
		Reason: fmt.Sprintf("the image has epoch %d: the next grant is above it", c.Epoch),
	})
	return nil
}

// grantOf returns the target's grant, or nil if it has ended.
func (s *State) grantOf(t Target) *Grant {
	if g := s.Services[t.Service].Grant; g != nil && g.Epoch == t.Epoch {
		return g
	}
	return nil
}

// isHeldBy reports whether the node has the service's grant, in any of its boots.
func (svc Service) isHeldBy(node NodeName) bool {
	return svc.Grant != nil && svc.Grant.Node == node
}

// Leases returns the grants of the boot whose leases the leader may renew.
func (s *State) Leases(boot BootID) []Target {
	return slices.DeleteFunc(s.grantsOf(boot), func(t Target) bool { return !s.LeaseRenewable(t.Service) })
}

// LeaseRenewable reports whether acknowledgements may renew the lease of the service's grant. They
// may not if the grant is contained, proven harmless, the target of an open fence, or of an earlier
// boot. A storage proof relies on the end of that lease, which must not be renewed meanwhile (I3,
// I5).
func (s *State) LeaseRenewable(name ServiceName) bool {
	svc := s.Services[name]
	g := svc.Grant
	if g == nil || g.Phase == PhaseContained || s.Nodes[g.Node].BootID != g.BootID {
		return false
	}
	_, off := s.FencedOff(svc)
	return !off && !s.isFenceTarget(g.BootID, Target{Service: name, Epoch: g.Epoch})
}

// isFenceTarget reports whether an open fence of the boot has to cut off the grant.
func (s *State) isFenceTarget(boot BootID, grant Target) bool {
	f := s.openFence(boot)
	return f != nil && slices.ContainsFunc(f.Targets, func(t Target) bool {
		return t.Service == grant.Service && t.Epoch == grant.Epoch
	})
}
