package sim

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	manager "github.com/keepone-ha/keepone/pkg/pacemaker/daemon"
)

const (
	askQuorum = 1500 * time.Millisecond // how long a health answer waits for the leader
	sickAfter = 10 * time.Second        // a read of a volume that takes longer hangs
)

// duties run the real pkg/pacemaker for a daemon under Pacemaker. They are empty if keepone manages
// the cluster.
type duties struct {
	manager     *manager.Node
	monitor     *manager.Monitor
	maintenance *manager.Maintenance
	patience    *manager.Patience
}

// serve starts the duties.
func (d *daemon) serve() {
	log := slog.New(slog.DiscardHandler)
	parts := managerParts{agentParts{d}}
	d.manager = manager.NewNode(d.n.name, d.n.life)
	d.manager.Replica, d.manager.Services, d.manager.Agent, d.manager.Daemon = parts, parts, parts, parts
	d.manager.Publisher = manager.NewPublisher(published{d.n}, attributes{d.n}, log, d.manager.Published, d.manager.Holds)
	d.manager.Verdicts.Changed = func() { d.manager.Publisher.Again(); d.stir() }

	d.monitor = manager.NewMonitor()
	d.monitor.Tools, d.monitor.Watch, d.monitor.Now = tools{d.n}, parts.Watch, d.n.read
	d.monitor.Leads = func() bool { return d.leads && d.barrier }
	d.monitor.Changed = d.changes
	d.patience = &manager.Patience{Tools: tools{d.n}, Facts: d.facts, Impact: d.impact, Now: d.clusterNow}
	d.maintenance = manager.NewMaintenance(manager.Maintenance{
		Self: d.n.name, Replica: parts, Mode: tools{d.n}, Member: d.setModeAt, Commit: d.commit, Log: log,
	})
	d.run(func(p *process) {
		p.await(forever, func() bool { return d.ready })
		d.manager.Publisher.Run(p.ctx(p.within(0)))
	})
	d.run(func(p *process) {
		p.await(forever, func() bool { return d.ready })
		d.manager.WatchIsolation(p.ctx(p.within(0)), tools{d.n})
	})
	d.run(func(p *process) { d.monitor.Run(p.ctx(p.within(0))) })
}

// leadPacemaker begins the leader's part of a term.
func (d *daemon) leadPacemaker(ctx context.Context) {
	if d.manager != nil {
		d.monitor.Read()
		clock.Go(ctx, d.maintenance.Lead)
		clock.Go(ctx, manager.Retries{Replica: managerParts{agentParts{d}}, Tools: tools{d.n}, Log: slog.New(traceHandler{d.n})}.Lead)
	}
}

// corosyncQuorate is what the leader knows of corosync.
func (d *daemon) corosyncQuorate() *bool {
	if d.manager == nil {
		return nil
	}
	return d.monitor.Quorate()
}

// judge answers a member's report with what it may do.
func (d *daemon) judge(of *daemon) {
	if of.manager == nil || !d.leads || !d.barrier {
		return
	}
	verdict := d.verdict(of.n)
	d.n.w.on(of.n, d.n.w.net.latency(d.n, of.n), func() {
		if of.n.daemon == of && !of.hung && d.n.w.net.connected(d.n, of.n) {
			of.manager.Verdicts.Set(of.n.read(), verdict)
		}
	})
}

// verdict is the leader's on a member.
func (d *daemon) verdict(n *node) manager.Verdict {
	state := *d.state()
	return manager.Judge(state, d.observer.View(state, d.n.read(), d.n.w.raft.voterNames()), d.clusterNow(), n.name)
}

// commit proposes a command, with the errors of the real daemon.
func (d *daemon) commit(ctx context.Context, c core.Command) error {
	switch d.propose(processOf(ctx), c, fence.ProposeTimeout) {
	case core.Done:
		return nil
	case core.Refused:
		return rpc.Refuse("refused")
	}
	return &rpc.Error{Code: rpc.CodeUnknown, Message: "not known to be committed"}
}

// setModeAt is the leader's call to another member, whose Pacemaker it uses.
func (d *daemon) setModeAt(ctx context.Context, name core.NodeName, ask manager.SetMode) error {
	m := d.n.w.names[name]
	processOf(ctx).sleep(d.n.w.net.latency(d.n, m))
	if m.daemon == nil || !d.n.w.net.connected(d.n, m) {
		return &rpc.UnreachableError{Node: name, Err: rpc.ErrNoDaemon}
	}
	_, err := m.daemon.request(ctx, func(ctx context.Context) (any, error) {
		return nil, m.daemon.maintenance.Serve(ctx, d.n.name, ask)
	})
	return err
}

// published is the daemon's file in the run directory.
type published struct{ n *node }

func (s published) Load() ([]byte, error) {
	if s.n.asked == nil {
		return nil, fs.ErrNotExist
	}
	return s.n.asked, nil
}

func (s published) Save(text []byte) error { s.n.asked = text; return nil }

// drive has pkg/admin/requests carry out an operator's request at a node whose daemon answers.
func (w *World) drive(c core.AddRequest) bool {
	for range 5 {
		n := w.nodes[w.rng.IntN(len(w.nodes))]
		d := n.daemon
		if d == nil || !n.alive() || !d.ready {
			continue
		}
		ask := api.Request{Kind: c.RequestKind, Service: c.Service, Node: c.Node, For: c.For}
		d.run(func(p *process) {
			answer, err := d.requests.Do(p.ctx(p.within(0)), requests.Caller{Name: "operator"}, ask, func(any) error { return nil })
			w.say("%s %s%s at %s: %s %v", ask.Kind, ask.Service, ask.Node, n.name, answer.Text, err)
		})
		return true
	}
	w.noEffect()
	return true
}

