package restart

import (
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file builds the one list of the VMs that should run, from the rows of the losses, the shutdown and the crashes.

// listWanted returns the wanted VMs in the order of their IDs. It adds the VMs that were hit to their losses, and admits the
// fresh crashes. If a VM has several causes, a shutdown comes before a loss, and a loss before a crash.
func listWanted(s *decide.Inventory, losses []*loss) []decide.Wanted {
	all := map[int]decide.Wanted{}
	for _, l := range losses {
		var left []int
		if l.isProven() && !l.isOutdated {
			left = l.addHitVMs(s)
		}
		for _, vm := range slices.Concat(left, l.trackedVMs()) {
			all[vm] = decide.Wanted{VM: vm, Cause: decide.HostLost, IsKnownOff: slices.Contains(left, vm)}
		}
	}
	for _, vm := range s.Stopped.VMs {
		if _, isOfLoss := all[vm]; isOfLoss || s.Stopped.Due != 0 {
			all[vm] = decide.Wanted{VM: vm, Cause: decide.ShutDown}
		}
	}
	s.Crashes.Admit(s, func(vm int) bool {
		w, isWanted := all[vm]
		return s.Stopped.Has(vm) || (isWanted && !w.IsKnownOff)
	})
	for _, crash := range s.Crashes.Down {
		if _, isWanted := all[crash.VM]; !isWanted && !s.Stopped.Has(crash.VM) {
			all[crash.VM] = decide.Wanted{VM: crash.VM, Cause: decide.Crashed, Crash: crash}
		}
	}
	var list []decide.Wanted
	for _, vm := range slices.Sorted(maps.Keys(all)) {
		if _, exists := s.Details[vm]; exists { // otherwise it was deleted
			list = append(list, all[vm])
		}
	}
	return list
}

// concerns reports whether the details of a VM are needed for the loss.
func (l *loss) concerns(vm oned.VM) bool {
	// The short form does not name the source of a migration.
	isMigrating := vmstate.OfListed(vm).Phase == vmstate.Migrating
	switch {
	case slices.Contains(l.trackedVMs(), vm.ID):
		return true
	case isMigrating && l.machine.State == hoststate.Silent:
		return true
	case !l.isProven(), l.isOutdated:
		return false
	case vm.State == oned.StateActive:
		return vm.HostID == l.host.ID || isMigrating
	}
	mayBeHit := vm.Action == oned.ActionMonitor || (vm.Action == decide.NoAction && decide.HadStorageFence(l.machine, l.Times.Heard))
	return vm.HostID == l.host.ID && vm.State == oned.StatePoweroff && mayBeHit
}

// addHitVMs adds the VMs that the loss has hit to Pending. It returns those of them that are known to stay off instead.
func (l *loss) addHitVMs(s *decide.Inventory) (left []int) {
	l.Left = slices.DeleteFunc(slices.Clone(l.Left), func(vm int) bool {
		d, isRead := s.Details[vm]
		return isRead && l.wasStartedSince(s, d)
	})
	for vm, d := range s.Details {
		switch {
		case slices.Contains(l.Pending, vm), s.Stopped.Has(vm), !s.IsHit(vm, d, l.host, l.Times.Heard):
		case slices.Contains(l.Left, vm):
			left = append(left, vm)
		default:
			l.Pending = append(l.Pending, vm)
			if vmstate.Of(d).Phase == vmstate.Migrating || l.machine.IsCutOff() {
				l.Migrating = append(l.Migrating, vm)
			}
		}
	}
	slices.Sort(l.Pending)
	slices.Sort(l.Migrating)
	slices.Sort(left)
	return left
}

// wasStartedSince reports whether somebody has started a VM since the loss, so that it is meant to run again.
// OpenNebula also accepts a start on a host that is off.
func (l *loss) wasStartedSince(s *decide.Inventory, d oned.Details) bool {
	since := l.Down
	if !l.host.IsOff() {
		since = l.Times.Proven // in maintenance mode a boot can go unnoticed, and so can the starts after it
	}
	return !d.Last().Run.Before(s.Wall(since).Truncate(time.Second)) // OpenNebula records whole seconds
}
