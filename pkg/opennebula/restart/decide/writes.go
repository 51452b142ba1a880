package decide

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// UncutWrites returns why Ceph's blocklist may not stop all writes of a VM on a host, or "".
func (s *Inventory) UncutWrites(vm int, h *Host) string {
	return vmstate.UncutWrites(vm, s.Details[vm], h.Offer, s.Writes)
}

// MayHaveLeftWrites reports whether a process of the VM may have been killed during the present boot of its host. That kernel
// completes the writes of the process when its storage is reachable again. A start that has failed leaves none.
func (s *Inventory) MayHaveLeftWrites(vm int, h *Host) bool {
	booted := h.Machine.Physical().Down
	wasThereAt := func(t core.Time) bool { return t > booted && s.arrivalOf(vm).Before(s.Wall(t)) }
	wasReleased := h.Machine.WasCutOffAfter(booted) && wasThereAt(h.Machine.Fence.Released)
	wasShutDown := s.Stopped.Has(vm) && wasThereAt(s.Stopped.Since)
	return s.HasCrashedOn(vm, h) || wasReleased || wasShutDown
}

// arrivalOf returns since when OpenNebula has listed a VM on its host, whatever became of its migrations that never started it.
func (s *Inventory) arrivalOf(vm int) time.Time {
	d := s.Details[vm]
	arrival := d.Last().Start
	for _, p := range slices.Backward(d.Placements) {
		switch {
		case p.HostID == d.Last().HostID:
			arrival = p.Start
		case !p.Run.IsZero():
			return arrival
		}
	}
	return arrival
}

// HasCrashedOn reports whether a process of the VM has died during the present boot of a host.
func (s *Inventory) HasCrashedOn(vm int, h *Host) bool {
	booted := s.EarliestWall(h.Machine.Physical().Down)
	if s.Crashes.Readings[h.Machine.Name].Of(vm).At.After(booted) {
		return true
	}
	return slices.ContainsFunc(s.Crashes.Down, func(c opennebula.Crash) bool {
		return c.VM == vm && c.Machine == h.Machine.Name && c.At.After(booted)
	})
}
