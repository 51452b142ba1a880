package sim

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/cluster/leader"
	"github.com/keepone-ha/keepone/pkg/cluster/observe"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/agent"
	"github.com/keepone-ha/keepone/pkg/node/guard"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	opennebuladaemon "github.com/keepone-ha/keepone/pkg/opennebula/daemon"
	"github.com/keepone-ha/keepone/pkg/status/doctor"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

const (
	forever = 1000 * time.Hour
)

// daemon is one run of keeponed on a node.
type daemon struct {
	program
	observer *observe.Observer

	startedAt time.Duration
	applied   uint64
	appliedAt boottime.Time
	ready     bool  // it has heard from a leader since it started, or has led
	told      bool  // newer entries are being sent to it
	hint      *node // the leader, as far as it knows
	leads     bool
	barrier   bool // it leads and has passed its barrier
	barrierAt boottime.Time
	endTerm   func() // ends the context of the term
	term      uint64
	log       []*entry
	wall      time.Duration // error of the wall clock

	managerStart     boottime.Time // 0: it has not seen Pacemaker on its node
	withholdsConsent bool          // it has the lock that keeps its guard from consenting

	leader        *leader.Leader
	wake          chan struct{} // 1: wakes the leader
	reportNow     chan struct{} // 1: send a report now
	leaderChanged chan struct{} // 1: hint has changed
	storage       *doctor.Storage
	uplinks       *doctor.Uplinks
	checkNow      chan struct{} // 1: check the storage now
	devices       fenceDevices
	agent         *agent.Agent
	newer         chan struct{} // closed when there is a newer State; nil: nothing waits for it
	helpers       program       // its helper processes also run while it hangs, and end with it
	requests      *requests.Server
	frontEnd      opennebuladaemon.Jobs
	commands      map[core.ServiceName]bool // of operators that run in containers here
	current       chan struct{}             // closed once the daemon has caught up
	duties                                  // for Pacemaker
}

// startDaemon starts keeponed. It has its log, and finds the services that run here.
func (n *node) startDaemon() {
	if n.daemon != nil || n.wrong.diskFull || n.out {
		return
	}
	r := n.w.raft
	d := &daemon{
		program: program{n: n}, wall: n.wall, startedAt: n.w.now,
		wake: make(chan struct{}, 1), checkNow: make(chan struct{}, 1), reportNow: make(chan struct{}, 1), endTerm: func() {},
		leaderChanged: make(chan struct{}, 1),
	}
	d.helpers.n = n
	d.applied = max(r.first, n.disk.stored-min(n.disk.stored, n.w.rng.Uint64N(20)))
	d.observer = observe.New(n.name, n.read(), d.changes)
	n.daemon = d
	d.current, d.commands = make(chan struct{}), map[core.ServiceName]bool{}
	d.connectDevices()
	d.requests = d.newRequests()
	if n.w.managed() {
		d.serve()
	}
	if n.w.shape.Plans {
		d.startPlans()
	}
	if n.w.shape.LUN {
		d.run(d.tendPaths)
	}
	if n.w.shape.OutsideDatabase {
		n.spawn(d, func(p *process) { d.noteDatabases(p.ctx(p.within(0))) })
	}
	d.agent = d.newAgent()
	d.leader = d.newLeader()
	d.leader.Restrain(d)
	n.spawn(d, func(p *process) {
		p.await(forever, func() bool { return d.ready })
		close(d.current)
		d.stir()
		_ = d.agent.Run(p.ctx(p.within(0)))
	})
	if n.w.cloud != nil {
		n.spawn(d, func(p *process) { d.frontEnd.Fencer.KeepStorageFences(p.ctx(p.within(0))) })
		n.spawn(d, d.watchPorts)
		n.spawn(d, func(p *process) {
			p.await(forever, func() bool { return d.ready })
			d.frontEnd.Power.KeepRestarting(p.ctx(p.within(0)))
		})
		n.spawn(d, func(p *process) {
			p.await(forever, func() bool { return d.ready })
			d.frontEnd.Power.KeepCounting(p.ctx(p.within(0)))
		})
		n.spawn(d, func(p *process) {
			p.await(forever, func() bool { return d.ready })
			d.frontEnd.KeepReconciled(p.ctx(p.within(0)))
		})
	}
	n.spawn(d, func(p *process) { d.leader.Run(p.ctx(p.within(0))) })
	n.spawn(d, func(p *process) { d.newExecutor().Run(p.ctx(p.within(0))) })
	n.spawn(d, func(p *process) { d.newReporter().Run(p.ctx(p.within(0))) })
	d.storage = doctor.NewStorage(doctor.NewCeph(func() doctor.Connection { return cephConnection{d} }), nil, host{})
	n.spawn(d, func(p *process) {
		d.storage.Watch(p.ctx(p.within(0)), d.checkNow, func() core.State { return *d.state() }, func() { nudge(d.reportNow); d.stir() })
	})
	d.uplinks = doctor.NewUplinks(n.name, clientNetwork{n})
	n.spawn(d, func(p *process) {
		d.uplinks.Watch(p.ctx(p.within(0)), func() core.State { return *d.state() }, func() { nudge(d.reportNow); d.stir() })
	})
	n.w.net.changed()
}

