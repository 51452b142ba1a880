package app

import (
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"os"

	"github.com/keepone-ha/keepone/cmd/features"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/fenceagent"
	"github.com/keepone-ha/keepone/pkg/node/agent"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/status/doctor"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/blockfs"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/storage/dmcache"
)

// checks holds the parts of pkg/status/doctor. Operators with read access may request checks that put load on
// BMCs or Ceph, so concurrent requests share one run of each check.
type checks struct {
	ceph        *doctor.Ceph
	storage     *doctor.Storage
	bmcs        *doctor.BMCs
	pins        fenceagent.Pins // of the fence devices
	machines    *doctor.Machines
	caches      *doctor.Caches
	uplinks     *doctor.Uplinks
	outlook     *doctor.OutlookWatch
	checker     doctor.Checker
	survey      func(context.Context) api.Ceph
	public      func(core.State) core.State // removes the secrets
	startFailed chan struct{}               // 1: check storage now

	findings    shared[core.NodeName, doctor.Findings] // by this node's name, like the next three
	doctors     shared[core.NodeName, api.Doctor]
	fenceChecks shared[core.NodeName, api.FenceCheck]
	surveys     shared[core.NodeName, api.Ceph]
	costs       shared[core.NodeName, api.Cost] // by the node that would be powered off
}

// newChecks connects the checks. They use the other parts of a when they run.
func newChecks(a *App) *checks {
	c := &checks{startFailed: make(chan struct{}, 1), ceph: doctor.NewCeph(func() doctor.Connection {
		return storageHelper{helper.NewControl(a.helpers, a.ceph()), a}
	})}
	c.public = func(state core.State) core.State { return a.requests.Public(state) }
	state := func() core.State { return a.replica.State() }
	report := func() { wake(a.reportNow) }
	call := func(ctx context.Context, member core.NodeName, method string, in, out any) error {
		return a.peers.Call(ctx, member, method, in, out)
	}
	heard := func(name core.NodeName) boottime.Time { return a.observer.LastHeard(name) }
	c.storage = doctor.NewStorage(c.ceph, a.file.Links, host{a})
	c.storage.FollowKey(a.cephUser.Get)
	c.machines = doctor.NewMachines(a.file.Name, heard, call, a.log)
	a.bmcs.Know(c.machines)
	c.bmcs = doctor.NewBMCs(
		a.file.Name, a.bmcs, c.machines,
		func() (core.State, <-chan struct{}) { return a.replica.Watch() }, report,
	)
	c.caches = doctor.NewCaches(a.file.Name, a.file.RunDir, state, a.tell, a.log)
	c.survey = surveyWith(c.ceph.Survey, a)
	c.uplinks = doctor.NewUplinksByVLAN(a.file.Name, doctor.LocalNetwork())
	c.outlook = &doctor.OutlookWatch{
		Self: a.file.Name, Ceph: c.ceph, Changed: report,
		Watch: func() (core.State, <-chan struct{}) { return a.replica.Watch() }, Now: func() core.Time { return a.replica.Now() },
	}
	c.checker = doctor.Checker{
		Self: a.file.Name, State: state, Ceph: surveyWith(c.ceph.SurveyForDoctor, a),
		Facts: a.factsForChecks, Call: call, Heard: heard, Storage: c.storage, BMCs: c.bmcs,
		GuardVersion: a.guard.version,
		CephConf:     a.file.Ceph.Conf, CephUser: a.cephUser, Monitors: a.ceph().Monitors, Watchdog: a.file.Watchdog.Device, Features: features.Views,
	}
	return c
}

// mapperChooser is an agent.Starter that replaces the mapper "auto" in each plan with this node's choice. The
// activation writes that choice into the record, from which a stop works (I7).
type mapperChooser struct {
	agent.Starter
	storage *doctor.Storage
	log     *slog.Logger
}

func (m mapperChooser) Start(ctx context.Context, plan helper.Plan) (agent.Activation, error) {
	if plan.Volume.Spec.Mapper == core.MapperAuto && !plan.Restart { // a restart in place keeps its mapping
		mapper := m.storage.Mapper(ctx, plan.Volume.Spec)
		m.log.Info("chose the mapper", "service", string(plan.Service), "mapper", mapper.Name, "reason", mapper.Reason)
		plan.Volume.Spec.Mapper = mapper.Name
	}
	return m.Starter.Start(ctx, plan)
}

// storageHelper responds to queries about Ceph's daemons itself if the cluster has no Ceph.
type storageHelper struct {
	*helper.Control
	app *App
}

