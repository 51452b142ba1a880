package restart

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// phase groups the states of a VM by what has to happen when its host is lost.
type phase int

const (
	phaseResting  phase = iota // it has no host, or is suspended
	phaseRunning               // or OpenNebula has not noticed its end yet
	phaseUnknown               // OpenNebula has lost it
	phasePoweroff              // by a user, by its guest, or with its host
	phaseBoot                  // a driver starts it
	phaseAttached              // something is done beside the running VM
	phaseMigrate               // it is on one of two hosts
	phaseFirst                 // its disks are made
	phaseEnding                // a user has ordered its end
	phaseWhileOff              // something is done with a VM that is off
	phaseOther                 // its files are moved: only an operator can tell where they are
)

func phaseOf(d oned.Details) phase {
	name := strings.TrimSuffix(stateOf(d), "_FAILURE")
	group, _, _ := strings.Cut(name, "_")
	isOff := slices.ContainsFunc([]string{"_POWEROFF", "_SUSPEND", "_SUSPENDED", "_UNDEPLOYED", "_STOPPED"}, func(end string) bool { return strings.HasSuffix(name, end) })
	switch {
	case d.State == oned.StatePoweroff:
		return phasePoweroff
	case d.State != oned.StateActive:
		return phaseResting
	case d.LCM == oned.LCMRunning:
		return phaseRunning
	case d.LCM == oned.LCMUnknown:
		return phaseUnknown
	case name == "PROLOG":
		return phaseFirst
	case group == "BOOT", name == "PROLOG_MIGRATE_UNKNOWN": // OpenNebula moves no files then
		return phaseBoot
	case name == "MIGRATE", name == "SAVE_MIGRATE":
		return phaseMigrate
	case group == "SHUTDOWN", group == "EPILOG", group == "CLEANUP":
		return phaseEnding
	case group == "SAVE":
		return phaseAttached
	case isOff, name == "RESTORE":
		return phaseWhileOff
	case group == "HOTPLUG", group == "DISK", group == "BACKUP":
		return phaseAttached
	}
	return phaseOther
}

func stateOf(d oned.Details) string { return oned.StateName(d.State, d.LCM) }

func hasFailed(d oned.Details) bool { return strings.HasSuffix(stateOf(d), "_FAILURE") }

// previous returns the placement before the present one. Its HostID is -1 if there is none.
func previous(d oned.Details) oned.Placement {
	return oned.Details{Placements: d.Placements[:max(len(d.Placements)-1, 0)]}.Last()
}

// order is a command for one VM.
type order string

const (
	orderLose     order = "report as lost"    // RUNNING → UNKNOWN
	orderRevive   order = "report as running" // POWEROFF → RUNNING
	orderMigrate  order = "migrate"           // UNKNOWN → another host
	orderResume   order = "resume"            // on the same host
	orderRetry    order = "recover --retry"   // on the same host
	orderSuccess  order = "recover --success"
	orderFailure  order = "recover --failure"
	orderRecreate order = "recover --recreate" // deletes its disks
)

// starts reports whether the order takes one of a host's turns to start a VM.
func (o order) starts() bool { return o == orderMigrate || o == orderResume || o == orderRetry }

// fate is what becomes of a VM of a lost host.
type fate int

const (
	fateWorking fate = iota // keepone or OpenNebula is about to start it
	fateRunning
	fateWaits
	fateLeft // it is not to run again
)

// verdict is the decision about one VM.
type verdict struct {
	fate   fate
	order  order // empty: none now
	waits  opennebula.WaitsFor
	reason string // with fateWaits
	moves  bool   // it needs another host, now or after its order
	target *host  // that place has chosen
	// hangs: a driver may be waiting for its host, which is off.
	hangs bool
	// unsure: the hosts have to be asked first.
	unsure bool
}

func waits(kind opennebula.WaitsFor, format string, args ...any) verdict {
	return verdict{fate: fateWaits, waits: kind, reason: fmt.Sprintf(format, args...)}
}

const (
	// shutdownTime is how long before its last heartbeat a host may have ended its VMs: libvirt ends before the
	// network does.
	shutdownTime = 2 * time.Minute
	// driverTime is more than a driver of OpenNebula needs to fail once its connections are ended, also if all its
	// threads were busy.
	driverTime = 4 * time.Minute
	// untimedBoot is how long a VM may be in BOOT_UNKNOWN, whose beginning OpenNebula does not record, until its
	// driver counts as lost. longestBoot is the same for other starts.
	untimedBoot = 30 * time.Second
	longestBoot = 5 * time.Minute
	// moveLag is more than OpenNebula needs between the answer to a migration and its first state.
	moveLag = 10 * time.Second
	// maxTries is how often a VM is started on a host that runs.
	maxTries = 2
)

