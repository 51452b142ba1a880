package decide

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file makes VMs wait for those with a higher priority that have KEEPONE_WAIT.

// StartOrder contains the VMs that others wait for, by their ID.
type StartOrder map[int]awaitedVM

// awaitedVM is a VM with KEEPONE_WAIT that keepone is starting, or has just started.
type awaitedVM struct {
	Name     string
	Tenant   int `json:",omitempty"`
	Priority int
	Wait     oned.StartWait
	Down     core.Time `json:",omitempty"` // Wanted.Since. Version 0.5.0 has stored none
	Due      core.Time `json:",omitempty"` // since then it could start; 0 while it waits for another VM
	Started  bool      `json:",omitempty"` // it has needed a start, unlike a VM whose migration was interrupted
	Ran      core.Time `json:",omitempty"` // when it was seen running
	// WasNotReady means that READY has not been YES at some time since the VM went down, so a YES is from the new boot.
	WasNotReady bool `json:",omitempty"`
}

const (
	// startTimeout is how long VMs wait for one that does not run yet, so that one VM can't keep the cloud down.
	startTimeout = 5 * time.Minute
	// sameLoss is how far apart two VMs may have gone down, and still belong to one loss.
	sameLoss = 2 * time.Minute
	// maxAwaitedName limits the name of a VM in the row and in reasons.
	maxAwaitedName = 40
)

// IsAwaited reports whether VMs with a lower priority have to wait for it now.
func (a awaitedVM) IsAwaited(now core.Time) bool {
	switch {
	case a.Ran != 0:
		return now.Sub(a.Ran) < a.Wait.Time
	case a.Due != 0:
		return now.Sub(a.Due) < startTimeout
	}
	return true
}

// reason returns why other VMs wait. It stays the same while time passes.
func (a awaitedVM) reason() string {
	wait := terminal.Duration(a.Wait.Time.Seconds())
	switch {
	case a.Ran == 0:
		return fmt.Sprintf("%s has to run first, and gets %s for that", a.Name, terminal.Duration(startTimeout.Seconds()))
	case a.Wait.ForReady:
		return fmt.Sprintf("%s has to report that it is ready, and gets %s for that", a.Name, wait)
	}
	return fmt.Sprintf("%s gets %s to boot first", a.Name, wait)
}

// holdBack withdraws the starts that have to wait for a VM with a higher priority. It returns the order after this pass.
func (s *Inventory) holdBack(p Plan, vms []Wanted, known Records) StartOrder {
	if s.Order == nil {
		return nil
	}
	order := maps.Clone(s.Order)
	maps.DeleteFunc(order, func(vm int, awaited awaitedVM) bool {
		_, isPlanned := p[vm]
		return awaited.Ran == 0 && !isPlanned
	})
	wanted := make(map[int]Wanted, len(vms))
	for _, w := range vms {
		wanted[w.VM] = w
	}
	for _, vm := range s.InOrder(p) {
		first, mustWait := s.firstAwaited(order, wanted[vm])
		mustWait = mustWait && !known.of(vm, s.Now).HasBegun() && wanted[vm].Request == nil
		if d := p[vm]; mustWait && d.Command.Starts() {
			d.Command = vmstate.None
			d.Outcome = Waiting
			d.WaitsFor = opennebula.ForOrder
			d.Reason = first.reason()
			p[vm] = d
		}
		if awaited, is := s.nextAwaited(vm, order, p[vm], mustWait); is {
			awaited.Down = wanted[vm].Since
			order[vm] = awaited
		} else {
			delete(order, vm)
		}
	}
	return order
}

// firstAwaited returns the VM with the highest priority among those that a VM has to wait for.
func (s *Inventory) firstAwaited(order StartOrder, w Wanted) (first awaitedVM, found bool) {
	for _, vm := range slices.Sorted(maps.Keys(order)) {
		awaited := order[vm]
		isOfSameLoss := awaited.Down == 0 || awaited.Down.Sub(w.Since).Abs() <= sameLoss
		if !awaited.IsAwaited(s.At) || !isOfSameLoss || !s.precedes(awaited.Tenant, awaited.Priority, w.VM) {
			continue
		}
		if !found || awaited.Priority > first.Priority {
			first, found = awaited, true
		}
	}
	return first, found
}

// WithCurrent returns the entry of a VM that runs, by its newest details. It returns false if no VM has to wait for it any more.
func (a awaitedVM) WithCurrent(d oned.Details) (awaitedVM, bool) {
	a.Tenant = d.Tenant
	a.Priority = d.Needs.Priority
	a.Wait = d.Needs.Wait
	hasReported := a.Wait.ForReady && d.Ready && a.WasNotReady
	a.WasNotReady = a.WasNotReady || !d.Ready
	return a, !hasReported && a.Wait.Time > 0 && vmstate.Of(d).IsMeantToRun()
}

// nextAwaited returns the entry of a VM of the plan. It returns false if no VM has to wait for it.
func (s *Inventory) nextAwaited(vm int, order StartOrder, d Decision, mustWait bool) (awaitedVM, bool) {
	details := s.Details[vm]
	awaited, has := order[vm]
	staysOff := d.Outcome == LeftOff || (s.Stopped.Has(vm) && s.Stopped.Due == 0)
	switch {
	case details.Needs.Wait.Time == 0, staysOff:
		return awaitedVM{}, false
	case d.Outcome == RunsAgain, d.IsWatched:
		if awaited.Ran == 0 {
			awaited.Ran = s.At
		}
		awaited.WasNotReady = awaited.WasNotReady || !details.Ready
		return awaited, awaited.Started
	case !has, awaited.Ran != 0:
		awaited = awaitedVM{Name: core.Truncate(s.nameOf(vm), maxAwaitedName)}
	}
	awaited.Tenant = details.Tenant
	awaited.Priority = details.Needs.Priority
	awaited.Wait = details.Needs.Wait
	awaited.Started = awaited.Started || d.Command.Starts() || vmstate.Of(details).Phase == vmstate.Booting
	awaited.WasNotReady = awaited.WasNotReady || !details.Ready
	isBeforeOutage := s.Stopped.Has(vm) && awaited.Due < s.Stopped.Due
	if mustWait {
		awaited.Due = 0
	} else if awaited.Due == 0 || isBeforeOutage {
		awaited.Due = s.At
	}
	return awaited, true
}
