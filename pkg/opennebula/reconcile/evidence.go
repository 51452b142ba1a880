package reconcile

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file decides whether an operation has lost its driver. Two things must hold: the operation may be older than the
// running oned, and nothing works on it, neither in the front-end nor on a host.

// Inherited lists the operations that were in progress when keepone first read the running oned, and that still are.
// OpenNebula records no start time for many of them.
type Inherited struct {
	VMs   map[int]operation
	Flows []int
}

// operation identifies an operation on a VM. Most of them add a record to its history.
type operation struct {
	state   string
	records int
}

func operationOf(d oned.Details) operation { return operation{vmstate.Of(d).Name, len(d.Placements)} }

func (i Inherited) has(vm int) bool { return i.VMs[vm] != operation{} }

// flowStart is how long after the front-end's start OneFlow may still be changing the services that it has found unfinished.
const flowStart = 2 * time.Minute

// Inherit returns the operations that are in progress. With an earlier result it returns only those that continue.
func (f Facts) Inherit(earlier *Inherited) Inherited {
	now := Inherited{VMs: map[int]operation{}}
	for _, vm := range f.VMs {
		d, isRead := f.Details[vm.ID]
		switch {
		case !vmstate.OfListed(vm).HasDriver():
		case isRead && (earlier == nil || earlier.VMs[vm.ID] == operationOf(d) || earlier.VMs[vm.ID] == operation{state: vmstate.Of(d).Name}):
			now.VMs[vm.ID] = operationOf(d)
		case !isRead && earlier == nil: // its host is silent
			now.VMs[vm.ID] = operation{state: vmstate.OfListed(vm).Name}
		case !isRead && earlier.has(vm.ID):
			now.VMs[vm.ID] = earlier.VMs[vm.ID]
		}
	}
	for _, flow := range f.Flows {
		isOpen := flow.State.IsBusy() || flow.State.HasFailed()
		hadFailedBefore := flow.State.HasFailed() && flow.Changed.Before(f.Started)
		isOfThisStart := earlier == nil && !hadFailedBefore && flow.Changed.Sub(f.Started) < flowStart
		if isOpen && (isOfThisStart || (earlier != nil && slices.Contains(earlier.Flows, flow.ID))) {
			now.Flows = append(now.Flows, flow.ID)
		}
	}
	return now
}

// DriverWork is what OpenNebula's drivers do in the front-end.
type DriverWork struct {
	Commands  []string
	IsLoading bool // a driver is not ready, so operations wait for it
}

// Look is one reading of the front-end's processes, and of the hosts.
type Look struct {
	FrontEnd DriverWork
	Hosts    map[int]libvirt.Remains
	Failures map[int]string // why a host is not in Hosts
}

// Evidence contains the looks of one inspection. A driver runs no command for a moment between two steps, so an operation
// counts as lost only after two looks.
type Evidence []Look

// LookAgainAfter is the time between the two looks. It is longer than a driver needs between two commands on a busy machine.
const LookAgainAfter = 3 * time.Second

// isSuspect reports whether the VM's operation may have lost its driver.
func (c vmCase) isSuspect() bool {
	f := c.host.f
	if !c.state.HasDriver() {
		return false
	}
	began := vmstate.Began(c.details)
	if retried := c.ordered(OrderRetry); retried.After(began) && (!began.IsZero() || retried.After(f.Started)) {
		began = retried
	}
	if began.IsZero() || vmstate.MayBeBefore(began, f.Started) {
		hasHostRebooted := c.state.Phase == vmstate.Busy && c.ranBeforeReboot()
		return f.Inherited.has(c.vm.ID) || hasHostRebooted
	}
	takesTooLong := c.state.Phase == vmstate.Booting && f.Wall.Sub(began) >= vmstate.LongestBoot
	return vmstate.IsBefore(began, f.Started) || takesTooLong // drivers stop with the front-end
}

// source returns the host from which the VM is being migrated. Its ID is NoHost for any other operation.
func (c vmCase) source() host {
	if c.state.Phase == vmstate.Migrating || isColdMigration(c.state) {
		if h, known := c.host.f.hostWith(vmstate.Previous(c.details).HostID); known {
			return h
		}
	}
	return host{Host: oned.Host{ID: NoHost, Name: "its earlier host"}}
}

// involved returns the hosts that are up, and on which the VM's operation works.
func (c vmCase) involved() []host {
	return slices.DeleteFunc([]host{c.host, c.source()}, func(h host) bool { return h.power != hoststate.Up })
}

// subjectOn returns the VM as a host knows it.
func (c vmCase) subjectOn(h host) libvirt.Subject {
	placement := c.details.Last()
	if h.ID != placement.HostID {
		placement = vmstate.Previous(c.details)
	}
	return libvirt.Subject{VM: c.vm.ID, DeployID: c.details.DeployID, Datastore: placement.Datastore}
}