// isHit reports whether a VM has ended with the loss of its host, or was being migrated from there. heard is the
// host's last heartbeat.
func (s *survey) isHit(vm int, d oned.Details, lost *host, heard core.Time) bool {
	last, down := d.Last(), s.wall(lost.machine.Down)
	switch phase := phaseOf(d); {
	case phase == phaseMigrate && previous(d).HostID == lost.ID:
		last = previous(d)
	case last.HostID != lost.ID, phase == phaseResting:
		return false
	case phase == phasePoweroff:
		return last.Action == oned.ActionMonitor && last.Run.Before(down) && !last.RunEnd.Before(s.wall(heard).Add(-shutdownTime))
	}
	if lost.isOff() {
		return true
	}
	// The host has booted. A VM that runs there, or that was started since, has not ended with it.
	return lost.domains != nil && !lost.domains.Has(vm) && runsSince(d, last).Before(down)
}

// runsSince returns since when a VM has a placement. A live migration that fails adds one without a new start.
func runsSince(d oned.Details, p oned.Placement) time.Time {
	if before := previous(d); p == d.Last() && before.HostID >= 0 && before.Run.IsZero() && before.Prolog.IsZero() {
		return before.Start
	}
	return cmp.Or(p.Run, p.Start)
}

// judged is a VM that was hit, with all that is known of it.
type judged struct {
	*survey
	id     int
	d      oned.Details
	memory vmMemory
	on     *host // of its last placement
}

// judge returns what to do with a VM that was hit by the loss of a host.
func (s *survey) judge(vm int, memory vmMemory) verdict {
	j := judged{survey: s, id: vm, d: s.details[vm], memory: memory}
	j.on = s.host(j.d.Last().HostID)
	switch phase := phaseOf(j.d); {
	case phase == phaseResting, phase == phasePoweroff && slices.Contains([]oned.Action{oned.ActionPoweroff, oned.ActionPoweroffHard}, j.d.Last().Action):
		return verdict{fate: fateLeft}
	case phase == phaseEnding || phase == phaseWhileOff || phase == phaseFirst || j.d.Needs.NoRestart:
		return j.leave(phase)
	case j.strayHost() != nil: // I3
		return waits(opennebula.ForOperator, "it runs on %s, and OpenNebula has it on %s. Never start it in OpenNebula: shut it down there first", j.strayHost().Name, j.on.Name)
	case j.on.isOff():
		return j.onDeadHost(phase)
	case !j.on.isUp(): // I3: it may run there
		return waits(opennebula.ForHost, "%s is neither heard nor proven off", j.on.Name)
	case !s.asked:
		return verdict{unsure: true}
	case j.on.domains == nil:
		return waits(opennebula.ForOperator, "libvirt on %s does not answer: %s", j.on.Name, j.on.failure)
	default:
		return j.onLiveHost(phase)
	}
}

// strayHost returns a host that runs the VM although OpenNebula has it on another one, or nil.
func (j judged) strayHost() *host {
	for _, h := range j.hosts {
		isSource := phaseOf(j.d) == phaseMigrate && previous(j.d).HostID == h.ID
		if h.ID != j.on.ID && !isSource && h.domains.Has(j.id) {
			return h
		}
	}
	return nil
}

// leave is for a VM that is not to run again. On a host that is off its operation is ended, if that keeps its disks.
func (j judged) leave(phase phase) verdict {
	v, state := verdict{fate: fateLeft}, stateOf(j.d)
	hasRun := slices.ContainsFunc(j.d.Placements, func(p oned.Placement) bool { return !p.Run.IsZero() })
	switch {
	case !j.on.isOff():
	case state == "SHUTDOWN_POWEROFF":
		v.order = orderSuccess
	case phase == phaseWhileOff && !strings.HasPrefix(state, "PROLOG") && state != "RESTORE":
		v.order, v.hangs = orderFailure, true
	case phase == phaseFirst && !hasRun && j.driverHasEnded():
		v.order = orderRecreate
	case phase == phaseFirst && !hasRun:
		v = verdict{hangs: true}
	case phase == phaseRunning:
		v.order = orderLose
	}
	return v
}

// onDeadHost is for a VM whose host is proven off (I3).
func (j judged) onDeadHost(phase phase) verdict {
	v := j.obstacle()
	v.moves = v.fate != fateWaits
	switch {
	case phase == phaseRunning:
		v.order = orderLose
	case phase == phaseUnknown && v.moves:
		v.order = orderMigrate
	case phase == phasePoweroff && v.moves: // OpenNebula would ask the dead host for its files
		v.order = orderRevive
	case phase == phaseUnknown, phase == phasePoweroff:
	case phase == phaseBoot && j.driverHasEnded(): // I3: without a failure, only clocks say so
		v.order, v.hangs = orderSuccess, !hasFailed(j.d)
	case phase == phaseBoot: // I3: a deployment that hangs would go on when the host is back
		v.hangs = true
	case phase == phaseAttached:
		v.order, v.hangs = orderFailure, true
	case stateOf(j.d) == "MIGRATE": // I3: it may run on its earlier host, so never --success
		return verdict{order: orderFailure, hangs: true}
	default:
		v = waits(opennebula.ForOperator, "it was in the state %s, in which only an operator can tell where its files are", stateOf(j.d))
		v.hangs = true
	}
	return v
}