// endDaemon kills keeponed. Its services continue.
func (n *node) endDaemon() {
	d := n.daemon
	if d == nil {
		return
	}
	n.daemon = nil
	n.w.raft.lostLog(d)
	d.leads = false
	d.helpers.end()
	d.end()
	n.agents.stir()
	for _, h := range n.here {
		h.endUnrecordedMapper()
	}
	n.w.net.changed()
}

// restartDaemon kills keeponed. systemd starts it again.
func (n *node) restartDaemon(after time.Duration) {
	n.endDaemon()
	n.w.on(n, after, n.startDaemon)
}

// changes wakes the leader after a fact has changed.
func (d *daemon) changes() {
	nudge(d.wake)
	d.stir()
}

// nudge puts a value into a channel that holds one, unless it is full.
func nudge(soon chan<- struct{}) {
	select {
	case soon <- struct{}{}:
	default:
	}
}

func (d *daemon) state() *core.State { return d.n.w.raft.state(d.applied) }

// learned wakes the processes that wait for a newer State.
func (d *daemon) learned() {
	d.changes()
	if d.newer != nil {
		close(d.newer)
		d.newer = nil
	}
}

// heard delivers a heartbeat to the daemon.
func (n *node) heard(h guard.Heartbeat, link int) {
	if d := n.daemon; d != nil && !d.hung {
		d.leader.Heard(guard.Arrival{Link: link, At: n.read(), Heartbeat: h})
		if d.leads {
			d.stir()
		}
	}
}

// lead begins a term after its barrier.
func (d *daemon) lead() {
	d.barrier, d.barrierAt = true, d.n.read()
	d.stir()
}

// follow ends the term.
func (d *daemon) follow() {
	if !d.leads {
		return
	}
	d.n.w.raft.lostLog(d)
	d.leads, d.barrier = false, false
	d.endTerm()
	d.stir()
	d.n.w.raft.reconsider()
}

// propose has c committed within a time limit.
func (d *daemon) propose(p *process, c core.Command, bound time.Duration) core.Outcome {
	outcome, _ := d.proposeIn(p, p.within(bound), c)
	return outcome
}

// proposeIn has c committed, like replica.Propose: it looks for a leader until the span ends.
func (d *daemon) proposeIn(p *process, s *span, c core.Command) (core.Outcome, error) {
	c = core.WithFacts(c)
	for s.Err() == nil {
		l := d.hint
		if l == nil || l.daemon == nil || l != d.n && !p.w.net.connected(d.n, l) {
			p.sleep(100 * time.Millisecond)
			continue
		}
		if l == d.n {
			if e, ok := p.w.raft.append(d.n, d.n.name, c); ok {
				return committed(p, s, e)
			}
		} else if outcome, err, tried := d.forward(p, s, l, c); tried {
			return outcome, err
		}
		p.sleep(50 * time.Millisecond)
	}
	return core.Refused, rpc.ErrNoLeader
}

