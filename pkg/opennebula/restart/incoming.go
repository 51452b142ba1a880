package restart

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// This file stops the half-arrived copy of a VM whose source was lost during a live migration. The VM can't start while that
// copy exists, and libvirt needs 30 s to give up on the source.

// stopIncoming makes one attempt for each such copy. It does not wait, because a slow host must not delay other VMs.
func (snd *sender) stopIncoming(s *decide.Inventory, p decide.Plan) {
	for _, vm := range s.InOrder(p) {
		if !p[vm].IsHalfArrived || snd.vms[vm].StoppedIncoming {
			continue
		}
		snd.vms[vm].StoppedIncoming = true
		target := s.Details[vm].Last().Host
		snd.querying.Go(snd.running, func(ctx context.Context) {
			ctx, cancel := clock.WithTimeout(ctx, passTimeout)
			defer cancel()
			if err := snd.Machines.StopIncoming(ctx, target, vm); err != nil {
				snd.Log.Warn("a VM whose migration was interrupted may wait for 30 s", "service", string(snd.Service), "vm", vm, "host", target, "err", err)
			}
		})
	}
}
