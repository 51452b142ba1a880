// Package guard keeps the leases of a node. The process keepone-guard sends heartbeats, takes the leader's
// acknowledgements and pauses or contains each service whose lease has expired (I5). It must work when the rest of the node
// fails. So it uses no Raft, TLS or cgo, and its only configuration is guard.conf.
//
// The package also has the leader's side of the leases, and the part of the daemon that receives
// heartbeats.
package guard

import (
	"context"
	"log/slog"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

const (
	defaultHeartbeat = 200 * time.Millisecond // until guard.conf is read
	defaultLease     = 3 * time.Second        // until guard.conf is read
	daemonTimeout    = 2 * time.Second        // a daemon that has not reported for so long is not healthy
	overdueAfter     = core.OverdueAfter      // containment takes milliseconds, so it hangs if it takes this long
	retryContain     = 500 * time.Millisecond // between two attempts to contain a service
	maxReceive       = 64                     // datagrams that are read at once: a flood must not delay a deadline
	maxGrace         = time.Duration(maxTiming)
)

// Node is the machine that a guard runs on. The simulator has one of its own.
type Node interface {
	Now() boottime.Time
	// Wait returns at the given time. It returns earlier when an acknowledgement or a request has
	// arrived, and after Wake.
	Wait(ctx context.Context, until boottime.Time)
	Wake() // any goroutine may call it
	// Contain makes sure that no process of a service can run and that its link is down. It returns within a timeout.
	Contain(ctx context.Context, r release.Record, reason string) release.ContainResult
	HasNoProcess(r release.Record) bool
}

// Files are the files of the run directory that a guard reads and writes.
type Files interface {
	// Conf returns guard.conf if it has changed since the last call.
	Conf() (c Conf, changed bool, err error)
	// Records calls update for each record that has changed since the last call. A record for which
	// update returns false is reported again by the next call. Records returns all services that
	// have a directory.
	Records(update func(service core.ServiceName, r release.Record, err error) bool) (map[core.ServiceName]bool, error)
	LoadLeases() ([]byte, error)
	SaveLeases(text []byte) error
}

// Links are the network links to the daemons of the cluster.
type Links interface {
	Configure(c Conf)
	SendHeartbeat(h Heartbeat) // to each node on each link. It never blocks
	ReceiveAck() (Ack, bool)   // false: no verified acknowledgement is waiting
}

// Config is what a guard works with.
type Config struct {
	BootID       core.BootID
	Log          *slog.Logger
	Node         Node
	Pauser       Pauser // nil: every service is contained when its lease expires
	Files        Files
	Links        Links
	Peers        Peers // nil: the guard neither requests nor gives consent
	OpenWatchdog func(device string, timeout time.Duration) (Watchdog, error)
	OnBeat       func() // called after each heartbeat. It must not block. nil: none
}

// Guard sends the heartbeats of a node and enforces its leases. One goroutine owns all of its
// state. Only containments run beside it.
type Guard struct {
	Config
	conf         Conf
	leases       *Leases
	services     *services
	noGrace      error // why guard.leases could not be loaded, until the records were read once
	seq          uint64
	daemonSeen   boottime.Time // when the daemon reported that it is healthy
	lastAck      lastAck
	watchdog     watchdogState
	problems     *problems
	containments containments
	serve        func() // handles the requests that wait. nil: there are none
}

type lastAck struct {
	at       boottime.Time
	from     core.NodeName
	watchdog time.Duration // timeout of the watchdog at that time
}

// New returns a guard with the leases that the previous guard of this boot has saved.
func New(c Config) *Guard {
	g := &Guard{
		Config: c, conf: Conf{Heartbeat: defaultHeartbeat, Lease: defaultLease}, leases: NewLeases(defaultLease),
		daemonSeen: c.Node.Now().Add(-daemonTimeout), problems: newProblems(c.Log),
	}
	g.services = newServices(g.leases)
	text, err := c.Files.LoadLeases()
	if err == nil {
		err = g.leases.Decode(string(text))
	}
	g.noGrace = err
	if err != nil {
		g.readRecords(c.Node.Now())
	}
	return g
}

// Run works until ctx is done. It then waits for the containments that it has started, and stops the watchdog if
// no service depends on it.
func (g *Guard) Run(ctx context.Context) {
	next := g.Node.Now()
	for ctx.Err() == nil {
		// I5: expired leases come first. After a pause or a suspend they may have expired long ago, whatever
		// acknowledgements are waiting.
		now := g.Node.Now()
		g.containExpired(ctx, now)
		g.collectResults(now)
		g.receiveAcks(ctx)
		g.receiveConsents()
		g.endPauses(ctx, g.Node.Now())
		if g.serve != nil {
			g.serve()
		}
		if now >= next {
			g.beat(ctx, now)
			next = now.Add(g.conf.Heartbeat)
		}
		g.Node.Wait(ctx, g.services.nextDeadline(next))
	}
	g.containments.wait()
	g.closeWatchdog()
}

// beat reads what has changed on the node, sends a heartbeat and pets the watchdog.
func (g *Guard) beat(ctx context.Context, now boottime.Time) {
	g.readConf()
	g.readRecords(now)
	g.containExpired(ctx, now)
	g.leases.Prune(now, g.services.has)
	if g.conf.Cluster != "" {
		g.Links.SendHeartbeat(g.NextHeartbeat(now))
		g.requestConsents(now)
	}
	g.updateWatchdog(g.Node.Now()) // I5: not now. If this beat has hung, a containment may be overdue
	if g.OnBeat != nil {
		g.OnBeat()
	}
}

// readConf reads guard.conf if it has changed. A damaged file changes nothing.
func (g *Guard) readConf() {
	conf, changed, err := g.Files.Conf()
	g.problems.report("read "+confName, err)
	if err != nil || !changed {
		return
	}
	g.Links.Configure(conf)
	if g.leases.term == 0 { // no acknowledgement has said how long a lease is
		g.leases.lease = conf.Lease
	}
	g.conf = conf
	g.problems.log = g.Log.With("node", conf.Node)
	g.problems.log.Info("configuration loaded", "cluster", conf.Cluster, "links", len(conf.Links), "peers", len(conf.Peers))
}

// readRecords reads the records that have changed. It runs with each heartbeat: a few calls of
// stat cost less than an inotify watch, whose queue may overflow.
func (g *Guard) readRecords(now boottime.Time) {
	present, err := g.Files.Records(func(service core.ServiceName, r release.Record, err error) bool {
		return g.updateRecord(service, r, err, now)
	})
	g.problems.report("list the services of this node", err)
	if err != nil {
		return // the services that are known stay known
	}
	g.noGrace = nil
	g.services.removeMissing(present)
	g.services.updateProcesses(g.Node.HasNoProcess)
}

func (g *Guard) updateRecord(service core.ServiceName, r release.Record, err error, now boottime.Time) (done bool) {
	g.problems.report("read the record of "+string(service), err)
	seen := now
	switch {
	case err != nil && g.services.known(service):
		return false // the last record that could be read still counts
	case err != nil:
		// Without a record the service can't be contained. It is reported as stuck one lease later.
		r = release.Record{Service: service}
	case g.noGrace != nil && !r.Marks.Contained:
		// I5: without guard.leases no deadline is known. A new grace at each start would let a
		// guard that crashes again and again never contain anything. The time is never before the
		// boot, because guard.leases has no negative times.
		seen = max(0, now.Add(-maxGrace))
		g.problems.log.Warn("the leases of the previous guard are unknown: the lease of the service counts as expired", "service", service, "err", g.noGrace)
	}
	if g.services.update(r, seen) {
		g.saveLeases()
	}
	return true
}

func (g *Guard) saveLeases() {
	// If this fails, a restarted guard knows earlier deadlines. It contains too soon, never too
	// late.
	g.problems.report("save "+leasesName, g.Files.SaveLeases(g.leases.Encode()))
}

// NextHeartbeat returns a heartbeat and notes that it is sent now.
func (g *Guard) NextHeartbeat(now boottime.Time) Heartbeat {
	// A restarted guard continues above the last number, because the clock does.
	g.seq = max(g.seq+1, uint64(now))
	h := Heartbeat{
		Cluster: g.conf.Cluster, Node: g.conf.Node, BootID: g.BootID, Seq: g.seq, Sent: now,
		Watchdog: g.watchdog.timeout(), Services: g.services.held(),
	}
	if g.daemonHealthy(now) {
		h.Flags |= DaemonHealthy
	}
	if g.leases.InMaintenance(now) {
		h.Flags |= MaintenanceAccepted
	}
	g.leases.NoteHeartbeat(h.Seq, h.Sent)
	return h
}

// ReportDaemonHealthy notes that the daemon is healthy now.
func (g *Guard) ReportDaemonHealthy() { g.daemonSeen = g.Node.Now() }

func (g *Guard) daemonHealthy(now boottime.Time) bool { return now.Sub(g.daemonSeen) < daemonTimeout }

func (g *Guard) receiveAcks(ctx context.Context) {
	for ctx.Err() == nil {
		a, ok := g.Links.ReceiveAck()
		if !ok {
			return
		}
		g.Acknowledge(a)
	}
}

// Acknowledge renews the leases that the leader names. An acknowledgement for another boot or
// another cluster is ignored (I4). Maintenance mode does not begin until every service with an
// expired lease is contained.
func (g *Guard) Acknowledge(a Ack) {
	if a.Cluster != g.conf.Cluster || a.BootID != g.BootID {
		return
	}
	now := g.Node.Now()
	if g.services.needContainment(now) {
		// I3, I5: the service may have a new holder. Maintenance mode would move its deadline into the
		// future, which stops the attempts to contain it and the reset by the watchdog.
		a.Maintenance = 0
	}
	changed, err := g.leases.Acknowledge(a, now)
	if err != nil {
		return
	}
	g.lastAck = lastAck{at: now, from: a.Node, watchdog: g.watchdog.timeout()}
	if changed {
		g.saveLeases()
	}
}

// Lease returns the end of a grant's lease. ok is false if it has none now.
func (g *Guard) Lease(id GrantID) (until boottime.Time, ok bool) {
	return g.leases.Lease(id, g.Node.Now())
}

// Deadline returns when a grant's service must be contained.
func (g *Guard) Deadline(id GrantID) boottime.Time { return g.leases.Deadline(id) }

// containExpired starts to pause or contain each service whose lease has expired (I5).
func (g *Guard) containExpired(ctx context.Context, now boottime.Time) {
	for _, r := range g.services.expired(now) {
		if svc := g.services.all[r.Service]; g.mayPause(svc) {
			g.problems.log.Warn("lease has expired: pausing the service on this node", "service", r.Service, "epoch", r.Epoch, "run", r.Run)
			g.startPause(ctx, svc, now)
			continue
		}
		g.problems.log.Warn("lease has expired: stopping the service on this node", "service", r.Service, "epoch", r.Epoch,
			"run", r.Run, "late", now.Sub(g.leases.Deadline(GrantID{r.Service, r.Epoch})))
		g.containments.start(ctx, g.Node, r)
	}
}

// collectResults takes the results of the containments that have finished.
func (g *Guard) collectResults(now boottime.Time) {
	for _, c := range g.containments.take() {
		if c.goal != ServiceContained {
			g.collectPause(c, now)
			if c.err == nil {
				continue
			}
		}
		before, after, known := g.services.contained(c.record, c.result, now)
		log := g.problems.log.With("service", c.record.Service, "epoch", c.record.Epoch, "run", c.record.Run,
			"took", c.result.Took, "reasons", strings.Join(c.result.Reasons, "; "))
		switch {
		case !known:
		case after == ServiceContained:
			log.Info("stopped the service")
		case before != ServiceStuck:
			log.Error("the service can't be stopped and may still be running: the guard keeps trying")
		}
	}
}

// problems logs a problem once when it begins and once when it ends. A guard that can't send must
// not fill the disk with messages.
type problems struct {
	log  *slog.Logger
	open map[string]bool // by what can't be done
}

func newProblems(log *slog.Logger) *problems { return &problems{log: log, open: map[string]bool{}} }

// report notes whether something could be done, such as "read guard.conf".
func (p *problems) report(what string, err error) {
	switch {
	case err != nil && !p.open[what]:
		p.open[what] = true
		p.log.Warn("can't "+what, "err", err)
	case err == nil && p.open[what]:
		delete(p.open, what)
		p.log.Info("can " + what + " again")
	}
}
