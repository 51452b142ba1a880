package opennebula

import "github.com/keepone-ha/keepone/pkg/core"

// MethodSwitchVMs powers the VMs of a front-end off or on, for a roll: SwitchVMs → the IDs of
// the VMs that are not yet in the wanted state. It sends the commands that are due, and does not wait for them.
const MethodSwitchVMs = "opennebula-switch-guests"

// SwitchVMs is one round of commands.
type SwitchVMs struct {
	Service core.ServiceName
	Action  string // one of the following
	VMs     []int
	// Basis is the row on which the sender based its decision. The round is refused if that row has changed since, because a
	// leader that was paused may send it long after its plan has finished.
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

// The actions of SwitchVMs, which are those of OpenNebula.
const (
	ShutDown = "poweroff"
	Start    = "resume"
)
