package core

import (
	"fmt"
	"slices"
)

// TurnedBack says that a service's volume has got the state of an earlier time, or one that this
// cluster does not know. What a front-end of OpenNebula manages has not gone back: a virtual machine
// may run on another host than its database says. Starting it there would destroy its disk.
type TurnedBack struct {
	Cause TurnCause `json:",omitempty"` // empty: never
	At    Time      `json:",omitempty"`
	// Epoch is that of the last grant before. Later grants use the other state.
	Epoch Epoch `json:",omitempty"`
	// Compared: what really runs has been compared with what the front-end believes.
	Compared bool `json:",omitempty"`
}

// TurnCause is what has given a volume another state.
type TurnCause string

// The causes. State stores them, so that the texts must not change.
const (
	TurnRollback TurnCause = "rollback"
	TurnRestore  TurnCause = "restore"
	TurnClaim    TurnCause = "claim" // an image that was there before its service
)

// Pending reports whether the comparison is still to be made.
func (t TurnedBack) Pending() bool { return t.Cause != "" && !t.Compared }

// IsTurnedBack reports whether the service runs with another state of its volume, and what it manages was not
// compared with that yet. A front-end that was started before that knows what it manages.
func (s Service) IsTurnedBack() bool {
	return s.TurnedBack.Pending() && s.Grant != nil && s.Grant.Epoch > s.TurnedBack.Epoch
}

// errNotCompared refuses a front-end's request to fence a host. After the fence, OpenNebula starts all
// virtual machines elsewhere that it believes to run on that host (I3).
func errNotCompared(service ServiceName) error {
	return fmt.Errorf("the volume of %s has got another state, so OpenNebula may not know which virtual machines run where. "+
		"`keepone opennebula reconcile %[1]s` shows what has to be compared first: %w", service, ErrRefused)
}

// hasLogin reports whether keepone can log in to OpenNebula in the service.
func (s ServiceSpec) hasLogin() bool {
	return slices.ContainsFunc(s.Probes, func(p ProbeSpec) bool { return p.Kind == "opennebula" && p.User != "" && p.Password != "" })
}

// turnBack marks the service of a front-end, if keepone can ask it. Other services manage nothing outside of
// their volume.
func (n *nextState) turnBack(name ServiceName, cause TurnCause) {
	spec := n.Spec.Service(name)
	if svc, ok := n.Services[name]; ok && n.Level >= level14 && spec != nil && spec.hasLogin() {
		svc.TurnedBack = TurnedBack{Cause: cause, At: n.Now, Epoch: svc.Epoch}
		n.putService(svc)
	}
}

// TurnBack records that a volume gets another state, before that begins.
type TurnBack struct {
	Service ServiceName
	Cause   TurnCause
}

// Kind implements Command.
func (TurnBack) Kind() string { return "TurnBack" }

func (c TurnBack) apply(n *nextState) error {
	if n.Level < level14 {
		return ErrLevel // a member of an older version does not know the command
	}
	if _, err := n.service(c.Service); err != nil {
		return err
	}
	n.turnBack(c.Service, c.Cause)
	return nil
}

// Compared records that the front-end's holder has compared what really runs with what the front-end
// believes, and that nothing runs where the front-end does not expect it.
type Compared struct {
	Service ServiceName
	Epoch   Epoch // of the grant under which the front-end was asked
}

// Kind implements Command.
func (Compared) Kind() string { return "Compared" }

func (c Compared) apply(n *nextState) error {
	if n.Level < level14 {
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
