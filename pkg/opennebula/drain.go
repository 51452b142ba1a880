package opennebula

import (
	"fmt"
	"io"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
)

// MethodGuests makes OpenNebula migrate the VMs of a node to other hosts: Guests → Progress lines → GuestsMoved.
const MethodGuests = "opennebula-guests"

// Guests names the node whose VMs have to leave it.
type Guests struct {
	Node core.NodeName
	For  time.Duration // timeout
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

// GuestsMoved is the response to Guests.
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
