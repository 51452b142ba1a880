package daemon

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/corosync"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/pacemaker/scheduler"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

// Register adds this feature to a daemon.
func Register(d *plugin.Daemon) {
	cluster, here := d.Requests.Cluster, parts{d}
	node := NewNode(d.File.Name, d.BootID)
	node.Replica = cluster
	node.Services = here
	node.Agent = d.Services
	node.Daemon = here
	store := publishedFile(filepath.Join(d.File.RunDir, "ocf", "published.json"))
	node.Publisher = NewPublisher(store, attributes{}, d.Log, node.Published, node.Holds)
	monitor := NewMonitor()
	monitor.Tools = crmTools{}
	monitor.Watch = cluster.Watch
	monitor.Leads = d.Leads
	monitor.Now = boottime.Now
	monitor.Changed = d.DecideNow
	maintenance := NewMaintenance(Maintenance{
		Self: d.File.Name, Replica: cluster, Mode: crmMode{}, Commit: d.Requests.Commit, Log: d.Log,
		Member: func(ctx context.Context, name core.NodeName, ask SetMode) error {
			return d.Peers.Call(ctx, name, MethodMaintenance, ask, nil)
		},
	})
	patience := &Patience{
		Tools: crmTools{}, Facts: d.Requests.Facts, Now: cluster.Now,
		// Another feature sets d.Impact.
		Impact: func(ctx context.Context, state core.State, node core.NodeName) core.Impact {
			return d.Impact(ctx, state, node)
		},
	}
	d.Own = append(d.Own, func(own *api.Own) { pacemaker.OwnSpared.Set(&own.Extra, patience.Spared()) })
	fencing := Fencing{
		Patience: patience,
		Replica:  cluster, Commit: d.Requests.Commit, Power: d.Power.Read, ClientScope: monitor.ClientScopeEnough,
		Follow: func(send func(any) error) Follower { return requests.NewProgress(context.Background(), send) },
	}
	serve(d.Local, node, fencing)
	serveNodes(d.Peers, fencing, maintenance)
	live := liveScheduler{scheduler: scheduler.Scheduler{Dir: d.File.RunDir}} // in memory, so a full disk does not matter
	forecasts := newForecaster(live, cluster.State)
	d.Requests.Manager = checkedRequests(crmTools{}, live.obstacle)
	d.Loops = append(d.Loops, monitor.Run, forecasts.run)
	d.WhenCurrent(node.Publisher.Run, func(ctx context.Context) { node.WatchIsolation(ctx, crmTools{}) })
	d.Manager = managerOf(d, node, monitor, maintenance, forecasts)
}

// managerOf returns the functions through which the daemon uses Pacemaker.
func managerOf(d *plugin.Daemon, node *Node, monitor *Monitor, maintenance *Maintenance, forecasts *forecaster) plugin.Manager {
	return plugin.Manager{
		Claims: node.Claims, Member: monitor.Member, Quorate: monitor.Quorate, Reading: monitor,
		Adopt: func() { LinkDevices(d.File.RunDir, d.Log) },
		Lead: func(ctx context.Context) {
			monitor.Read()
			defer clock.Go(ctx, Retries{Replica: d.Requests.Cluster, Tools: crmTools{}, Log: d.Log}.Lead)()
			maintenance.Lead(ctx)
		},
		Judge: func(member core.NodeName) any {
			state := d.Requests.Cluster.State()
			if state.Spec.Manager != core.ManagerPacemaker || !d.Leads() {
				return Verdict{}
			}
			return Judge(state, d.View(state), d.Requests.Cluster.Now(), member)
		},
		Report: func(send func(answer any) error) error {
			var v Verdict
			if err := send(&v); err != nil {
				return err
			}
			node.Verdicts.Set(boottime.Now(), v)
			return nil
		},
		AddFacts: func(f *api.Facts, spec core.Spec) {
			f.View.CorosyncQuorate = monitor.Quorate()
			var both sync.WaitGroup // each may wait for statusTimeout
			both.Go(func() { f.Forecast = forecasts.current(context.Background()) })
			pacemaker.FactsOf.Set(&f.Extra, monitor.Facts(spec))
			both.Wait()
		},
		CorrectFacts: func(f *api.Facts, spec core.Spec) {
			pacemaker.FactsOf.Set(&f.Extra, monitor.FactsFromHere(pacemaker.FactsOf.Of(f.Extra), spec))
			if err := f.Forecast.Err(); err != nil && !whatif.IsTemporary(err) && f.Leader != d.File.Name {
				f.Forecast = forecasts.current(context.Background()) // Pacemaker may be stopped on the leader only
			}
		},
	}
}

