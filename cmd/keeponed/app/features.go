package app

import (
	"context"

	"github.com/keepone-ha/keepone/cmd/features"
	"github.com/keepone-ha/keepone/pkg/admin/pins"
	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/admin/support"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/availability"
	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/install/cephrotate"
	"github.com/keepone-ha/keepone/pkg/node/guard"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/probe"
	notifydaemon "github.com/keepone-ha/keepone/pkg/notify/daemon"
	opennebuladaemon "github.com/keepone-ha/keepone/pkg/opennebula/daemon"
	"github.com/keepone-ha/keepone/pkg/pacemaker/daemon"
	powerdaemon "github.com/keepone-ha/keepone/pkg/power/daemon"
	"github.com/keepone-ha/keepone/pkg/status/doctor"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/web"
)

// registered lists the features in the order in which they register. No other file of this package names a feature.
var registered = []func(*plugin.Daemon){
	opennebuladaemon.Register,
	volume.Register,
	daemon.Register,
	notifydaemon.Register,
	web.Register,
	availability.Register,
	powerdaemon.Register,
	cephrotate.Register,
	support.Register,
}

// register lets each feature add its part. The replica and the request server must exist.
func (a *App) register() plugin.Offers {
	d := &plugin.Daemon{
		Node: plugin.Node{
			File: a.file, BootID: a.instance, Keys: a.id, Programs: a.programs, Log: a.log, Stderr: a.helpers.Log,
			Helpers: a.helpers, Ceph: a.ceph(), CephUser: a.cephUser, Containers: a.containers, Services: services{a.prober, a},
		},
		Cluster: plugin.Cluster{
			Requests: a.requests, Local: a.local, Peers: a.peers, Power: a.power, Views: features.Views,
			Leads: a.leads, VerifyQuorum: a.replica.VerifyQuorum,
			View: func(state core.State) core.View { return a.observer.View(state, boottime.Now(), a.voters()) },
			Survey: func(ctx context.Context) (api.Ceph, error) {
				return a.checks.surveys.do(ctx, a.file.Name, a.checks.checker.Ceph)
			},
			AskCeph:   func(ctx context.Context, r helper.Request) (helper.Response, error) { return a.checks.ceph.Ask(ctx, r) },
			TimeBMCs:  func(ctx context.Context) []doctor.BMCTimes { return a.checks.bmcs.Time(ctx) },
			DecideNow: func() { wake(a.decideNow) }, ReportNow: func() { wake(a.reportNow) },
		},
	}
	pins.Register(d, &a.checks.pins, func(ctx context.Context) { a.checks.bmcs.CheckNow(ctx) })
	for _, register := range registered {
		register(d)
	}
	return d.Offers
}

// services implements plugin.Services and collect.Agent. The agent starts after the daemon's ports.
type services struct {
	*probe.Prober
	app *App
}

func (s services) Failed(name core.ServiceName) (reason string, probed bool) {
	return s.app.agent.ProbeFailure(name)
}
func (s services) Wake(name core.ServiceName)                      { s.app.agent.Recheck(name) }
func (s services) Health() map[core.ServiceName]string             { return s.app.agent.Health() }
func (s services) Probes() map[core.ServiceName][]core.FailedProbe { return s.app.agent.Probes() }

func (s services) GuardAnswers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, guardTimeout)
	defer cancel()
	client, err := guard.Dial(s.app.file.RunDir)
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }()
	return client.ReportHealthy(ctx)
}
