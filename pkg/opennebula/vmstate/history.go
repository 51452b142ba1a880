package vmstate

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

const (
	// ShutdownTime is how long before its last heartbeat a host may have stopped its VMs. In an orderly shutdown
	// libvirt stops before the network does.
	ShutdownTime = 2 * time.Minute
	// LongestBoot is more than a driver needs to start a VM. After that the driver counts as lost. If that is wrong,
	// no second copy results, because the hypervisor refuses a second VM with the same name.
	LongestBoot = 5 * time.Minute
)

// Previous returns the placement before the current one. Its HostID is -1 if there is none.
func Previous(d oned.Details) oned.Placement {
	if len(d.Placements) < 2 {
		return oned.Placement{HostID: -1}
	}
	return d.Placements[len(d.Placements)-2]
}

// Began returns when the current operation began, or the zero time if OpenNebula does not record that.
func Began(d oned.Details) time.Time {
	state, last := Of(d), d.Last()
	switch {
	case state.Name == "BOOT_UNKNOWN": // the history keeps the time of the start before
		return time.Time{}
	case strings.HasPrefix(state.Name, "PROLOG"):
		return last.Prolog
	case state.Phase == Booting, state.Phase == Restoring:
		return last.Run
	case state.Phase == CleaningUp:
		return last.Epilog
	case state.Phase == Migrating:
		return last.Start
	}
	return time.Time{}
}

// IsBefore reports whether a time that OpenNebula has recorded is certainly before t. OpenNebula drops the fraction of a second,
// so an operation that began just after the front-end's start would otherwise count as one without a driver (I3).
func IsBefore(recorded, t time.Time) bool { return recorded.Before(t.Truncate(time.Second)) }

// MayBeBefore reports whether a time that OpenNebula has recorded lies in the same second as t, so that their order is unknown.
func MayBeBefore(recorded, t time.Time) bool { return recorded.Before(t) && !IsBefore(recorded, t) }

// HasEverRun reports whether OpenNebula has ever begun to start the VM.
func HasEverRun(d oned.Details) bool {
	return slices.ContainsFunc(d.Placements, func(p oned.Placement) bool { return !p.Run.IsZero() })
}

// isFailedMigration reports whether a placement that is not the current one belongs to a migration that failed.
// OpenNebula neither prepared disks nor recorded a start there.
func isFailedMigration(p oned.Placement) bool {
	return p.HostID >= 0 && p.Run.IsZero() && p.Prolog.IsZero()
}

// RunsSince returns when OpenNebula has started the VM's process on the host of one of its placements.
func RunsSince(d oned.Details, p oned.Placement) time.Time {
	p = WithRealStart(d, p)
	return cmp.Or(p.Run, p.Start)
}

// WithRealStart returns one of the VM's placements, with the start of its process as Run.
//
// A migration that fails adds a placement on the source, without a new start. It does not even show that the VM was
// running: OpenNebula also tries to migrate a VM that has stopped unnoticed with its host.
func WithRealStart(d oned.Details, p oned.Placement) oned.Placement {
	at := slices.Index(d.Placements, p)
	for at >= 1 && d.Placements[at].Prolog.IsZero() && isFailedMigration(d.Placements[at-1]) {
		if at == 1 || d.Placements[at-2].HostID != p.HostID { // the history does not list the start on this host
			p.Run = d.Placements[at-1].Start
			break
		}
		at -= 2
		p.Run = cmp.Or(d.Placements[at].Run, d.Placements[at].Start)
	}
	return p
}

// StoppedWithHost reports whether a VM in POWEROFF stopped because its host went down, and not because its user or its
// guest wanted that. lastHeard is the host's last sign of life, and down its proof or its next boot.
func StoppedWithHost(p oned.Placement, lastHeard, down time.Time) bool {
	noticedByMonitoring := p.Action == oned.ActionMonitor
	return noticedByMonitoring && p.Run.Before(down) && !p.RunEnd.Before(lastHeard.Add(-ShutdownTime))
}

// WasPoweredOffByUser reports whether `onevm poweroff` has stopped the VM.
func WasPoweredOffByUser(d oned.Details) bool {
	action := d.Last().Action
	return d.State == oned.StatePoweroff && (action == oned.ActionPoweroff || action == oned.ActionPoweroffHard)
}

// IsOlderThan reports whether all that OpenNebula knows of the VM's current placement began before t.
func IsOlderThan(d oned.Details, t time.Time) bool {
	last := d.Last()
	for _, began := range []time.Time{last.Start, last.Prolog, last.Run, last.Epilog} {
		if began.After(t) {
			return false
		}
	}
	return true
}

// IsUnconfirmed reports whether a VM is among those that no host has confirmed since the front-end's volume was rolled back
// or restored. Where that list is incomplete, it covers only VMs that were not started since.
func IsUnconfirmed(list opennebula.Unconfirmed, vm int, d oned.Details, turned time.Time) bool {
	return slices.Contains(list.VMs, vm) || (list.Has(vm) && IsOlderThan(d, turned))
}

// PossibleCopy is a host that may run a VM although OpenNebula lists the VM on another host.
type PossibleCopy struct {
	Host    string
	HostID  int
	started time.Time // of the process there; zero if that is not known
}

// IsFailedMigration reports whether the host was the target of a migration that failed. Otherwise OpenNebula has moved
// the VM away from it without stopping the VM.
func (c PossibleCopy) IsFailedMigration() bool { return c.started.IsZero() }

// IsGoneAfter reports whether a proof or boot of the host at that time shows that the copy has stopped. For the target of a
// failed migration, only the host's own response or a current proof counts, because wall clocks can't order two events that
// are so close.
func (c PossibleCopy) IsGoneAfter(down time.Time) bool {
	return !c.IsFailedMigration() && down.After(c.started)
}

// PossibleCopies returns the other hosts that have to be ruled out before the VM is started (I3).
func PossibleCopies(d oned.Details) []PossibleCopy {
	copies := failedMigrationTargets(d)
	if before := Previous(d); wasAbandonedOn(d, before) {
		copies = append(copies, PossibleCopy{Host: before.Host, HostID: before.HostID, started: before.Run})
	}
	return copies
}

// failedMigrationTargets returns the targets of the migrations that have failed since the VM came to its host. If the
// source dies just after the VM has arrived, OpenNebula's driver reports a failure, and the target runs the VM.
func failedMigrationTargets(d oned.Details) []PossibleCopy {
	var targets []PossibleCopy
	own := d.Last().HostID
	for _, p := range slices.Backward(d.Placements) {
		if p.HostID == own {
			continue
		}
		if !isFailedMigration(p) {
			break
		}
		targets = append(targets, PossibleCopy{Host: p.Host, HostID: p.HostID})
	}
	return targets
}

// wasAbandonedOn reports whether the VM is being started without having been stopped at its earlier placement.
// OpenNebula stops or saves a VM before it moves it, unless it has lost the VM.
func wasAbandonedOn(d oned.Details, before oned.Placement) bool {
	isFreshStart := slices.Contains([]string{"PROLOG", "BOOT", "PROLOG_MIGRATE_UNKNOWN"}, Of(d).Operation())
	wasNotStopped := before.Action == oned.ActionMigrate || before.Action == oned.ActionRecreate
	ranElsewhere := before.HostID != d.Last().HostID && !before.Run.IsZero()
	return isFreshStart && wasNotStopped && ranElsewhere
}
