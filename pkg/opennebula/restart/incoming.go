package restart

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/base/clock"
)

// This file stops the half-arrived copy of a VM whose source was lost during a live migration. The VM can't start while that
// copy exists, and libvirt needs 30 s to give up on the source.

// stopIncoming makes one attempt for each such copy. It does not wait, because a slow host must not delay other VMs.
func (r *Restarter) stopIncoming(s *inventory, p plan) {
	for _, vm := range s.inOrder(p) {
		if !p[vm].isHalfArrived || r.trackVM(s, vm).stoppedIncoming {
			continue
		}
		r.vms[vm].stoppedIncoming = true
		target := s.Details[vm].Last().Host
		r.querying.Go(r.running, func(ctx context.Context) {
			ctx, cancel := clock.WithTimeout(ctx, passTimeout)
			defer cancel()
			if err := r.Machines.StopIncoming(ctx, target, vm); err != nil {
				r.Log.Warn("a VM whose migration was interrupted may wait for 30 s", "service", string(r.Service), "vm", vm, "host", target, "err", err)
			}
		})
	}
}
