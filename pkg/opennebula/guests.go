package opennebula

import (
	"fmt"
	"io"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
)

// MethodGuests has OpenNebula migrate the VMs of a node to other hosts: Guests → Progress lines →
// GuestsMoved.
const MethodGuests = "opennebula-guests"

// Guests names the node whose VMs have to leave it.
type Guests struct {
	Node core.NodeName
	For  time.Duration // limit
	// Except lists VMs that stay on the node. A holder below level 16 ignores it. It is a pointer because
	// a slice would keep other programs from comparing Guests with ==.
	Except *[]int `json:",omitempty"`
}

// Excepted returns the VMs that stay on the node.
func (g Guests) Excepted() []int {
	if g.Except == nil {
		return nil
	}
	return *g.Except
}

// GuestsMoved is the answer to Guests.
type GuestsMoved struct {
	Moved int
	Left  []GuestLeft // those that could not be migrated
}

// GuestLeft is a VM that stays on its node.
type GuestLeft struct {
	VM     int
	Name   string
	State  string
	Reason string // why it is stuck. Empty: it is being migrated, or waits for its turn
	// Service is its front-end. It is empty in the response of a node below level 16.
	Service core.ServiceName `json:",omitempty"`
}

// GuestsLeftText writes which VMs stay on a node, and why.
func GuestsLeftText(w io.Writer, left []GuestLeft, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	for _, g := range left {
		what := "is not migrated yet"
		if g.Reason != "" {
			what = "stays: " + g.Reason
		}
		p.Problem(fmt.Sprintf("VM %s (%d, %s) %s", g.Name, g.VM, g.State, what), "")
	}
	return p.Print(w)
}

// MethodReturnHost completes the part of an undrain that enables the node in OpenNebula: core.NodeName → nothing. It is
// refused until that is done. It does nothing for a node that is drained.
const MethodReturnHost = "opennebula-return-host"

// MethodHostGuard returns the configuration for the guard of a host, and records whether the host has one:
// HostGuardRequest → HostGuard.
const MethodHostGuard = "host-guard"

// HostGuardRequest names a host that runs keepone-guard alone.
type HostGuardRequest struct {
	Names  []string // by which the host is known; the first one that is a [[host]] counts
	Action HostGuardAction
}

// HostGuardAction is a step of `keepone host add` or `keepone host remove`.
type HostGuardAction string

// The steps.
const (
	GuardConf   HostGuardAction = "conf"   // only return the configuration
	GuardAdd    HostGuardAction = "add"    // wait for its heartbeats, then rely on them
	GuardRemove HostGuardAction = "remove" // do not expect heartbeats any more
)

// HostGuard is the answer.
type HostGuard struct {
	Name core.NodeName
	Conf string // text of the guard's configuration. It has the host's key
	// KeyIsValid means that the guard was removed, and that its key can't be revoked before level 16.
	KeyIsValid bool `json:",omitempty"`
}

// MethodSwitchGuests switches the VMs of a front-end off or on, for a stop of the whole cluster: SwitchGuests →
// the IDs of those that are not yet as wanted. It gives the orders that are due, and does not wait for them.
const MethodSwitchGuests = "opennebula-switch-guests"

// SwitchGuests is one round of orders.
type SwitchGuests struct {
	Service core.ServiceName
	Action  string // one of the following
	VMs     []int
	// Basis is the row from which the sender has decided. The round is refused if that row has changed since, because a
	// leader that was paused may send it long after its plan has ended.
	Basis RowVersion `json:",omitzero"`
}

// RowVersion identifies one value of a row.
type RowVersion struct {
	Table   core.TableName
	Key     string
	Version uint64
}

// IsOutdated reports whether the row has a newer value. The zero RowVersion is never outdated.
func (r RowVersion) IsOutdated(s *core.State) bool {
	return s.Rows(r.Table)[r.Key].Version > r.Version
}

// The actions of SwitchGuests. All but the lists are those of OpenNebula.
const (
	// ListLocked orders nothing, and returns those of the VMs whose lock refuses the other actions. A holder of an
	// older version returns none.
	ListLocked = "list-locked"

	ListRunning = "list" // orders nothing, and returns the active VMs, except those that are unconfirmed after a rollback
	ShutDown    = "poweroff"
	CutOff      = "poweroff-hard"
	Start       = "resume"
)
