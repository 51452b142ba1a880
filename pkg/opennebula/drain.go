package opennebula

import (
	"fmt"
	"io"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
)

// MethodMoveVMs makes OpenNebula migrate the VMs of a node to other hosts: MoveRequest → Progress lines → VMsMoved.
const MethodMoveVMs = "opennebula-guests"

// MoveRequest names the node whose VMs have to leave it.
type MoveRequest struct {
	Node   core.NodeName
	For    time.Duration // timeout
	Except []int         `json:",omitempty"` // VMs that stay on the node
}

// VMsMoved is the response to MoveRequest.
type VMsMoved struct {
	Moved int
	Left  []VMLeft // those that could not be migrated
}

// VMLeft is a VM that stays on its node.
type VMLeft struct {
	VM     int
	Name   string
	State  string
	Reason string // why it is stuck. Empty: it is being migrated, or waits for its turn
	// Service is its front-end.
	Service core.ServiceName `json:",omitempty"`
}

// VMsLeftText writes which VMs stay on a node, and why.
func VMsLeftText(w io.Writer, left []VMLeft, style terminal.Style) error {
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
