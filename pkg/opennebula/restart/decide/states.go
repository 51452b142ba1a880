package decide

import (
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file contains the states of a wanted VM. To find out why a VM was not started, read both tables from the top.

// states lists what a wanted VM can be found in. The first row that applies gives its next step.
var states = []struct {
	name    string
	causes  Cause
	applies func(vmCase) bool
	next    func(vmCase) Decision
}{
	// It is not meant to run, or not yet.
	{"outage-lasts", ShutDown, vmCase.outageLasts, vmCase.waitForPower},
	{"given-up", ShutDown, vmCase.isGivenUpAfterShutdown, leaveOff},
	{"crash-is-over", Crashed, vmCase.isCrashOver, leaveOff},
	{"operation-fails", Crashed, vmCase.hasDriverAfterCrash, vmCase.watchOperation},
	{"off-by-user", HostLost | Crashed, vmCase.isOffByUser, leaveOff},
	{"not-startable", Requested, vmCase.isNotStartable, vmCase.refuseState},
	{"unconfirmed", HostLost | Crashed | Requested, vmCase.isUnconfirmed, vmCase.waitForConfirmation}, // I3
	{"stays-off", HostLost | Crashed, vmCase.isLeftOff, vmCase.finishOperation},

	// The shutdown has left it in the middle of something, or on a host that the restart does not cover.
	{"host-not-covered", ShutDown, vmCase.isOnUncoveredDeadHost, vmCase.waitForUncoveredHost},
	{"shutdown-interrupted", ShutDown, vmCase.hasLostHostDuringShutdown, vmCase.finishOnDeadHost},
	{"busy-while-off", ShutDown, vmCase.isBusyWhileOff, vmCase.waitForOperation},
	{"other-hypervisor", ShutDown | Requested, vmCase.hasOtherHypervisor, vmCase.startWithoutLibvirt},
	{"migration-stopped", ShutDown, vmCase.hasStayedOnSource, failOperation},

	// It is meant to run.
	{"runs-elsewhere", anyCause, vmCase.runsElsewhere, vmCase.waitForSecondCopy}, // I3
	{"host-off", anyCause, vmCase.isHostOff, vmCase.onDeadHost},
	{"host-silent", anyCause, vmCase.isHostSilent, vmCase.waitForOwnHost}, // I3: it may run there
	{"host-not-queried", anyCause, vmCase.isHostUnqueried, queryHosts},
	{"libvirt-silent", anyCause, vmCase.isLibvirtSilent, vmCase.waitForLibvirt},
	{"libvirt-slow", anyCause, vmCase.isLibvirtSlow, waitForNextPass},
	{"host-up", anyCause, func(vmCase) bool { return true }, vmCase.onLiveHost},
}

// restraints lists what may replace the step of any state. All rows apply, in this order.
var restraints = []struct {
	causes Cause
	apply  func(vmCase, Decision) Decision
}{
	{HostLost | Crashed, vmCase.withinLimit},
	{HostLost | Crashed, vmCase.unlessSuspect}, // I11
	{anyCause, vmCase.withChoice},
	{ShutDown, vmCase.afterShutdown},
	{ShutDown, vmCase.unlessDoubtful}, // I3
	{anyCause, vmCase.withoutRefusedCommand},
	{ShutDown, vmCase.onlyOnOwnHostIfExcluded},
	{Crashed, vmCase.withCurrentCrashList},
}

// decide returns the next step for one VM, without its host and its turn.
func (c vmCase) decide() Decision {
	var d Decision
	var name string
	for _, state := range states {
		if state.causes&c.Cause != 0 && state.applies(c) {
			name, d = state.name, state.next(c)
			break
		}
	}
	for _, restraint := range restraints {
		if restraint.causes&c.Cause != 0 {
			d = restraint.apply(c, d)
		}
	}
	d.state = name
	return d
}

func leaveOff(vmCase) Decision { return Decision{Outcome: LeftOff} }

func failOperation(vmCase) Decision { return Decision{Command: vmstate.Fail} }

func queryHosts(vmCase) Decision { return Decision{NeedsHosts: true} }

func waitForNextPass(vmCase) Decision { return Decision{} }

func (c vmCase) isOffByUser() bool {
	return c.state.Phase == vmstate.Resting || vmstate.WasPoweredOffByUser(c.details)
}

func (c vmCase) waitForConfirmation() Decision {
	if c.details.Needs.NoRestart && c.Request == nil {
		return Decision{Outcome: LeftOff}
	}
	return WaitFor(opennebula.ForOperator, "OpenNebula's record of it is older than the rollback or restore, and no host has confirmed that record since")
}

func (c vmCase) runsElsewhere() bool { return c.unexpectedHost() != nil }

func (c vmCase) waitForSecondCopy() Decision {
	return WaitFor(opennebula.ForOperator, "it runs on %s, but OpenNebula lists it on %s. Never start it in OpenNebula: shut it down there first",
		c.unexpectedHost().Name, c.own.Name)
}

func (c vmCase) isHostOff() bool { return c.own.IsOff() }

func (c vmCase) isHostSilent() bool { return !c.own.IsUp() }

func (c vmCase) isHostUnqueried() bool { return !c.Asked }

func (c vmCase) isLibvirtSilent() bool { return c.own.Domains == nil }

func (c vmCase) waitForLibvirt() Decision {
	return WaitFor(opennebula.ForOperator, "libvirt on %s does not respond: %s", c.own.Name, c.own.Failure)
}

// isLibvirtSlow reports whether the VM's host is still being queried.
func (c vmCase) isLibvirtSlow() bool { return !c.hasCurrentResponse(c.own) }
