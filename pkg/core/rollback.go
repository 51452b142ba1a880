package core

import (
	"fmt"
	"time"
)

// Rollback is the newest rollback of a service's volume, as its holders reported it.
type Rollback struct {
	At      Time // of the last report
	Percent int  // of the volume; 100: it is complete
}

// Unfinished reports whether the volume is only partly rolled back. The next start completes the rollback first.
func (r Rollback) Unfinished() bool { return r.At > 0 && r.Percent < rolledBack }

const rolledBack = 100

// completed returns the rollback after a start that mapped the volume. No volume is mapped before it
// is rolled back completely.
func (r Rollback) completed() Rollback {
	if r.Unfinished() {
		r.Percent = rolledBack
	}
	return r
}

// NoteRollback records the progress of the holder's rollback of the volume. It restarts the start timeout.
type NoteRollback struct {
	Service ServiceName
	Epoch   Epoch
	BootID  BootID
	Percent int
}

// Kind implements Command.
func (NoteRollback) Kind() string { return "NoteRollback" }

func (c NoteRollback) apply(n *nextState) error {
	if !n.recordsRollbacks() {
		return ErrLevel
	}
	svc, err := n.serviceHeldBy(c.Service, c.Epoch, c.BootID)
	if err != nil {
		return err
	}
	if svc.Grant.Phase != PhaseStarting {
		return fmt.Errorf("the grant is %s: %w", svc.Grant.Phase, ErrStale)
	}
	svc.Rollback = Rollback{At: n.Now, Percent: min(max(c.Percent, 0), rolledBack-1)}
	n.putService(svc)
	return nil
}

// beginRollback makes the service stop and start again. The next holder finds the rollback order in the image, and
// rolls the volume back. Under a cluster manager, the manager has to stop and start the service.
func (n *nextState) beginRollback(r Request) error {
	svc, err := n.service(r.Service)
	// checkOperations lets only the rollback of an upgrade get here during a failover.
	replacesFailover := n.rollsBackInterruptedUpgrades() && n.hasFailedOver(svc)
	switch {
	case err != nil:
		return err
	case n.Maintenance.On:
		return fmt.Errorf("service %q: %w", r.Service, ErrMaintenance)
	case svc.Move != nil && !replacesFailover:
		return fmt.Errorf("request %d is moving it: wait until it has finished: %w", svc.Move.Request, ErrRefused)
	}
	svc.enable()
	svc.Move = &Move{Epoch: svc.Epoch, Request: r.ID}
	n.putService(svc)
	return nil
}

// RollsBack reports whether an operator has requested a rollback of the service's volume, and the
// service has not passed its probes since. Without such a request, a holder ignores an order in the image
// that was never begun.
func (s *State) RollsBack(service ServiceName) bool {
	move := s.Services[service].Move
	if move == nil {
		return false
	}
	for _, r := range s.Requests {
		if r.ID == move.Request {
			return r.Kind == RequestRollback && r.State == RequestOpen
		}
	}
	return false
}

// rollbackTime returns how much longer than usual the present start may take: the time until the last
// progress of the rollback.
func (s *State) rollbackTime(service ServiceName) time.Duration {
	svc := s.Services[service]
	if g := svc.Grant; g != nil && svc.Rollback.At > g.Since {
		return svc.Rollback.At.Sub(g.Since)
	}
	return 0
}

// waitTime returns how long a request to start or move a service has waited since the last progress of
// a rollback.
func (d *decider) waitTime(r Request) time.Duration {
	return d.now.Sub(max(r.At, d.s.Services[r.Service].Rollback.At))
}

// managedStartTimeout is Pacemaker's usual start timeout for keepone's agents.
const managedStartTimeout = 3 * time.Minute

// ManagedStartLimit returns the timeout of a start under a cluster manager. The start may first wait for a
// leader, and for the old holder's fence. The time of a rollback that makes progress does not count.
func (svc *ServiceSpec) ManagedStartLimit() time.Duration {
	if svc == nil { // the document has just changed
		return managedStartTimeout
	}
	return max(managedStartTimeout, svc.StartLimit+20*time.Second)
}

// releaseForRollback orders the holder to release the service, which it gets again.
func (d *decider) releaseForRollback(svc Service) {
	d.propose(Release{
		Service: svc.Name, Epoch: svc.Grant.Epoch, Cause: CauseStart, To: svc.Grant.Node,
		Reason: "its volume is rolled back",
		Facts:  &EventFacts{What: WhatReleasedByOperator},
	})
}

// answerRollback returns RequestDone once the service passes its probes under a later grant.
func (d *decider) answerRollback(r Request) (RequestState, string) {
	svc := d.s.Services[r.Service]
	spec := d.s.Spec.Service(r.Service)
	switch g := svc.Grant; {
	case svc.Move == nil || svc.Move.Request != r.ID || spec == nil:
		return RequestFailed, "superseded"
	case d.isServing(g) && g.Epoch > svc.Move.Epoch:
		return RequestDone, fmt.Sprintf("%s responds on %s", r.Service, g.Node)
	case d.waitTime(r) > spec.StopLimit+releaseMargin+spec.StartLimit+moveMargin:
		return RequestFailed, "not finished in time; see `keepone status`" + d.lastFailure(svc)
	case g == nil && svc.Blocked != "":
		return RequestOpen, "waits: " + svc.Blocked
	}
	return RequestOpen, ""
}
