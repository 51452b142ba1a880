package restart

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file builds the one list of the VMs that should run, from the rows of the losses, the shutdown, the crashes and
// the requests.

// listWanted returns the wanted VMs in the order of their IDs. It adds the VMs that were hit to their losses, and admits the
// fresh crashes. If a VM has several causes, a shutdown comes before a loss, a loss before a crash, and a crash before a request.
func listWanted(s *decide.Inventory, losses []*loss, requests map[int]opennebula.StartRequest) []decide.Wanted {
	all := wantedByLosses(s, losses)
	for _, vm := range s.Stopped.VMs {
		if _, isOfLoss := all[vm]; isOfLoss || s.Stopped.Due != 0 {
			all[vm] = decide.Wanted{VM: vm, Cause: decide.ShutDown, Since: s.Stopped.Due}
		}
	}
	s.Crashes.Admit(s, func(vm int) bool {
		w, isWanted := all[vm]
		return s.Stopped.Has(vm) || (isWanted && !w.IsKnownOff)
	})
	for _, crash := range slices.Concat(s.Crashes.Down, s.Crashes.Fresh) {
		if w, isWanted := all[crash.VM]; isWanted && crash.LacksMemory { // I11: whatever it is wanted for, it needs a host with room
			w.Crash = crash
			w.Crash.Noticed = cmp.Or(crash.Noticed, s.At)
			all[crash.VM] = w
		}
	}
	for _, crash := range s.Crashes.Down {
		if _, isWanted := all[crash.VM]; isWanted || s.Stopped.Has(crash.VM) {
			continue
		}
		w := decide.Wanted{VM: crash.VM, Cause: decide.Crashed, Since: crash.Noticed, Crash: crash}
		if h := s.HostOf(crash.Machine); h != nil {
			w.From = h.Name
		}
		all[crash.VM] = w
	}
	for vm, request := range requests {
		w, isWanted := all[vm]
		switch {
		case !isWanted && s.Stopped.Has(vm):
			w = decide.Wanted{VM: vm, Cause: decide.ShutDown}
		case !isWanted, w.IsKnownOff:
			w = decide.Wanted{VM: vm, Cause: decide.Requested, Since: request.At}
		}
		w.Request = &request
		all[vm] = w
	}
	var list []decide.Wanted
	for _, vm := range slices.Sorted(maps.Keys(all)) {
		if _, exists := s.Details[vm]; exists { // otherwise it was deleted
			list = append(list, all[vm])
		}
	}
	return list
}

// validRequests returns the requests whose host exists, each with OpenNebula's name of it.
func (w *work) validRequests(s *decide.Inventory) map[int]opennebula.StartRequest {
	valid := map[int]opennebula.StartRequest{}
	for vm, request := range w.requests {
		var err error
		if request.Host, err = chosenHost(&w.state, s, request); err == nil {
			valid[vm] = request
		}
	}
	return valid
}

// chosenHost returns OpenNebula's name of the host of a request, or "" if it has none.
func chosenHost(state *core.State, s *decide.Inventory, request opennebula.StartRequest) (string, error) {
	if request.Host == "" {
		return "", nil
	}
	var names []string
	for _, h := range s.Hosts {
		names = append(names, h.Name)
	}
	return opennebula.HostNamed(state, names, request.Host)
}

// wantedByLosses returns the VMs of the losses. It makes suspects of those that may have caused a loss that has just hit them.
func wantedByLosses(s *decide.Inventory, losses []*loss) map[int]decide.Wanted {
	wasStarting := map[int]bool{}
	for _, l := range losses {
		for _, vm := range l.trackedVMs() {
			wasStarting[vm] = true
		}
	}
	for _, crash := range s.Crashes.Down {
		wasStarting[crash.VM] = wasStarting[crash.VM] || crash.Restarted
	}
	all := map[int]decide.Wanted{}
	for _, l := range losses {
		var added, left []int
		if l.isProven() && !l.isOutdated {
			added, left = l.addHitVMs(s)
		}
		if l.mayBeCausedByVM {
			for _, vm := range added {
				s.SuspectAfterLoss(vm, l.host, l.Times.Heard, wasStarting[vm])
			}
		}
		for _, vm := range slices.Concat(left, l.trackedVMs()) {
			w := decide.Wanted{VM: vm, Cause: decide.HostLost, Since: l.Times.Heard, IsKnownOff: slices.Contains(left, vm)}
			if l.host != nil {
				w.From = l.host.Name
			}
			if earlier, isWanted := all[vm]; isWanted && earlier.Since < w.Since { // it has not run since that loss
				w.Since, w.From = earlier.Since, earlier.From
			}
			all[vm] = w
		}
	}
	return all
}

// concerns reports whether the details of a VM are needed for the loss.
func (l *loss) concerns(vm oned.VM) bool {
	// The short form does not name the source of a migration.
	isMigrating := vmstate.OfListed(vm).Phase == vmstate.Migrating
	isOffThere := l.host != nil && vm.HostID == l.host.ID && vm.State == oned.StatePoweroff
	mayHaveFailedToResume := isOffThere && vm.Action == decide.NoAction
	switch {
	case slices.Contains(l.trackedVMs(), vm.ID):
		return true
	case (isMigrating || mayHaveFailedToResume) && l.machine.State == hoststate.Silent:
		return true
	case !l.isProven(), l.isOutdated:
		return false
	case vm.State == oned.StateActive:
		return vm.HostID == l.host.ID || isMigrating
	}
	return mayHaveFailedToResume || (isOffThere && vm.Action == oned.ActionMonitor)
}

// addHitVMs adds the VMs that the loss has hit to Pending. It returns them, and those that are known to stay off instead.
func (l *loss) addHitVMs(s *decide.Inventory) (added, left []int) {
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
			added = append(added, vm)
			if vmstate.Of(d).Phase == vmstate.Migrating || l.machine.IsCutOff() {
				l.Migrating = append(l.Migrating, vm)
			}
		}
	}
	slices.Sort(l.Pending)
	slices.Sort(l.Migrating)
	slices.Sort(left)
	return added, left
}

// wasStartedSince reports whether somebody has started a VM since the loss, so that it is meant to run again.
// OpenNebula also accepts a start on a host that is off.
func (l *loss) wasStartedSince(s *decide.Inventory, d oned.Details) bool {
	since := l.Down
	if !l.host.IsOff() {
		since = l.Times.Proven // in maintenance mode a boot can go unnoticed, and so can the starts after it
	}
	return !s.WithoutFutureTimes(d).Last().Run.Before(s.Wall(since).Truncate(time.Second)) // OpenNebula records whole seconds
}