// parts implements Services and Daemon.
type parts struct{ d *plugin.Daemon }

func (p parts) Record(service core.ServiceName) (r release.Record, stopped bool, err error) {
	r, err = release.Load(p.d.File.RunDir, service)
	if err == nil {
		stopped, _, err = release.HasTombstone(p.d.File.RunDir, service, r.Epoch, r.Run)
	}
	return r, stopped, err
}

func (parts) Sick(ctx context.Context, r release.Record) (reason string, certain bool) {
	return release.CheckVolume(ctx, r)
}

func (p parts) Probe(ctx context.Context, spec core.ServiceSpec) error {
	return p.d.Services.Probe(ctx, spec)
}
func (p parts) GuardAnswers(ctx context.Context) error { return p.d.Services.GuardAnswers(ctx) }
func (p parts) Current() <-chan struct{}               { return p.d.Requests.Current }
func (p parts) Report()                                { p.d.ReportNow() }
func (parts) Now() boottime.Time                       { return boottime.Now() }

func (p parts) Facts(ctx context.Context) api.Facts { return p.d.Requests.Facts(ctx) }

func (p parts) Quorum(ctx context.Context) (leader core.NodeName, quorum bool) {
	seen := p.d.Requests.Facts(ctx)
	return seen.Leader, seen.Quorum
}

// crmTools implements Tools, Orders and Cleaner.
type crmTools struct{}

func (crmTools) ReadQuorum(ctx context.Context) (corosync.Quorum, error) {
	return corosync.ReadQuorum(ctx)
}

func (crmTools) ReadStatus(ctx context.Context) (crm.Status, error) { return crm.ReadStatus(ctx) }

func (crmTools) Move(ctx context.Context, r crm.Role, node core.NodeName, ends time.Duration) error {
	return crm.Move(ctx, r, string(node), ends)
}

func (crmTools) Clear(ctx context.Context, r crm.Role, node core.NodeName) error {
	return crm.Clear(ctx, r, string(node))
}

func (crmTools) Enable(ctx context.Context, resource string, on bool) error {
	if on {
		return crm.Start(ctx, resource)
	}
	return crm.Stop(ctx, resource)
}

func (crmTools) StopProvisionally(ctx context.Context, resource, role string) error {
	return crm.StopProvisionally(ctx, resource, role)
}

func (crmTools) WithdrawStop(ctx context.Context, resource string) error {
	return crm.WithdrawStop(ctx, resource)
}

func (crmTools) ConfirmStop(ctx context.Context, resource string) error {
	return crm.ConfirmStop(ctx, resource)
}

func (crmTools) Standby(ctx context.Context, node core.NodeName, on bool) error {
	return crm.Standby(ctx, string(node), on)
}

func (crmTools) Cleanup(ctx context.Context, resource string) error {
	return crm.Cleanup(ctx, resource)
}

// crmMode implements Mode.
type crmMode struct{}

func (crmMode) Settle(ctx context.Context) error { return crm.Settle(ctx) }

func (crmMode) Set(ctx context.Context, on bool) error { return crm.MaintenanceMode(ctx, on) }

// attributes implements Attributes.
type attributes struct{}

func (attributes) Set(ctx context.Context, name, value string) error {
	return crm.SetAttribute(ctx, name, value)
}

func (attributes) Delete(ctx context.Context, name string) error {
	return crm.DeleteAttribute(ctx, name)
}

// publishedFile implements Store.
type publishedFile string

func (f publishedFile) Load() ([]byte, error) { return os.ReadFile(string(f)) }

func (f publishedFile) Save(text []byte) error {
	if err := os.MkdirAll(filepath.Dir(string(f)), 0o700); err != nil {
		return err
	}
	return atomicfile.Write(string(f), text, 0o600)
}

// LinkDevices creates the device links of the volumes that are mapped on this node. An older keeponed may have
// mapped them without links.
func LinkDevices(runDir string, log *slog.Logger) {
	records, err := release.List(runDir)
	if err != nil {
		log.Warn("the device links of some volumes can't be checked", "err", err)
	}
	for _, r := range records {
		if facts, err := release.ReadFacts(runDir, r); err != nil || !facts.MapperAlive {
			continue
		}
		if err := release.LinkDevice(runDir, r); err != nil {
			log.Warn("a volume has no device link, so Pacemaker can't take the service over", "service", string(r.Service), "err", err)
		}
	}
}
