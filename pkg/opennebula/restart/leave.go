package restart

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/libvirt"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/internal/vmstate"
)

// This file has the last check before a VM leaves a host that is up (I3). OpenNebula reports a failure when its driver loses the
// connection, but the deployment continues on the host, and libvirt does not list a VM that it has not begun to start.

// WriterLister is an optional part of Machines. Without it no VM leaves a host that is up.
type WriterLister interface {
	// Writers lists the deployments in progress on a host, and after that its VMs.
	Writers(ctx context.Context, host string) (libvirt.Writers, error)
}

// quietHold is how long a VM stays on its host before the status says why. Ordinary deployments of other VMs finish within it.
const quietHold = time.Minute

// busyHost is a host that may be about to start a VM.
type busyHost struct {
	reason string
	// until is when the host is checked again. A host that responds slowly is checked rarely, because the pass waits for it.
	until time.Time
}

// holdOnBusyHosts withdraws the moves of VMs whose host is up, and may still start them.
func (r *Restarter) holdOnBusyHosts(ctx context.Context, s *inventory, p plan) {
	leaving := map[int][]int{}
	for _, vm := range s.inOrder(p) {
		own := s.hostFor(vm, s.Details[vm].Last().HostID)
		if p[vm].command == vmstate.Migrate && !own.isOff() {
			leaving[own.ID] = append(leaving[own.ID], vm)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(leaving)) {
		if !s.now.Before(r.busyHosts[id].until) {
			r.checkIdle(ctx, s.host(id), leaving[id])
		}
		busy, isBusy := r.busyHosts[id]
		if !isBusy {
			continue
		}
		for _, vm := range leaving[id] {
			held := p[vm]
			held.command = vmstate.None
			if s.now.Sub(r.trackVM(s, vm).attempts.idleSince) >= quietHold {
				held = waitFor(opennebula.ForOperator, "its start has failed, and it can't move yet: %s", busy.reason)
				held.keepsFailing = true
			}
			p[vm] = held
		}
	}
}

// checkIdle updates the host's entry in busyHosts.
func (r *Restarter) checkIdle(ctx context.Context, h *host, vms []int) {
	began := clock.Now(ctx)
	err := r.confirmIdle(ctx, h, vms)
	if err == nil {
		delete(r.busyHosts, h.ID)
		return
	}
	pause := max(repeatAfter, restFactor*clock.Since(ctx, began))
	r.busyHosts[h.ID] = busyHost{reason: core.Truncate(err.Error(), maxReason), until: clock.Now(ctx).Add(pause)}
}

// confirmIdle returns nil if a host runs none of the VMs, and is not about to start any VM. A process does not show its VM reliably.
func (r *Restarter) confirmIdle(ctx context.Context, h *host, vms []int) error {
	lister, canList := r.Machines.(WriterLister)
	if !canList {
		return fmt.Errorf("keepone can't list the processes of %s", h.Name)
	}
	ctx, cancel := clock.WithTimeout(ctx, queryTimeout)
	defer cancel()
	writers, err := lister.Writers(ctx, h.Name)
	switch {
	case err != nil:
		return fmt.Errorf("check %s for deployments: %w", h.Name, err)
	case len(writers.Deployments) > 0:
		return fmt.Errorf("a deployment is still in progress on %s. Check libvirt and the storage there", h.Name)
	case slices.ContainsFunc(writers.Copies, func(c libvirt.Copy) bool { return slices.Contains(vms, c.VM) }):
		return fmt.Errorf("a deployment has just finished on %s", h.Name)
	}
	return nil
}
