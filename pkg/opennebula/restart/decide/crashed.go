package decide

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file contains the steps for a VM whose process has died. It gets the same commands as one whose host has rebooted, with the
// same checks (I3).

const (
	// CrashPoll is the time between two lists of a machine's crashes.
	CrashPoll = 2 * time.Second
	// CrashesValid is the age up to which a start relies on a machine's list. It races a user who starts the VM, and a guest
	// that then shuts down.
	CrashesValid = 3 * CrashPoll
)

// CrashReading is the last response of a machine.
type CrashReading struct {
	AskedAt time.Time
	Crashes []libvirt.Crash
	Failure string // of a later query
}

// Of returns the newest crash of a VM, or the zero value.
func (r CrashReading) Of(vm int) libvirt.Crash {
	if at := slices.IndexFunc(r.Crashes, func(c libvirt.Crash) bool { return c.VM == vm && c.Since != libvirt.Survived }); at >= 0 {
		return r.Crashes[at]
	}
	return libvirt.Crash{}
}

// CrashSet contains the crashes during one pass.
type CrashSet struct {
	opennebula.Crashed
	// Fresh contains the crashes that a machine lists, and the row does not.
	Fresh []opennebula.Crash
	// Survived contains the faults of guests whose processes have not died, and that are to be reported.
	Survived []opennebula.Crash
	Readings map[core.NodeName]CrashReading
	Restarts bool // otherwise crashes are only reported
}

func (set CrashSet) HasWork() bool { return len(set.Down)+len(set.Fresh)+len(set.Survived) > 0 }

// VMs returns the VMs whose details are needed.
func (set CrashSet) VMs() []int {
	return opennebula.Crashed{Down: slices.Concat(set.Down, set.Fresh, set.Survived)}.DownVMs()
}

// Admit moves the fresh crashes to Down, or to Closed if the dead process was not the VM that OpenNebula knows. That is the case
// for an old copy that keepone has killed, and for a VM of another front-end.
func (set *CrashSet) Admit(s *Inventory, isTracked func(vm int) bool) {
	var postponed []opennebula.Crash
	for _, crash := range set.Fresh {
		switch {
		case !s.isListedOn(crash.VM, crash.Machine):
			set.Closed = append(set.Closed, crash)
		case isTracked(crash.VM), s.isMigratingTo(crash.VM, crash.Machine):
			postponed = append(postponed, crash)
		default:
			crash.Name = opennebula.AddName(nil, s.nameOf(crash.VM))[0]
			crash.Noticed = s.At
			set.Down = slices.DeleteFunc(set.Down, func(earlier opennebula.Crash) bool { return earlier.VM == crash.VM })
			set.Down = append(set.Down, crash)
			s.suspectAfterCrash(crash)
		}
	}
	set.Fresh = postponed
	for i, fault := range set.Survived {
		if s.isListedOn(fault.VM, fault.Machine) {
			set.Survived[i].Name = opennebula.AddName(nil, s.nameOf(fault.VM))[0]
		}
	}
}

// isListedOn reports whether OpenNebula lists a VM on a machine, or migrates it from there.
func (s *Inventory) isListedOn(vm int, machine core.NodeName) bool {
	d, exists := s.Details[vm]
	h := s.HostOf(machine)
	if !exists || h == nil {
		return false
	}
	isSource := vmstate.Of(d).Phase == vmstate.Migrating && vmstate.Previous(d).HostID == h.ID
	return d.Last().HostID == h.ID || isSource
}

// isMigratingTo reports whether a machine is the target of the VM's migration. libvirt there logs most migrations that fail as
// crashes, so its log counts only if the VM is still listed there afterwards.
func (s *Inventory) isMigratingTo(vm int, machine core.NodeName) bool {
	d := s.Details[vm]
	return vmstate.Of(d).Phase == vmstate.Migrating && d.Last().HostID == s.HostOf(machine).ID
}

// wouldExhaustHostAgain reports whether the kernel of the VM's host has killed it for lack of memory, and the host has no room
// yet. That kill has freed at most the VM's own size, so the host has room if as much again is unused.
func (c vmCase) wouldExhaustHostAgain() bool {
	hasBooted := c.own.Machine.Down > c.Crash.Noticed
	wasKilledThere := c.Crash.LacksMemory && c.isWhereItCrashed()
	if !wasKilledThere || hasBooted || c.record.HasBegun() {
		return false
	}
	unused, _ := c.own.UnusedMemory()
	hasRoom := c.own.Heard.After(c.Crash.At) && unused >= 2*c.details.Needs.Memory
	return !hasRoom
}

func (c vmCase) isWhereItCrashed() bool { return c.own.Machine.Name == c.Crash.Machine }

// isCrashOver reports whether a VM whose process has died is not to be started.
func (c vmCase) isCrashOver() bool {
	newest := c.Crashes.Readings[c.Crash.Machine].Of(c.VM)
	hasEndedSince := newest.At.Equal(c.Crash.At) && newest.Since == libvirt.Ended
	if !c.Crashes.Restarts || c.isLeftOff() || hasEndedSince {
		return true
	}
	return c.state.Phase == vmstate.PoweredOff && (!c.isWhereItCrashed() || !c.isOffSinceCrash())
}

// hasDriverAfterCrash reports whether the VM has died in an operation. Unlike after a loss, its driver is alive, and fails by itself.
func (c vmCase) hasDriverAfterCrash() bool {
	return c.state.HasDriver() && !c.isStarting() && !c.own.IsOff()
}

func (c vmCase) watchOperation() Decision {
	if c.Now.Sub(c.record.since) > DriverTime {
		return c.waitForOperation()
	}
	return Decision{IsWatched: true}
}

// withCurrentCrashList withholds a command until a recent list shows that nobody has started and stopped the VM since its crash.
func (c vmCase) withCurrentCrashList(d Decision) Decision {
	if d.Command == vmstate.None || !c.isWhereItCrashed() || c.own.IsOff() {
		return d
	}
	reading := c.Crashes.Readings[c.Crash.Machine]
	isOutdated := c.Now.Sub(reading.AskedAt) > CrashesValid
	mayHaveRun := reading.Of(c.VM).Since == libvirt.Started && c.own.Machine.Down < c.Crash.Noticed
	switch {
	case isOutdated && reading.Failure != "":
		return WaitFor(opennebula.ForOperator, "keepone can't read why it has stopped on %s: %s", c.own.Name, reading.Failure)
	case isOutdated, mayHaveRun && d.Command != vmstate.Succeed && d.Command != vmstate.ReportRunning:
		return Decision{IsWatched: true}
	}
	return d
}

// isOffSinceCrash reports whether a VM is in POWEROFF because monitoring has missed it, or because keepone's start has failed.
func (c vmCase) isOffSinceCrash() bool {
	last := c.details.Last()
	if vmstate.IsOlderThan(c.details, c.Turned) && last.RunEnd.Before(c.Turned) { // I3: that record may list other disks
		return false
	}
	return last.Action == oned.ActionMonitor || (c.Crash.Restarted && !vmstate.WasPoweredOffByUser(c.details))
}
