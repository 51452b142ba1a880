package decide

import (
	"fmt"

	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// Outcome is what becomes of a wanted VM.
type Outcome int

// The outcomes.
const (
	InProgress Outcome = iota // keepone or OpenNebula is about to start it
	RunsAgain
	Waiting
	LeftOff // it is not meant to run
)

// Decision is the result for one VM.
type Decision struct {
	state   string // the name of its row in the table of states
	Outcome Outcome
	Command vmstate.Command // to send in this pass
	// WaitsFor and Reason are set with the outcome Waiting, and with KeepsFailing.
	WaitsFor opennebula.WaitsFor
	Reason   string
	Kind     opennebula.ReasonKind // of the reason, for the forecast. It may be empty
	// NeedsRequest means that `keepone vm start` ends the wait.
	NeedsRequest bool
	// SilentHost is the name of a host that may run the VM, and is not proven off.
	SilentHost string
	// isHeldUp means that OpenNebula lists the VM on another host than that.
	isHeldUp bool
	// KeepsFailing means that the VM's starts have failed so often that the status names it, also during an attempt.
	KeepsFailing bool

	Moves  bool  // it needs another host, now or after its command
	Target *Host // chosen by Place
	Choice
	BreaksSoftRule bool // on Target
	// otherwise replaces this decision if Place finds no host. It is nil if the VM can't stay on its host.
	otherwise *Decision
	// Hangs means that a driver may be waiting for a host that is off.
	Hangs bool
	// IsHalfArrived means that its host has a paused copy from a live migration whose source is off.
	IsHalfArrived bool
	// NeedsHosts means that the decision depends on what the hosts run, and they have not been queried in this pass.
	NeedsHosts bool
	// IsWatched means that a stopped VM may still be shutting down, so nothing can be done about it yet.
	IsWatched bool
	// holdsTurn means that the VM starts in the next pass, and keeps its turn from VMs with a lower priority.
	holdsTurn bool
	// IsDeferred means that OpenNebula is told later that the VM is down, because many VMs start before it.
	IsDeferred bool
}

// Choice contains what limits or frees the choice of a VM's host, besides its own needs.
type Choice struct {
	Only string // the name of the only host that it may get, or empty
	// IsMigration means that the VM runs, and leaves together with the other such VMs of the plan.
	IsMigration bool
	// KeepsSoftRules means that it rather stays where it is than break a rule of a soft VM group.
	KeepsSoftRules bool

	isByOperator bool // who has chosen the host, and so overrides VM groups and VDCs
	avoidsVoters bool
	lacksMemory  bool // the kernel has killed it, so OpenNebula's count of the allocated memory says too little
}

// WaitFor returns the decision to wait.
func WaitFor(what opennebula.WaitsFor, format string, args ...any) Decision {
	return Decision{Outcome: Waiting, WaitsFor: what, Reason: fmt.Sprintf(format, args...)}
}

// because returns the decision with the kind of its reason.
func (d Decision) because(kind opennebula.ReasonKind) Decision {
	d.Kind = kind
	return d
}

// HeldUpBy returns the VMs of other hosts that wait for a proof about a silent host.
func (p Plan) HeldUpBy(h *Host) []int {
	var vms []int
	for vm, d := range p {
		if d.isHeldUp && d.SilentHost == h.Name {
			vms = append(vms, vm)
		}
	}
	return opennebula.SortedSet(vms)
}

// IsBusy reports whether a command or a driver is about to change the VM.
func (d Decision) IsBusy() bool {
	return d.Outcome == InProgress || d.Command != vmstate.None || d.IsDeferred
}

// IsOver reports whether the VM needs nothing more.
func (d Decision) IsOver() bool { return d.Outcome == RunsAgain || d.Outcome == LeftOff }
