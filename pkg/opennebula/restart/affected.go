package restart

import (
	"cmp"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// This file lists the VMs of an event, so that its incident can name each one.

// startedVMs contains the name and the last start of each VM that this run has started after a loss. The row of a loss has no
// room for them.
type startedVMs map[int]core.AffectedVM

func (started *startedVMs) note(s *decide.Inventory, vms []int, now core.Time) {
	if len(vms) == 0 {
		return
	}
	if *started == nil {
		*started = startedVMs{}
	}
	names := namesByID(s)
	for _, vm := range vms {
		(*started)[vm] = core.AffectedVM{Name: names[vm], Ran: now}
	}
}

func namesByID(s *decide.Inventory) map[int]string {
	names := make(map[int]string, len(s.VMs))
	for _, vm := range s.VMs {
		names[vm.ID] = vm.Name
	}
	return names
}

// affectedBy returns the VMs of a loss. Those that are still down come first, because an event has room only for some.
func (started startedVMs) affectedBy(s *decide.Inventory, l opennebula.Loss) []core.AffectedVM {
	names := namesByID(s)
	var down, running []core.AffectedVM
	for _, vm := range l.DownVMs() {
		down = append(down, core.AffectedVM{ID: vm, Name: names[vm], Since: l.Times.Heard})
	}
	for host, vms := range l.Running {
		for _, vm := range vms {
			known := started[vm]
			if known.Ran <= l.Times.Heard { // another holder has started it
				known.Ran = l.Times.Ran
			}
			running = append(running, core.AffectedVM{ID: vm, Name: cmp.Or(names[vm], known.Name), Since: l.Times.Heard, Ran: known.Ran, Host: host})
		}
	}
	slices.SortFunc(running, func(a, b core.AffectedVM) int { return cmp.Compare(a.ID, b.ID) })
	return append(down, running...)
}

// restartedAfter returns the VMs of some crashes, which run again since this pass.
func restartedAfter(s *decide.Inventory, crashes []opennebula.Crash) []core.AffectedVM {
	var vms []core.AffectedVM
	for _, crash := range crashes {
		vms = append(vms, core.AffectedVM{ID: crash.VM, Name: crash.Name, Since: cmp.Or(crash.Noticed, s.At), Ran: s.At, Host: s.Details[crash.VM].Last().Host})
	}
	return vms
}

// ifStorable returns nil while a member of the previous version would halt at the VMs of an event.
func ifStorable(state *core.State, vms []core.AffectedVM) []core.AffectedVM {
	if state.Level < core.LevelSafeDefaults {
		return nil
	}
	return vms
}
