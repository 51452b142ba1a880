package power

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// isBeforeTable reports whether a shutdown has begun at level 15, where only Shutdown.Guests has listed the VMs.
func isBeforeTable(o *plan.Shutdown) bool { return len(o.Guests) > 0 && !o.GuestsInTable }

// moveVMsIntoTable adds the VMs of a shutdown that isBeforeTable to opennebula.StoppedVMs, so that they are started again.
func (s *Controller) moveVMsIntoTable(ctx context.Context, o *plan.Shutdown) error {
	if !isBeforeTable(o) {
		return nil
	}
	state := s.Cluster.State()
	for _, service := range state.ServiceNames() {
		vms := o.Guests[service]
		if len(vms) == 0 {
			continue
		}
		err := s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
			row := opennebula.StoppedOf(state, service)
			row.VMs = opennebula.SortedSet(append(row.VMs, vms...))
			row.ByOpenNebula = opennebula.SortedSet(append(row.ByOpenNebula, vms...))
			row.Since = s.Cluster.Now()
			return opennebula.PutStopped(state, service, row)
		})
		if err != nil {
			return err
		}
	}
	o.GuestsInTable = true
	return nil
}
