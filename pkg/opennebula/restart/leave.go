package restart

import (
	"context"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/drive/libvirt"
)

// This file has the last check before a VM leaves a host that is up (I3). OpenNebula reports a failure when its driver loses the
// connection, but the deployment continues on the host, and libvirt does not list a VM that it has not begun to start.

// WriterLister is an optional part of Machines. Without it no VM leaves a host that is up.
type WriterLister interface {
	// Writers lists the deployments in progress on a host, and after that its VMs.
	Writers(ctx context.Context, host string) (libvirt.Writers, error)
}

// isCertainlyIdle reports whether a host neither runs a VM, nor is about to start any. A process does not show its VM reliably.
func (r *Restarter) isCertainlyIdle(ctx context.Context, h *host, vm int) bool {
	lister, canList := r.Machines.(WriterLister)
	if !canList {
		return false
	}
	ctx, cancel := clock.WithTimeout(ctx, queryTimeout)
	defer cancel()
	writers, err := lister.Writers(ctx, h.Name)
	hasCopy := slices.ContainsFunc(writers.Copies, func(c libvirt.Copy) bool { return c.VM == vm })
	isIdle := err == nil && len(writers.Deployments) == 0 && !hasCopy
	if !isIdle {
		r.Log.Debug("a VM stays on a host that may still start it", "service", string(r.Service), "vm", vm, "host", h.Name,
			"deployments", len(writers.Deployments), "err", err)
	}
	return isIdle
}