// localDrivers keep the disks of a VM on its host, or give it a device there.
var localDrivers = []string{"ssh", "local", "dev", "fs_lvm_ssh"}

// obstacle returns why a VM can run only on its own host, or an empty verdict.
func (j judged) obstacle() verdict {
	local := slices.ContainsFunc(j.d.Needs.Drivers, func(driver string) bool { return slices.Contains(localDrivers, driver) })
	switch {
	case !j.shared[j.d.Last().Datastore] || local:
		return waits(opennebula.ForHost, "its disks are only on %s", j.on.Name)
	case j.d.Needs.PCI:
		return waits(opennebula.ForHost, "it has a PCI device of %s", j.on.Name)
	case j.d.HostFiles && j.d.Last().Driver == "ceph":
		return waits(opennebula.ForHost, "its UEFI variables or its TPM are only on %s", j.on.Name)
	}
	return verdict{}
}

// driverHasEnded reports whether no driver of OpenNebula works on the VM's start any more.
func (j judged) driverHasEnded() bool {
	began, lasts := j.d.Last().Run, j.now.Sub(j.memory.since)
	if strings.HasPrefix(stateOf(j.d), "PROLOG") {
		began = j.d.Last().Prolog
	}
	switch {
	case hasFailed(j.d), lasts > longestBoot, j.on.isOff() && lasts > driverTime:
		return true
	case j.memory.started:
		return false
	case stateOf(j.d) == "BOOT_UNKNOWN":
		return lasts > untimedBoot && !j.on.isOff()
	}
	return !began.IsZero() && began.Before(j.started)
}

// onLiveHost is for a VM whose host has just said what it runs. Every start here is on that host.
func (j judged) onLiveHost(phase phase) verdict {
	runs, last := j.on.domains.Has(j.id), j.d.Last()
	switch {
	case phase == phaseMigrate:
		return j.migrating()
	case phase == phaseBoot && !j.driverHasEnded():
		return verdict{}
	case phase == phaseBoot && runs:
		return verdict{order: orderSuccess}
	case runs && phase == phasePoweroff: // a second start has failed. Another loss would leave it off
		return verdict{order: orderRevive}
	case runs:
		return verdict{fate: fateRunning}
	case phase == phaseOther:
		return waits(opennebula.ForOperator, "it is in the state %s, in which only an operator can tell where its files are", stateOf(j.d))
	case phase == phaseUnknown && last.Run.IsZero() && j.now.Sub(j.memory.since) < moveLag && (j.memory.started || !last.Start.Before(j.started)):
		return verdict{} // its migration has been accepted
	case j.memory.tries >= maxTries:
		return waits(opennebula.ForOperator, "it does not start on %s: %s", j.on.Name, core.Truncate(cmp.Or(j.d.Message, "OpenNebula names no reason"), maxReason))
	case phase == phaseRunning:
		return verdict{order: orderLose}
	case phase == phaseAttached:
		return verdict{order: orderFailure}
	case phase == phaseBoot && loadsMemory(j.d): // a saved memory does not fit to disks that may have changed since
		return verdict{order: orderSuccess}
	case phase == phaseBoot:
		return verdict{order: orderRetry}
	}
	return verdict{order: orderResume}
}

// loadsMemory reports whether a repetition of the start would look for a saved memory.
func loadsMemory(d oned.Details) bool {
	return slices.Contains([]string{"BOOT_MIGRATE", "BOOT_SUSPENDED", "BOOT_STOPPED", "BOOT_UNDEPLOY"}, strings.TrimSuffix(stateOf(d), "_FAILURE"))
}

// migrating is for a VM that was being migrated to a host that runs.
func (j judged) migrating() verdict {
	from := j.host(previous(j.d).HostID)
	hasLeft := from.isOff() || from.domains != nil && !from.domains.Has(j.id)
	paused, here := j.on.domains[j.id]
	switch {
	case here && !paused && hasLeft && stateOf(j.d) == "MIGRATE":
		return verdict{order: orderSuccess}
	case here: // libvirt ends a copy whose source is lost
		return verdict{}
	case hasLeft || j.d.Last().Start.Before(j.wall(j.on.machine.Down)):
		return verdict{order: orderFailure, hangs: from.isOff()}
	}
	return waits(opennebula.ForHost, "it was being migrated from %s, which may still run it", from.Name)
}
