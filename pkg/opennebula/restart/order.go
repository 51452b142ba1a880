package restart

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file makes VMs wait for those with a higher priority that have KEEPONE_WAIT.

// awaitedVMs contains a row for each front-end. It is stored, because a VM leaves the row of its loss when it runs, and the
// next holder has to continue the wait.
var awaitedVMs = table.Table[startOrder]{Name: "awaited-vms"}

// startOrder contains the VMs that others wait for, by their ID.
type startOrder map[int]awaitedVM

// awaitedVM is a VM with KEEPONE_WAIT that keepone is starting, or has just started.
type awaitedVM struct {
	Name     string
	Priority int
	Wait     oned.StartWait
	Due      core.Time `json:",omitempty"` // since then it could start; 0 while it waits for another VM
	Started  bool      `json:",omitempty"` // it has needed a start, unlike a VM whose migration was interrupted
	Ran      core.Time `json:",omitempty"` // when it was seen running
	// WasNotReady means that READY has not been YES at some time since the VM went down, so a YES is from the new boot.
	WasNotReady bool `json:",omitempty"`
}

const (
	// startTimeout is how long VMs wait for one that does not run yet, so that one VM can't keep the cloud down.
	startTimeout = 5 * time.Minute
	// maxAwaitedName limits the name of a VM in the row and in reasons.
	maxAwaitedName = 40
)

// isAwaited reports whether VMs with a lower priority have to wait for it now.
func (a awaitedVM) isAwaited(now core.Time) bool {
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

// readStartOrder returns the stored VMs, without those whose wait after their start is over.
func (r *Restarter) readStartOrder(ctx context.Context, state *core.State, now core.Time) startOrder {
	row, _ := awaitedVMs.Get(state, string(r.Service))
	order := startOrder{}
	for _, vm := range slices.Sorted(maps.Keys(row.Value)) {
		awaited := row.Value[vm]
		if awaited.Ran != 0 && !awaited.isAwaited(now) {
			continue
		}
		if awaited.Ran != 0 && awaited.Wait.ForReady {
			d, err := r.Cloud.Details(ctx, vm) // after an error, the timeout still applies
			if err == nil && d.Ready && awaited.WasNotReady {
				continue
			}
			awaited.WasNotReady = awaited.WasNotReady || (err == nil && !d.Ready)
		}
		order[vm] = awaited
	}
	return order
}

// holdBack withdraws the starts that have to wait for a VM with a higher priority. It returns the order after this pass.
func (s *inventory) holdBack(p plan, records map[int]*vmRecord) startOrder {
	order := maps.Clone(s.order)
	maps.DeleteFunc(order, func(vm int, awaited awaitedVM) bool {
		_, isPlanned := p[vm]
		return awaited.Ran == 0 && !isPlanned
	})
	for _, vm := range s.inOrder(p) {
		first, mustWait := order.firstAbove(s.Details[vm].Needs.Priority, s.at)
		hasBegun := records[vm] != nil && (records[vm].started || records[vm].attempts.count > 0)
		mustWait = mustWait && !hasBegun
		if d := p[vm]; mustWait && d.command.Starts() {
			d.command = vmstate.None
			d.outcome = waiting
			d.waitsFor = opennebula.ForOrder
			d.reason = first.reason()
			p[vm] = d
		}
		if awaited, is := s.nextAwaited(vm, order, p[vm], mustWait); is {
			order[vm] = awaited
		} else {
			delete(order, vm)
		}
	}
	return order
}

// firstAbove returns the awaited VM with the highest priority above the given one.
func (o startOrder) firstAbove(priority int, now core.Time) (first awaitedVM, found bool) {
	for _, vm := range slices.Sorted(maps.Keys(o)) {
		if awaited := o[vm]; awaited.Priority > priority && awaited.isAwaited(now) {
			first, found = awaited, true
			priority = awaited.Priority
		}
	}
	return first, found
}

// nextAwaited returns the entry of a VM of the plan. It returns false if no VM has to wait for it.
func (s *inventory) nextAwaited(vm int, order startOrder, d decision, mustWait bool) (awaitedVM, bool) {
	details := s.Details[vm]
	awaited, has := order[vm]
	staysOff := d.outcome == leftOff || (s.stopped.has(vm) && s.stopped.Due == 0)
	switch {
	case details.Needs.Wait.Time == 0, staysOff:
		return awaitedVM{}, false
	case d.outcome == runsAgain, d.isWatched:
		if awaited.Ran == 0 {
			awaited.Ran = s.at
		}
		awaited.WasNotReady = awaited.WasNotReady || !details.Ready
		return awaited, awaited.Started
	case !has, awaited.Ran != 0:
		awaited = awaitedVM{Name: core.Truncate(s.nameOf(vm), maxAwaitedName)}
	}
	awaited.Priority = details.Needs.Priority
	awaited.Wait = details.Needs.Wait
	awaited.Started = awaited.Started || d.command.Starts() || vmstate.Of(details).Phase == vmstate.Booting
	awaited.WasNotReady = awaited.WasNotReady || !details.Ready
	isBeforeOutage := s.stopped.has(vm) && awaited.Due < s.stopped.Due
	if mustWait {
		awaited.Due = 0
	} else if awaited.Due == 0 || isBeforeOutage {
		awaited.Due = s.at
	}
	return awaited, true
}

// hasReleased reports whether the plan starts a VM that has waited for the order so far.
func hasReleased(earlier []opennebula.Wait, p plan) bool {
	isReleased := func(vm int) bool { return p[vm].outcome == inProgress }
	return slices.ContainsFunc(earlier, func(w opennebula.Wait) bool {
		return w.For == opennebula.ForOrder && slices.ContainsFunc(w.VMs, isReleased)
	})
}

func (s *inventory) nameOf(vm int) string {
	if names := s.namesOf([]int{vm}); len(names) > 0 {
		return names[0]
	}
	return fmt.Sprint("VM ", vm)
}

// storeStartOrder commits the order if it has changed.
func (r *Restarter) storeStartOrder(ctx context.Context, state *core.State, order startOrder) error {
	key := string(r.Service)
	row, _ := awaitedVMs.Get(state, key)
	if maps.Equal(order, row.Value) {
		return nil
	}
	command, err := awaitedVMs.Put(state, key, order)
	if err != nil {
		return err
	}
	command.Service = r.Service
	ctx, cancel := clock.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if _, err := r.Cluster.Propose(ctx, command); err != nil {
		return fmt.Errorf("store the order of starts: %w", err)
	}
	return nil
}

// resetReady removes the report of a VM's earlier boot before its start. A failure only makes other VMs wait for the timeout.
func (r *Restarter) resetReady(ctx context.Context, vm int, d oned.Details) {
	if !d.Ready || !d.Needs.Wait.ForReady {
		return
	}
	if err := r.Cloud.ResetReady(ctx, vm); err != nil {
		r.Log.Warn("can't reset READY of a VM, so other VMs wait for its timeout", "service", string(r.Service), "vm", vm, "err", err)
	}
}