// facts are the leader's, or the daemon's own if no leader answers.
func (d *daemon) facts(ctx context.Context) api.Facts {
	by := d
	if l := d.hint; l != nil && l.daemon != nil && l.daemon.barrier && d.n.w.net.connected(d.n, l) {
		processOf(ctx).sleep(d.n.w.net.latency(d.n, l))
		if l.daemon != nil {
			by = l.daemon
		}
	}
	f := api.Facts{
		View: by.observer.View(*by.state(), by.n.read(), d.n.w.raft.voterNames()), Now: by.clusterNow(), At: time.Unix(0, 0).Add(by.n.w.now + by.wall),
		FromFollower: !by.leads || !by.barrier, Quorum: d.n.w.raft.verified(by.n), Links: by.linkAges(), StateTime: by.state().Now,
	}
	if d.manager == nil {
		return f
	}
	if d.n.w.shape.Plans || d.n.w.openPredictions > 0 { // only a roll and `vm list` need it
		f.Forecast = by.n.forecast()
	}
	if status, err := (tools{by.n}).ReadStatus(ctx); err == nil {
		pacemaker.FactsOf.Set(&f.Extra, &pacemaker.Facts{Maintenance: status.Options.MaintenanceMode})
	}
	return f
}

// linkAges returns how long ago the daemon has heard each node on each link.
func (d *daemon) linkAges() map[core.NodeName]map[int]time.Duration {
	ages := map[core.NodeName]map[int]time.Duration{}
	for _, name := range d.state().NodeNames() {
		ages[name] = d.observer.Links(name, d.n.read())
		age, heard := ages[name][0]
		if heard && (!d.n.w.net.rough || name == d.n.name) { // the model uses only the first link then
			for link := range links {
				ages[name][link] = age
			}
		}
	}
	return ages
}

// managerParts are what pkg/pacemaker uses of a daemon and its node.
type managerParts struct{ agentParts }

// clusterParts are what pkg/admin/requests uses of it.
type clusterParts struct{ managerParts }

// Now implements requests.Cluster.
func (m clusterParts) Now() core.Time { return m.d.clusterNow() }

// Leader implements requests.Cluster. A member of the real Raft forgets a leader that it no longer hears.
func (m clusterParts) Leader() core.NodeName {
	w, l := m.d.n.w, m.d.hint
	if l == nil || !l.alive() || !w.raft.verified(l) || (l != m.d.n && !w.net.connected(m.d.n, l)) {
		return ""
	}
	return l.name
}

// Leader implements manager.Replica.
func (m managerParts) Leader() core.NodeName {
	if m.d.hint == nil {
		return ""
	}
	return m.d.hint.name
}

// Record implements manager.Services.
func (m managerParts) Record(service core.ServiceName) (r release.Record, stopped bool, err error) {
	h := m.d.n.holding(service)
	if h == nil || !h.hasRecord {
		return r, false, fs.ErrNotExist
	}
	return h.record, h.hasTombstone(h.record.Epoch, h.record.Run), nil
}

// Sick implements manager.Services.
func (m managerParts) Sick(ctx context.Context, r release.Record) (reason string, certain bool) {
	h := m.d.n.holding(r.Service)
	lost := func() bool { return h.client == nil || !h.client.alive || h.client.cut }
	err := hand{processOf(ctx), spanOf(ctx)}.Await(ctx, sickAfter, func() bool { return lost() || h.reads() })
	switch {
	case lost():
		return "its device can't be read", true
	case err != nil || !h.reads():
		return "its storage does not answer", false
	}
	return "", false
}

// Failed implements manager.Agent.
func (m managerParts) Failed(service core.ServiceName) (reason string, probed bool) {
	return m.d.agent.ProbeFailure(service)
}

// Wake implements manager.Agent.
func (m managerParts) Wake(service core.ServiceName) { m.d.agent.Recheck(service) }

// Current implements manager.Daemon.
func (m managerParts) Current() <-chan struct{} { return m.d.current }

// Quorum implements manager.Daemon.
func (m managerParts) Quorum(ctx context.Context) (leader core.NodeName, quorum bool) {
	w, l := m.d.n.w, m.d.hint
	quorum = l != nil && l.daemon != nil && w.net.connected(m.d.n, l) && w.raft.verified(l)
	if !quorum {
		processOf(ctx).sleep(w.between(0, askQuorum))
	}
	return m.Leader(), quorum
}

// Facts implements manager.Daemon.
func (m managerParts) Facts(ctx context.Context) api.Facts { return m.d.facts(ctx) }

// GuardAnswers implements manager.Daemon.
func (m managerParts) GuardAnswers(context.Context) error {
	if m.d.n.guard == nil {
		return errors.New("no guard runs")
	}
	return nil
}

// Report implements manager.Daemon.
func (m managerParts) Report() {
	d := m.d
	if d.n.daemon == d {
		nudge(d.reportNow)
		d.n.w.on(d.n, 0, d.stir)
	}
}

// Now implements manager.Daemon.
func (m managerParts) Now() boottime.Time { return m.d.n.read() }

// reads reports whether a block can be read past every cache now.
func (h *holding) reads() bool {
	w := h.n.w
	return h.client != nil && h.client.alive && !h.client.cut && w.ceph.answers() && w.net.reachesCeph(h.n) && h.client.reach(0)
}

func (n *node) holding(name core.ServiceName) *holding {
	for _, h := range n.here {
		if h.name == name {
			return h
		}
	}
	return nil
}