func (h storageHelper) Do(ctx context.Context, r helper.Request) (helper.Response, error) {
	if r.Costs != nil || r.OSDs != nil || r.Health != nil {
		if state := h.app.replica.State(); !state.Spec.UsesCeph() {
			return helper.Response{Cost: &storage.Cost{}, Up: &storage.Up{}, Health: &ceph.Health{}}, nil
		}
	}
	return h.Control.Do(ctx, r)
}

// serve handles the requests of other members.
func (c *checks) serve(peers *rpc.Node) {
	peers.Handle(doctor.MethodFindings, c.serveFindings)
	peers.Handle(doctor.MethodMachine, func(context.Context, core.NodeName, json.RawMessage) (any, error) {
		return doctor.LocalMachine(), nil
	})
}

// loops returns what runs as long as the daemon.
func (c *checks) loops(a *App) []func(context.Context) {
	return []func(context.Context){
		c.bmcs.Watch, c.caches.Watch, c.outlook.Run, a.removeUnusedProbePorts,
		func(ctx context.Context) {
			c.storage.Watch(ctx, c.startFailed, a.replica.State, func() { wake(a.reportNow) })
		},
		func(ctx context.Context) { c.uplinks.Watch(ctx, a.replica.State, func() { wake(a.reportNow) }) },
	}
}

func (c *checks) serveFindings(ctx context.Context, _ core.NodeName, _ json.RawMessage) (any, error) {
	return c.findings.do(ctx, c.checker.Self, c.checker.Findings)
}

func (c *checks) opDoctor(ctx context.Context, _ rpc.Caller, _ json.RawMessage, send func(any) error) (any, error) {
	ctx, stop := doctor.WithProgress(ctx, send)
	defer stop()
	return c.doctors.do(ctx, c.checker.Self, c.checker.Doctor)
}

func (c *checks) opFenceCheck(ctx context.Context, _ rpc.Caller, _ json.RawMessage, send func(any) error) (any, error) {
	ctx, stop := doctor.WithProgress(ctx, send)
	defer stop()
	return c.fenceChecks.do(ctx, c.checker.Self, func(ctx context.Context) api.FenceCheck {
		check := c.checker.FenceCheck(ctx)
		check.Look.State = c.public(check.Look.State)
		return check
	})
}

// surveyWith returns a function that queries Ceph's layout and the permissions of this node's key.
func surveyWith(survey func(context.Context, core.Spec) (ceph.Survey, error), a *App) func(context.Context) api.Ceph {
	return func(ctx context.Context) api.Ceph {
		found, err := survey(ctx, a.replica.State().Spec)
		response := api.Ceph{User: a.ceph().User, Survey: found}
		if err != nil {
			response.Problem = err.Error()
		}
		return response
	}
}

func (c *checks) opCeph(ctx context.Context, _ rpc.Caller, _ json.RawMessage, _ func(any) error) (any, error) {
	return c.surveys.do(ctx, c.checker.Self, c.survey)
}

// opCosts returns what Ceph would lose if a node were powered off.
func (a *App) opCosts(ctx context.Context, _ rpc.Caller, in api.Costs, _ func(any) error) (any, error) {
	return a.checks.costs.do(ctx, in.Node, func(ctx context.Context) api.Cost { return api.Cost{Reason: a.costs(ctx, in.Node)} })
}

// host implements doctor.Host.
type host struct{ app *App }

func (host) HasBridge(name string) bool {
	_, err := net.InterfaceByName(name)
	return err == nil
}

func (host) MapsVolumes(ctx context.Context) error { return dmcache.CheckKernel(ctx, nil) }

// HasLibraryDevices needs no modprobe: systemd creates both files for modules that are installed, and the kernel
// loads a module when its file is opened.
func (host) HasLibraryDevices() error {
	for _, device := range []string{"/dev/fuse", "/dev/loop-control"} {
		if _, err := os.Stat(device); err != nil {
			return err
		}
	}
	return nil
}

func (h host) VolumeFull(ctx context.Context, service core.ServiceName) bool {
	return h.app.volumeFull(ctx, service)
}

// volumeFull reports whether a service's volume is mounted here and full.
func (a *App) volumeFull(ctx context.Context, name core.ServiceName) bool {
	record, err := release.Load(a.file.RunDir, name)
	if err != nil {
		return false
	}
	facts, err := release.ReadFacts(a.file.RunDir, record)
	return err == nil && facts.Mounted && blockfs.Full(ctx, record.Storage.Mount)
}

// factsForChecks waits until a new leader has the reports of the nodes, because it can't give a verdict before.
func (a *App) factsForChecks(ctx context.Context) api.Facts {
	facts := a.requests.Facts(ctx)
	if facts.Quorum && !facts.View.Settled {
		facts = a.requests.SettledFacts(ctx)
	}
	return a.requests.WithForecast(ctx, facts)
}
