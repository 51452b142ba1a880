// Package app connects the parts of keeponed. It decides nothing.
package app

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/admin/poweron"
	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/cluster/leader"
	"github.com/keepone-ha/keepone/pkg/cluster/membership"
	"github.com/keepone-ha/keepone/pkg/cluster/observe"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/cluster/replica"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/network/netif"
	"github.com/keepone-ha/keepone/pkg/node/agent"
	"github.com/keepone-ha/keepone/pkg/node/container"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/probe"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/status/collect"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/cephconf"
	"github.com/keepone-ha/keepone/pkg/storage/cephmon"
	"github.com/keepone-ha/keepone/pkg/storage/cephnotify"
)

// defaultElection is the election timeout of a new node until it has the cluster document.
const defaultElection = 400 * time.Millisecond

// Options contains the settings with which a daemon starts.
type Options struct {
	File   config.NodeFile
	Binary string // path of this daemon's program: helper processes run it too
	Log    *slog.Logger
	Stderr io.Writer // of helpers
	// Programs is the directory of keepone's other programs. The default is the directory of this program.
	Programs string

	Turn func() // called by the report loop: a healthy daemon calls it every 2 s at least. Nil: not needed
}

// App is one node's daemon.
type App struct {
	file     config.NodeFile
	log      *slog.Logger
	id       *pki.Identity
	instance core.BootID

	members    *membership.Members
	mux        *rpc.Mux
	peers      *rpc.Node
	replica    *replica.Replica
	observer   *observe.Observer
	helpers    helper.Helpers
	cephUser   *storage.CephUser
	bmcs       *fence.Reader
	overrides  *cephmon.Overrides
	placement  cephnotify.Placement
	checks     *checks
	containers *container.Containers
	prober     *probe.Prober
	programs   string

	agent   *agent.Agent
	leader  *leader.Leader
	guard   *guardLink
	turn    func()
	began   time.Time
	current chan struct{} // closed once State has all that was committed before this daemon started

	local    *rpc.Local
	requests *requests.Server
	status   *collect.Collector
	power    *poweron.Switch
	offers   plugin.Offers

	managerStart managerStart

	decideNow chan struct{} // 1: wakes the leader
	reportNow chan struct{} // 1: wakes the report loop

	stop []func() // called from the last to the first
	wait sync.WaitGroup
	end  context.CancelFunc
}

// New reads this node's identity. Start opens everything else.
func New(o Options) (*App, error) {
	if err := membership.CheckLevel(o.File.DataDir); err != nil {
		return nil, fmt.Errorf("start keeponed: %w", err)
	}
	id, err := pki.Load(o.File.DataDir)
	if err != nil {
		return nil, fmt.Errorf("start keeponed: %w", err)
	}
	if id.Name != o.File.Name {
		return nil, fmt.Errorf("start keeponed: the node file names %q, the certificate in %s is %q's", o.File.Name, o.File.DataDir, id.Name)
	}
	if err := os.MkdirAll(o.File.RunDir, 0o755); err != nil {
		return nil, fmt.Errorf("start keeponed: create run directory: %w", err)
	}
	instance, err := release.BootID(o.File.RunDir)
	if err != nil {
		return nil, fmt.Errorf("start keeponed: %w", err)
	}
	a := &App{
		file: o.File, log: o.Log, id: id, instance: instance,
		helpers:   helper.Helpers{Binary: o.Binary, Log: o.Stderr, Scope: scopes(o.File, o.Log)},
		cephUser:  storage.NewCephUser(o.File.Ceph.User, o.File.Ceph.Keyring),
		overrides: MonitorOverrides(o.File.RunDir),
		current:   make(chan struct{}), decideNow: make(chan struct{}, 1), reportNow: make(chan struct{}, 1),
	}
	a.bmcs = fence.NewReader(a.openBMC)
	a.turn = o.Turn
	if a.turn == nil {
		a.turn = func() {}
	}
	a.members, err = membership.Load(membership.Config{
		Self: o.File.Name, DataDir: o.File.DataDir, Identity: id, Current: a.current, Log: o.Log,
		Call: func(ctx context.Context, node core.NodeName, method string, req, resp any) error {
			return a.peers.Call(ctx, node, method, req, resp)
		},
		Commit:  func(ctx context.Context, c core.Command) error { return a.requests.Commit(ctx, c) },
		AddNode: func(node core.NodeSpec) (core.Configure, error) { return a.requests.NewNode(node) }, CheckBMC: a.checkNewBMC,
		Ports: pki.Ports(o.File.Ports), Ceph: pki.Ceph(o.File.Ceph), CephUser: a.cephUser.Get,
	})
	if err != nil {
		return nil, fmt.Errorf("start keeponed: %w", err)
	}
	a.programs = o.Programs
	if a.programs == "" {
		own, _ := os.Executable() // it never fails on Linux
		a.programs = filepath.Dir(own)
	}
	a.containers = &container.Containers{Binary: o.Binary, RunDir: o.File.RunDir, VolumesDir: o.File.VolumesDir}
	a.prober = probe.NewProber(a.containers, id.Unseal, o.Log)
	a.observer = observe.New(o.File.Name, boottime.Now(), func() { wake(a.decideNow) })
	a.guard = newGuardLink(a)
	a.checks = newChecks(a)
	return a, nil
}