// committed waits for the outcome of an entry.
func committed(p *process, s *span, e *entry) (core.Outcome, error) {
	p.await(s.ends(p.w.now+forever)-p.w.now, func() bool { return e.done || s.Err() != nil })
	switch {
	case !e.done:
		return core.Unknown, errUnknown
	case e.err != nil:
		return core.Refused, e.err
	}
	return core.Done, nil
}

var errUnknown = errors.New("it is not known whether it was committed")

// forward proposes through the leader. The last result is false if the leader certainly did not
// get it.
func (d *daemon) forward(p *process, s *span, l *node, c core.Command) (outcome core.Outcome, err error, tried bool) {
	p.sleep(p.w.net.latency(d.n, l))
	if !p.w.net.connected(d.n, l) || l.daemon == nil || !l.daemon.leads {
		return core.Refused, nil, false
	}
	if err := core.Authority(*l.daemon.state(), d.n.name, l.name, c); err != nil {
		if event, isEvent := c.(core.AddEvent); isEvent && event.EventKind == core.EventVolume && event.Node != d.n.name {
			p.w.checks.breaks("the history loses an event: %v", err)
		}
		return core.Refused, err, true
	}
	e, ok := p.w.raft.append(l, d.n.name, c)
	if !ok {
		return core.Refused, nil, false
	}
	for !e.done {
		if s.Err() != nil {
			return core.Unknown, errUnknown, true
		}
		p.sleep(2 * time.Millisecond)
	}
	p.sleep(p.w.net.latency(l, d.n))
	switch {
	case !p.w.net.connected(d.n, l):
		return core.Unknown, errUnknown, true
	case e.err != nil:
		return core.Refused, e.err, true
	}
	p.await(time.Second, func() bool { return d.applied >= e.index })
	return core.Done, nil, true
}

// newReporter returns the real loop that reports to the leader.
func (d *daemon) newReporter() observe.Reporter {
	return observe.Reporter{
		Watch: agentParts{d}.Watch, Send: d.sendReport, Now: d.reportNow, Each: func() {}, LeaderChanged: d.leaderChanged,
		Leader: func() core.NodeName {
			if d.hint == nil {
				return ""
			}
			return d.hint.name
		},
	}
}

// sendReport sends a report over the network, which may delay it.
func (d *daemon) sendReport(ctx context.Context, leader core.NodeName) {
	p, l := processOf(ctx), d.n.w.names[leader]
	if l.daemon == nil || !p.w.net.connected(d.n, l) || d.hung {
		return
	}
	report := d.says()
	p.sleep(p.w.net.latency(d.n, l))
	to := l.daemon
	if to == nil || !p.w.net.connected(d.n, l) {
		return
	}
	late := time.Duration(0)
	if p.w.chance(0.05) { // a newer one may arrive before it
		late = p.w.between(0, 3*time.Second)
	}
	p.w.on(l, late, func() {
		if l.daemon == to {
			to.observer.Reported(d.n.name, l.read(), report)
			to.judge(d)
		}
	})
}

// managerUptime returns the time since the start of the first Pacemaker that this daemon has seen, or 0.
func (d *daemon) managerUptime() time.Duration {
	if d.managerStart == 0 && d.n.pcmk != nil {
		d.managerStart = max(d.n.pcmk.started, 1)
	}
	if d.managerStart == 0 {
		return 0
	}
	return max(d.n.read().Sub(d.managerStart), 1)
}