// suspects returns the VMs that need Evidence.
func (f Facts) suspects() []vmCase {
	var all []vmCase
	for _, listed := range f.Hosts {
		h := f.host(listed)
		for _, vm := range h.vms {
			d, isRead := f.Details[vm.ID]
			c := vmCase{host: h, vm: vm, details: d, state: vmstate.Of(d)}
			if isRead && sameState(vm, d) && (c.hasLostItsTarget() || (h.power == hoststate.Up && c.isSuspect())) {
				all = append(all, c)
			}
		}
	}
	return all
}

// Suspects returns the VMs about which the next Look has to ask, by host. It returns none if the Evidence is complete.
func (f Facts) Suspects() map[int][]libvirt.Subject {
	all, isUndecided := map[int][]libvirt.Subject{}, len(f.Evidence) == 0
	for _, c := range f.suspects() {
		for _, h := range c.involved() {
			all[h.ID] = append(all[h.ID], c.subjectOn(h))
		}
		if len(f.Evidence) == 1 {
			_, hasStopped := c.hasStoppedIn(f.Evidence[0])
			isUndecided = isUndecided || hasStopped
		}
	}
	if !isUndecided {
		return nil
	}
	return all
}

// hasStopped reports whether both looks show that nothing works on the VM's operation (I3). Otherwise it returns the findings
// to give instead of a repair.
func (c vmCase) hasStopped() (instead []Finding, hasStopped bool) {
	looks := c.host.f.Evidence
	for _, look := range looks {
		if instead, hasStopped := c.hasStoppedIn(look); !hasStopped {
			return instead, false
		}
	}
	if len(looks) < 2 {
		return c.wait("keepone is finding out whether its operation was interrupted"), false
	}
	return nil, true
}

// hasStoppedIn is hasStopped for one look. An operation that a driver of the running oned works on has no finding.
func (c vmCase) hasStoppedIn(look Look) (instead []Finding, hasStopped bool) {
	const mayBeLost = "its operation may have been interrupted, "
	if slices.ContainsFunc(look.FrontEnd.Commands, c.subjectOn(c.host).Matcher()) {
		return nil, false
	}
	f, began := c.host.f, vmstate.Began(c.details)
	uptime := f.Wall.Sub(f.Started)
	isUntimed := began.IsZero() || vmstate.MayBeBefore(began, f.Started) // so the running oned may have begun it
	for _, h := range c.involved() {
		remains, hasResponded := look.Hosts[h.ID]
		switch vm := remains.VMs[c.vm.ID]; {
		case !hasResponded:
			return c.operator(fmt.Sprintf(mayBeLost+"and keepone can't query %s: %s", h.Name, look.Failures[h.ID]), OrderShow), false
		case vm.Work != "" && isUntimed && vm.WorkAge >= 0 && vm.WorkAge < uptime:
			return nil, false
		case vm.Work != "":
			return c.wait(fmt.Sprintf(mayBeLost+"but %s still works for it on %s. keepone finishes the operation after that", vm.Work, h.Name)), false
		case remains.OtherWork >= uptime, isUntimed && remains.OtherWork >= 0:
			return c.wait(mayBeLost + "but a script of OpenNebula that may belong to it still runs on " + h.Name), false
		}
	}
	if isUntimed && (look.FrontEnd.IsLoading || c.mayBeQueued()) {
		return c.wait(mayBeLost + "or may be waiting for a driver that is busy"), false
	}
	return nil, true
}

// mayBeQueued reports whether so many new operations are in progress that the VM's own may wait for a thread of its driver.
// Only the driver kvm runs several actions at a time on one host.
func (c vmCase) mayBeQueued() bool {
	f := c.host.f
	inCloud, onHost := 0, 0
	for _, vm := range f.VMs {
		if f.Inherited.has(vm.ID) || vm.ID == c.vm.ID || !vmstate.OfListed(vm).HasDriver() {
			continue
		}
		inCloud++
		if vm.HostID == c.host.ID {
			onHost++
		}
	}
	return inCloud >= vmstate.BusyDrivers || (onHost > 0 && c.host.offer().Driver != "kvm")
}

// remainsOn returns what the newest look has found of the VM on a host. A host that is off has nothing.
func (c vmCase) remainsOn(h host) libvirt.VMRemains {
	looks := c.host.f.Evidence
	return looks[len(looks)-1].Hosts[h.ID].VMs[c.vm.ID]
}

// interrupted marks findings about an operation that OpenNebula will never finish by itself.
func interrupted(found []Finding) []Finding {
	for i := range found {
		found[i].IsInterrupted = true
	}
	return found
}