// ceph returns the settings for helpers. They follow a rotation of the key.
func (a *App) ceph() storage.Ceph {
	return storage.Ceph{Conf: a.file.Ceph.Conf, Monitors: filepath.Join(a.file.DataDir, cephconf.MonitorsFile)}.Following(a.cephUser)
}

// preparedStarter passes each plan to the features before it starts the activation.
type preparedStarter struct {
	agent.Starter
	before []func(*helper.Plan)
}

func (s preparedStarter) Start(ctx context.Context, plan helper.Plan) (agent.Activation, error) {
	for _, prepare := range s.before {
		prepare(&plan)
	}
	return s.Starter.Start(ctx, plan)
}

// wake wakes a loop that waits on c.
func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Start opens the ports and Raft's log, and starts all loops. After an error nothing is left open.
func (a *App) Start(ctx context.Context) (err error) {
	a.began = time.Now()
	ctx, a.end = context.WithCancel(ctx)
	defer func() {
		if err != nil {
			a.Stop()
		}
	}()
	mux := rpc.NewMux(a.id, a.members.Admit, a.log)
	a.mux = mux
	dialer := rpc.NewDialer(a.id, a.addresses, a.members.Admit, nil)
	a.peers = rpc.NewNode(a.file.Name, mux, dialer, a.log)
	a.onStop(func() { _ = a.peers.Close() })
	a.peers.Handle(methodReport, a.serveReport)
	a.peers.Handle(methodApplied, a.serveApplied)
	a.peers.Handle(methodTime, a.serveTime)
	a.checks.serve(a.peers)
	a.peers.Handle(membership.MethodKey, a.members.ServeKey)
	rpc.ServeJoin(mux, a.id, a.members.Greet, a.members.Introduce, a.members.Redeem)
	a.onStop(func() { _ = mux.Close() }) // after the replica: Close waits for connections, and one of Raft's may wait for a disk that hangs
	a.replica, err = replica.New(replica.Options{
		Self: a.file.Name, Incarnation: a.id.Incarnation, DataDir: a.file.DataDir,
		Stream: rpc.NewStream(a.file.Name, mux, dialer), Caller: a.peers,
		ElectionTimeout: a.electionAtStart(), Logger: a.log, Authorize: a.authority, CheckOnLeader: func(c core.Command) error { return a.leader.Permits(c) },
		OnApply: func(core.State) { wake(a.decideNow) },
	})
	if err != nil {
		return fmt.Errorf("start keeponed: %w", err)
	}
	a.onStop(func() { _ = a.replica.Stop() })
	a.members.UseReplica(a.replica)
	a.leader = a.newLeader()
	a.leader.Restrain(a.guard) // I5: before any loop runs
	a.local = rpc.NewLocal(a.log)
	a.requests = a.newRequests(ctx)
	a.power = poweron.New(a.replica.State, a.bmcs, a.log)
	a.power.WakeWith(netif.Wake)
	a.peers.Handle(requests.MethodHolder, a.requests.ServeHolder)
	a.offers = a.register()
	a.checks.checker.More = a.offers.Checks
	a.checks.checker.Refresh = a.offers.Refresh
	a.status = a.newStatus()
	a.warnIdentity()
	a.peers.Handle(replica.MethodPropose, a.replica.HandlePropose)
	a.peers.Handle(replica.MethodProbeDisk, a.replica.HandleProbeDisk)
	if err := a.listen(ctx, mux); err != nil {
		return err
	}
	if err := a.bootstrap(ctx); err != nil {
		return err
	}
	a.agent = a.newAgent()
	a.work(ctx)
	if err := a.startMetrics(ctx); err != nil {
		return err
	}
	return a.openLocal()
}

// electionAtStart returns the election timeout of the last known cluster document, or of the first
// one.
func (a *App) electionAtStart() time.Duration {
	if known := a.members.ElectionTimeout(); known > 0 {
		return known
	}
	path := filepath.Join(a.file.DataDir, config.FirstDocumentFile)
	if text, err := os.ReadFile(path); err == nil {
		if spec, err := config.Parse(string(text), config.Options{File: path, Sealed: true}); err == nil {
			return spec.Timing.RaftElection
		}
	}
	return defaultElection
}

func (a *App) onStop(f func()) { a.stop = append(a.stop, f) }

