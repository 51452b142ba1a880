package daemon

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/drain"
	"github.com/keepone-ha/keepone/pkg/opennebula/hostfence"
	"github.com/keepone-ha/keepone/pkg/opennebula/repair"
	"github.com/keepone-ha/keepone/pkg/opennebula/setup"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmpower"
)

// jobs contains the servers of one daemon.
type jobs struct {
	daemon  *access.Daemon
	setup   *setup.Server
	fencer  *hostfence.Server
	drains  *drain.Server
	repairs *repair.Server
	power   *vmpower.Server
}

func newJobs(daemon *access.Daemon) jobs {
	fencer := &hostfence.Server{Daemon: daemon}
	return jobs{
		daemon:  daemon,
		setup:   &setup.Server{Daemon: daemon},
		fencer:  fencer,
		drains:  &drain.Server{Daemon: daemon},
		repairs: &repair.Server{Daemon: daemon, Fencer: fencer},
		power:   &vmpower.Server{Daemon: daemon, Fencer: fencer},
	}
}

func (j jobs) handle() {
	j.daemon.Handle()
	j.setup.Handle()
	j.fencer.Handle()
	j.drains.Handle()
	j.repairs.Handle()
	j.power.Handle()
}

// keepReconciled repairs what failures and interrupted drains have left, until ctx is canceled.
func (j jobs) keepReconciled(ctx context.Context) {
	defer clock.Go(ctx, j.drains.KeepHostsEnabled)()
	j.repairs.KeepReconciled(ctx)
}
