// Package daemon is the part of package opennebula that runs in keeponed. It connects the jobs with the real containers,
// hypervisors and Ceph.
package daemon

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/drain"
	"github.com/keepone-ha/keepone/pkg/opennebula/hostfence"
	"github.com/keepone-ha/keepone/pkg/opennebula/repair"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
	"github.com/keepone-ha/keepone/pkg/opennebula/setup"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmpower"
)

// Parts is what some jobs need beside the daemon.
type Parts struct {
	Locks interface {
		restart.Locks
		setup.PoolChecker
	}
	Fences      access.StorageFences
	Ceph        hostfence.Ceph
	Guards      hostfence.Guards
	Prober      hostfence.Prober
	Hypervisor  libvirt.Exec
	ListForeign func(context.Context) ([]string, error)
	// HasFewProcessors is that of restart.Preparer.
	HasFewProcessors bool
}

// Jobs contains the servers of one daemon.
type Jobs struct {
	Setup   *setup.Server
	Fencer  *hostfence.Server
	Drains  *drain.Server
	Repairs *repair.Server
	Power   *vmpower.Server
}

// NewJobs creates the servers, and adds their requests and work to those of the daemon.
func NewJobs(daemon *access.Daemon, parts Parts) Jobs {
	fencer := hostfence.NewServer(daemon, parts.Fences, parts.Ceph, parts.Guards)
	fencer.Prober = parts.Prober
	j := Jobs{
		Setup:   setup.NewServer(daemon, parts.Locks, parts.Fences.Ceph),
		Fencer:  fencer,
		Drains:  drain.NewServer(daemon, parts.ListForeign),
		Repairs: repair.NewServer(daemon, fencer),
		Power:   vmpower.NewServer(daemon, fencer, parts.Locks, parts.Hypervisor),
	}
	j.Power.HasFewProcessors = parts.HasFewProcessors
	daemon.Handle()
	j.Setup.Handle()
	j.Fencer.Handle()
	j.Drains.Handle()
	j.Repairs.Handle()
	j.Power.Handle()
	return j
}

// KeepReconciled repairs what failures and interrupted drains have left, until ctx is canceled.
func (j Jobs) KeepReconciled(ctx context.Context) {
	defer clock.Go(ctx, j.Drains.KeepHostsEnabled)()
	defer clock.Go(ctx, j.Drains.KeepRulesRestored)()
	j.Repairs.KeepReconciled(ctx)
}