// listen serves the node port on every link.
func (a *App) listen(ctx context.Context, mux *rpc.Mux) error {
	for _, link := range a.file.Links {
		l, err := rpc.Listen(ctx, netip.AddrPortFrom(link, a.file.Ports.API))
		if err != nil {
			return fmt.Errorf("start keeponed: %w", err)
		}
		a.wait.Go(func() {
			if err := mux.Serve(l); err != nil {
				a.log.Error("node port closed", "err", err)
			}
		})
	}
	return nil
}

// bootstrap creates the cluster if `keepone init` left its first document. The document stays until
// everything is committed, so the next start continues after an interruption.
func (a *App) bootstrap(ctx context.Context) error {
	path := filepath.Join(a.file.DataDir, config.FirstDocumentFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("found cluster: %w", err)
	}
	spec, err := config.Parse(string(text), config.Options{File: path, Sealed: true})
	if err != nil {
		return fmt.Errorf("found cluster: %w", err)
	}
	const bound = 15 * time.Second
	ctx, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	document := core.Document{Text: string(text), Digest: config.Digest(string(text))}
	if err := a.replica.Bootstrap(ctx); err != nil && !errors.Is(err, replica.ErrBootstrapped) {
		return fmt.Errorf("found cluster: %w", err)
	}
	_, err = a.replica.Propose(ctx, core.Init{Cluster: newClusterID(spec.Cluster), Document: document, Spec: spec, Level: core.Level})
	if err != nil && a.replica.State().Cluster == "" { // else an earlier start has committed it
		return fmt.Errorf("found cluster: %w", err)
	}
	_, err = a.replica.Propose(ctx, core.Join{Node: a.file.Name, Incarnation: a.id.Incarnation, PublicKey: a.members.PublicKeys(), Level: core.Level})
	if _, member := a.replica.State().Nodes[a.file.Name]; err != nil && !member {
		return fmt.Errorf("found cluster: %w", err)
	}
	a.log.Info("cluster founded", "cluster", spec.Cluster)
	return os.Remove(path)
}

func (a *App) newAgent() *agent.Agent {
	return agent.New(agent.Config{
		Self: a.file.Name, BootID: a.instance,
		Paths: agent.Paths{
			Run: a.file.RunDir, Volumes: a.file.VolumesDir, Cgroups: a.file.CgroupRoot, Ceph: a.ceph(),
		},
		Replica:      a.replica,
		Starter:      preparedStarter{mapperChooser{starter{a.helpers, a.checks.ceph.Timeout}, a.checks.storage, a.log}, a.offers.BeforeStart},
		Node:         Node(a.file.RunDir, func() { wake(a.reportNow) }),
		Net:          container.Network(a.file.RunDir, func(what string, err error) { a.log.Warn(what, "err", err) }),
		Prober:       a.prober,
		LeaderView:   func(ctx context.Context) core.View { return a.requests.Facts(ctx).LeaderView() },
		PendingUnit:  a.prober.PendingUnit,
		FindWork:     a.prober.FindWork,
		Shares:       &container.Shares{},
		Claims:       a.offers.Manager.Claims,
		Leased:       a.guard.leased,
		StartFailed:  func() { wake(a.checks.startFailed) },
		VolumeFull:   a.volumeFull,
		ShuttingDown: release.InitShuttingDown,
		Suspended:    a.containers.Suspended,
		EndStopped:   func(service core.ServiceSpec) string { return a.containers.EndStopped(service, a.log) },
		Log:          a.log,
	})
}

// work starts the loops that run as long as the daemon.
func (a *App) work(ctx context.Context) {
	loops := []func(context.Context){
		a.guard.run, a.members.Keep, a.newReporter().Run, a.newExecutor().Run, a.leader.Run, a.closeRemoved, a.power.Run,
		a.followLeaderTime, a.restoreMonitors,
		func(ctx context.Context) { a.containers.CopyConsoles(ctx, a.log) },
		func(ctx context.Context) {
			if a.catchUp(ctx) == nil {
				close(a.current)
				a.warnTooOld()
				a.offers.Manager.Adopt()
				a.wait.Go(func() { a.logHistory(ctx) })
				a.wait.Go(func() { a.newCephNotifier().Run(ctx) })
				_ = a.agent.Run(ctx)
			}
		},
	}
	for _, loop := range slices.Concat(loops, a.checks.loops(a), a.offers.Loops) {
		a.wait.Go(func() { loop(ctx) })
	}
	a.onStop(a.checks.ceph.Close)
	a.onStop(a.bmcs.Close)
}

// Fatal returns a channel that delivers the error after which the daemon must exit.
func (a *App) Fatal() <-chan error { return a.replica.Fatal() }

// Stop stops the daemon. Containers continue: the guard watches them, and the next daemon adopts
// them.
func (a *App) Stop() {
	if a.leader != nil && a.replica.Leads() {
		a.leader.Resign(context.Background())
	}
	if a.end != nil {
		a.end()
	}
	for i := len(a.stop) - 1; i >= 0; i-- {
		a.stop[i]()
	}
	a.wait.Wait()
}
