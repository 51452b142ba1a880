package opennebula

import (
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
)

// WaitingForOperator returns the sorted IDs of a front-end's VMs that should run, and whose wait is ForOperator.
func WaitingForOperator(s *core.State, service core.ServiceName) []int {
	waits := slices.Concat(CrashedOf(s, service).Waits, StoppedOf(s, service).Waits)
	for _, m := range s.Spec.Machines() {
		row, _ := Losses.Get(s, LossKey(service, m.Name))
		waits = append(waits, row.Value.AllWaits()...)
	}
	var vms []int
	for _, w := range waits {
		if w.For == ForOperator {
			vms = append(vms, w.VMs...)
		}
	}
	return SortedSet(vms)
}