func (d *daemon) says() core.Report {
	r := core.Report{BootID: d.n.life, Ready: map[core.ServiceName]core.Ready{}, Version: "sim", Level: core.Level, Uptime: d.observer.Up(0, d.n.read()), HeartbeatsFrom: d.observer.Hears(*d.state(), d.n.read())}
	if d.n.older {
		r.Version, r.Level = core.OldestVersion, core.OldestLevel
	}
	r.BMCs, r.BMCIdentities = d.devices.checks.Problems(d.state().Spec.Machines()), d.devices.reader.Identities()
	r.SeenOn = d.devices.reader.SeenOnAt(d.clusterNow(), d.n.read())
	r.SeenOff = d.devices.reader.SeenOffAt(d.clusterNow(), d.n.read())
	if d.manager != nil {
		r.Claims = d.manager.Claims.All()
	}
	for _, h := range d.n.here {
		if h.hasRecord && !h.facts().Gone() {
			r.Holds = append(r.Holds, core.Target{Service: h.name, Epoch: h.record.Epoch})
		}
	}
	r.Ready = d.storage.Ready(time.Unix(0, 0).Add(d.n.w.now))
	for name, ready := range r.Ready {
		if d.n.leaving {
			r.Ready[name] = core.Ready{Reason: "this node shuts down", ImageEpoch: ready.ImageEpoch}
		}
	}
	r.ManagerUptime = d.managerUptime()
	r.Uplinks = d.uplinks.Report(time.Unix(0, 0).Add(d.n.w.now))
	return r
}

// cephConnection answers the daemon's storage checks.
type cephConnection struct{ d *daemon }

func (c cephConnection) Close() {}

// Do implements doctor.Connection.
func (c cephConnection) Do(ctx context.Context, r helper.Request) (helper.Response, error) {
	p := processOf(ctx)
	ceph := p.w.ceph
	if err := ceph.ask(p, spanOf(ctx), false); err != nil {
		return helper.Response{}, err
	}
	switch {
	case !p.w.net.reachesCeph(c.d.n):
		return helper.Response{}, &fault.Failure{Code: fault.CodeCephAway, Message: "Ceph does not answer"}
	case r.Check != nil && (ceph.refuses || p.w.faults.keyless[c.d.n]):
		return helper.Response{}, &fault.Failure{Code: fault.CodeNoCap, Message: "the keyring may not blocklist"}
	case r.Check != nil && p.w.shape.NoAbort:
		return helper.Response{Checked: &storage.Checked{NoCutOff: takeover.ErrNoAbort.Error()}}, nil
	case r.Check != nil:
		return helper.Response{Checked: &storage.Checked{FixesBlocklist: true}}, nil
	}
	img := c.d.image(r.Inspect.Volume)
	if img == nil {
		return helper.Response{}, &fault.Failure{Message: "there is no image " + r.Inspect.Volume.Name()}
	}
	seen := &storage.Image{Size: 1, Epoch: img.epoch}
	if img.owner != "" {
		seen.Owners = []string{img.owner}
	}
	return helper.Response{Image: seen}, nil
}

// image returns the image of a volume, or nil if no service has that volume.
func (d *daemon) image(volume core.VolumeSpec) *image {
	for _, svc := range d.state().Spec.Services {
		if svc.Volume.Name() == volume.Name() {
			return d.n.w.image(svc.Name)
		}
	}
	return nil
}

// host has everything that a start needs of a node.
type host struct{}

func (host) CheckNetwork(context.Context, core.NetworkSpec) error { return nil }
func (host) HasLibraryDevices() error                             { return nil }
func (host) HasBridge(string) bool                                { return true }
func (host) MapsVolumes(context.Context) error                    { return nil }
func (host) VolumeFull(context.Context, core.ServiceName) bool    { return false }

func (r *raft) voterNames() []core.NodeName {
	names := make([]core.NodeName, len(r.voters))
	for i, v := range r.voters {
		names[i] = v.name
	}
	return names
}

func (d *daemon) learnLeader(leader *node) {
	if d.hint != leader {
		d.hint = leader
		nudge(d.leaderChanged)
		d.stir()
	}
}
