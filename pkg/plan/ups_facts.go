package plan

import (
	"net/netip"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
)

// OwnUPSCheck is reported by every node, because any node may be the leader in an outage, or the first to boot.
var OwnUPSCheck api.Field[*UPSCheck] = "UPSCheck"

// UPSCheck is the result of one node's newest check of the UPSes.
type UPSCheck struct {
	UPSes      map[string]UPSFacts // by UPSName
	RunsUpsmon bool                `json:",omitempty"` // on the node itself
}

// UPSFacts is what one node has found out about one UPS.
type UPSFacts struct {
	// Problem is why the node can't read the UPS. Only Source is valid then.
	Problem string `json:",omitempty"`
	// Source is the address from which the node has last connected to upsd.
	Source netip.Addr `json:",omitzero"`
	// IsLocal: upsd runs on the node.
	IsLocal bool `json:",omitempty"`

	OnMains        bool `json:",omitempty"` // the flag OL, without a calibration or a discharge
	Charging       bool `json:",omitempty"` // CHRG
	LowFlag        bool `json:",omitempty"` // LB
	OutletsOff     bool `json:",omitempty"` // OFF
	ForcedShutdown bool `json:",omitempty"` // FSD
	ReplaceBattery bool `json:",omitempty"` // RB

	Charge        int // per cent; -1: not reported
	Runtime       int // seconds; -1: not reported
	ShutdownDelay int // seconds; -1: not reported
	// WeakFor is how long Weakness has been reported without a rise of the charge.
	WeakFor time.Duration `json:",omitempty"`

	CanCutAndReturn bool `json:",omitempty"`
	// LoginProblem is why the node's newest login has failed. LoginRefused: upsd has denied it.
	LoginProblem string `json:",omitempty"`
	LoginRefused bool   `json:",omitempty"`
	// Clients lists the persistent logins at upsd, which may include those of nodes. The zero Addr is an unknown
	// address.
	Clients []netip.Addr `json:",omitempty"`
}

// Weakness is a reading on mains power that would shut the cluster down in an outage, or delay its start afterwards.
type Weakness int

// The weaknesses.
const (
	NotWeak Weakness = iota
	WeakCharge
	WeakRuntime
	WeakFlag
)

// Weakness returns the first threshold that the battery misses although the UPS has mains.
func (f UPSFacts) Weakness(spec *core.PowerSpec) Weakness {
	switch {
	case !f.OnMains:
		return NotWeak
	case f.Charge >= 0 && f.Charge < max(spec.LowBelow, spec.StartAbove):
		return WeakCharge
	case f.Runtime >= 0 && time.Duration(f.Runtime)*time.Second < spec.LowRuntime:
		return WeakRuntime
	case f.LowFlag:
		return WeakFlag
	}
	return NotWeak
}
