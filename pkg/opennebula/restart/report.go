package restart

import (
	"context"
	"errors"

	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file tells OpenNebula that VMs are down, which sets them to UNKNOWN.

// reportAll sends the reports of a plan for all hosts.
func (snd *sender) reportAll(ctx context.Context, s *decide.Inventory, p decide.Plan) error {
	var failures []error
	for _, h := range s.Hosts {
		failures = append(failures, snd.reportLost(ctx, s, h, p))
	}
	return errors.Join(failures...)
}

// reportLost makes OpenNebula set the VMs of a host to UNKNOWN for which the plan has that command. On a host that is off, the
// last report covers all VMs.
func (snd *sender) reportLost(ctx context.Context, s *decide.Inventory, h *decide.Host, p decide.Plan) error {
	var others []int
	due := map[int]string{}
	hasDeferred := false
	for _, vm := range s.VMs {
		switch {
		case vm.HostID != h.ID:
		case p[vm.ID].Command == vmstate.ReportLost:
			due[vm.ID] = s.Details[vm.ID].DeployID
		case p[vm.ID].IsDeferred:
			hasDeferred = true
		case !s.HostFor(vm.ID, h.ID).IsOff():
			others = append(others, vm.ID)
		}
	}
	switch {
	case len(due) == 0:
		return nil
	case hasDeferred || !h.IsOff():
		return snd.Cloud.ReportDown(ctx, h.ID, due)
	}
	return snd.Cloud.ReportLost(ctx, h.ID, others)
}
