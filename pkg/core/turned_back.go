package core

import (
	"fmt"
	"slices"
)

// TurnedBack records that a service's volume was reverted to an earlier state, or to one that this cluster does not
// know. The VMs that an OpenNebula front-end manages were not reverted with it: a VM may run on another host than the
// database says. Starting that VM a second time would destroy its disk.
type TurnedBack struct {
	Cause TurnCause `json:",omitempty"` // empty: never
	At    Time      `json:",omitempty"`
	// Epoch is that of the last grant before the volume was reverted. Later grants use the reverted volume.
	Epoch Epoch `json:",omitempty"`
	// Compared is true once the running VMs have been compared with the front-end's database.
	Compared bool `json:",omitempty"`
}

// TurnCause is the operation that reverted a volume.
type TurnCause string

// The causes. State stores these strings, so they must not change.
const (
	TurnRollback TurnCause = "rollback"
	TurnRestore  TurnCause = "restore"
	TurnClaim    TurnCause = "claim" // an image that was there before its service
)

// Pending reports whether the comparison is still to be made.
func (t TurnedBack) Pending() bool { return t.Cause != "" && !t.Compared }

// IsTurnedBack reports whether the service runs on a reverted volume whose database was not compared with the running
// VMs yet. A front-end that was started before the revert still has the correct database.
func (s Service) IsTurnedBack() bool {
	return s.TurnedBack.Pending() && s.Grant != nil && s.Grant.Epoch > s.TurnedBack.Epoch
}

// errNotCompared returns the refusal of a front-end's request to fence a host. After the fence, OpenNebula would
// restart every VM that its outdated database places on that host, including VMs that run elsewhere (I3).
func errNotCompared(service ServiceName) error {
	return fmt.Errorf("the volume of %s was reverted or replaced, so OpenNebula may not know which virtual machines run where. "+
		"`keepone opennebula reconcile %[1]s` shows what has to be compared first: %w", service, ErrRefused)
}

// comparesAfterRevert reports whether the database of a service is compared with the running VMs after a revert.
func (s *State) comparesAfterRevert(spec ServiceSpec) bool {
	if s.Level >= LevelSafeDefaults {
		return spec.mayBeFrontEnd() // I3: a restore can bring OpenNebula into a service that has never run it
	}
	hasPassword := func(p ProbeSpec) bool { return p.LogsIn() && p.User != "" && p.Password != "" }
	return s.recordsRollbacks() && slices.ContainsFunc(spec.Probes, hasPassword)
}

// turnBack marks a front-end's volume as reverted. Other services manage nothing outside their volume.
func (n *nextState) turnBack(name ServiceName, cause TurnCause) {
	spec := n.Spec.Service(name)
	svc, known := n.Services[name]
	if !known || spec == nil {
		return
	}
	if n.comparesAfterRevert(*spec) {
		svc.TurnedBack = TurnedBack{Cause: cause, At: n.Now, Epoch: svc.Epoch}
		n.putService(svc)
	}
}

// TurnBack records that a volume is about to be reverted.
type TurnBack struct {
	Service ServiceName
	Cause   TurnCause
}

// Kind implements Command.
func (TurnBack) Kind() string { return "TurnBack" }

func (c TurnBack) apply(n *nextState) error {
	if !n.recordsRollbacks() {
		return ErrLevel
	}
	if _, err := n.service(c.Service); err != nil {
		return err
	}
	n.turnBack(c.Service, c.Cause)
	return nil
}

// Compared records that the holder has compared the running VMs with the front-end's database, and that no VM runs
// where the front-end does not expect it.
type Compared struct {
	Service ServiceName
	Epoch   Epoch // of the grant under which the front-end was queried
}

// Kind implements Command.
func (Compared) Kind() string { return "Compared" }

func (c Compared) apply(n *nextState) error {
	if !n.recordsRollbacks() {
		return ErrLevel
	}
	svc, err := n.grantedService(c.Service, c.Epoch)
	switch {
	case err != nil:
		return err
	case !svc.TurnedBack.Pending():
		return ErrStale
	case c.Epoch <= svc.TurnedBack.Epoch:
		return fmt.Errorf("the front-end has not been started with that state yet: %w", ErrStale)
	}
	svc.TurnedBack.Compared = true
	n.putService(svc)
	return nil
}
