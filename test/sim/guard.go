package sim

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

const (
	heartbeatEvery = 200 * time.Millisecond
	// containBound is how late a running guard may contain a service.
	containBound = 2 * time.Second
	clusterName  = "sim"
)

// guardProcess is keepone-guard on one node. Its loop is the product's. This type is the machine
// that it runs on: it implements guard.Node, guard.Files and guard.Links.
type guardProcess struct {
	program
	loop         *guard.Guard
	main         *process
	stop         context.CancelFunc
	acks         []guard.Ack // that have arrived
	consents     []guard.Consent
	woken        bool
	conf         guard.Conf // that the loop has read
	records      map[core.ServiceName]recordVersion
	containHangs bool // containments never end
	dropsAcks    bool // as behind a firewall
}

// recordVersion differs if a record or its marks have changed.
type recordVersion struct {
	epoch core.Epoch
	run   int
	init  int
	marks release.Marks
}

// startGuard starts a guard with the files that an earlier one of this boot has left.
func (n *node) startGuard() {
	if n.guard != nil {
		return
	}
	g := &guardProcess{program: program{n: n}, records: map[core.ServiceName]recordVersion{}}
	n.guard, n.guardFreeSince = g, n.w.now
	c := guard.Config{BootID: n.life, Log: slog.New(guardLog{n}), Node: g, Pauser: g, Files: g, Links: g, Peers: g}
	if n.w.shape.Watchdog {
		c.OpenWatchdog = n.openWatchdog
	}
	g.loop = guard.New(c)
	g.main = g.run(func(p *process) {
		ctx, cancel := clock.WithCancel(p.ctx(p.within(0)))
		g.stop = cancel
		g.loop.Run(ctx)
		n.w.on(n, n.w.between(20*time.Millisecond, 200*time.Millisecond), func() {
			if n.guard == g {
				n.endGuard()
				n.startGuard()
			}
		})
	})
}

// killGuard kills the guard. systemd starts the next one.
func (n *node) killGuard() {
	if n.guard == nil {
		return
	}
	n.w.say("the guard of %s is killed", n.name)
	n.endGuard()
	n.w.on(n, n.w.between(100*time.Millisecond, 1500*time.Millisecond), n.startGuard)
}

func (n *node) endGuard() {
	if g := n.guard; g != nil {
		n.guard = nil
		g.end()
	}
}

// restartGuard stops the guard as systemd does. The next one starts when it has ended.
func (n *node) restartGuard() {
	if g := n.guard; g != nil && g.stop != nil {
		n.w.say("the guard of %s is restarted", n.name)
		g.stop()
	}
}

// wake lets the loop look at its deadlines now.
func (g *guardProcess) wake() {
	if !g.main.gone {
		g.main.wakeIn(0)
	}
}

// receive takes an acknowledgement from the network.
func (g *guardProcess) receive(a guard.Ack) {
	if g.dropsAcks {
		return
	}
	g.acks = append(g.acks, addressed(a))
	g.stir()
}

// addressed returns an acknowledgement with what guard.Receiver adds to it.
func addressed(a guard.Ack) guard.Ack {
	a.Cluster, a.Node = clusterName, "leader"
	return a
}

// Now implements guard.Node.
func (g *guardProcess) Now() boottime.Time { return g.n.read() }

// Wait implements guard.Node. A slow node does not delay it: the guard has real-time priority.
func (g *guardProcess) Wait(ctx context.Context, until boottime.Time) {
	ready := func() bool { return g.woken || len(g.acks) > 0 || ctx.Err() != nil }
	for !ready() {
		left := until.Sub(g.n.read())
		if left <= 0 {
			break
		}
		processOf(ctx).await(left+left/1000+time.Microsecond, ready) // its clock may be slow
	}
	g.woken = false
}

// Wake implements guard.Node.
func (g *guardProcess) Wake() {
	g.woken = true
	g.stir()
}

// Contain implements guard.Node. It tries for as long as the product does.
func (g *guardProcess) Contain(ctx context.Context, r release.Record, reason string) release.ContainResult {
	p, h := processOf(ctx), g.n.holding(r.Service)
	g.n.w.say("the guard of %s contains %s@%d", g.n.name, r.Service, r.Epoch)
	if g.containHangs {
		p.await(forever, func() bool { return false })
	}
	p.sleep(g.n.w.between(5*time.Millisecond, 50*time.Millisecond))
	done := h.containGrant(r, reason)
	for until := p.w.now + stopContain; !done && p.w.now < until; done = h.containGrant(r, reason) {
		p.sleep(300 * time.Millisecond)
	}
	return release.ContainResult{Done: done}
}

// HasNoProcess implements guard.Node. The cgroup of a service also has the process that starts it.
func (g *guardProcess) HasNoProcess(r release.Record) bool {
	h := g.n.holding(r.Service)
	return !h.running && (h.activation == nil || h.activation.gone)
}

// Conf implements guard.Files. The guard calls it before each heartbeat, so that this is also where
// the daemon reports that it is healthy.
func (g *guardProcess) Conf() (guard.Conf, bool, error) {
	if d := g.n.daemon; d != nil && !d.hung {
		g.loop.ReportDaemonHealthy()
		g.n.guardConf = d.state().Spec.Timing
		if d.ready {
			_ = d.UpdateMembers()
		}
	}
	timing := g.n.guardConf
	if timing.Heartbeat == 0 {
		return guard.Conf{}, false, nil // no daemon has run since the node booted
	}
	c := guard.Conf{Cluster: clusterName, Node: g.n.name, Heartbeat: g.n.takes(timing.Heartbeat), Lease: timing.Lease}
	if g.n.w.shape.Watchdog {
		c.Watchdog = guard.WatchdogConf{Device: "/dev/watchdog0", Timeout: watchdogTimeout}
	}
	changed := c.Heartbeat != g.conf.Heartbeat || c.Lease != g.conf.Lease
	g.conf = c
	return c, changed, nil
}

// Records implements guard.Files.
func (g *guardProcess) Records(update func(core.ServiceName, release.Record, error) bool) (map[core.ServiceName]bool, error) {
	present := map[core.ServiceName]bool{}
	for _, h := range g.n.here {
		if !h.hasRecord {
			continue
		}
		present[h.name] = true
		version := recordVersion{h.record.Epoch, h.record.Run, h.record.Init.PID, h.record.Marks}
		if g.records[h.name] != version && update(h.name, h.record, nil) {
			g.records[h.name] = version
		}
	}
	return present, nil
}

// LoadLeases implements guard.Files.
func (g *guardProcess) LoadLeases() ([]byte, error) {
	if g.n.savedLeases == nil || g.n.wrong.leases {
		return nil, fs.ErrNotExist
	}
	return g.n.savedLeases, nil
}

// SaveLeases implements guard.Files.
func (g *guardProcess) SaveLeases(text []byte) error {
	if g.n.daemon != nil {
		g.n.daemon.stir() // it may wait for a lease
	}
	if g.n.wrong.leases {
		return errors.New("no space left on device")
	}
	g.n.savedLeases = text
	return nil
}

// Configure implements guard.Links.
func (*guardProcess) Configure(guard.Conf) {}

// SendHeartbeat implements guard.Links.
func (g *guardProcess) SendHeartbeat(h guard.Heartbeat) {
	for _, peer := range g.n.w.nodes {
		if peer.power {
			g.n.w.net.datagram(g.n, peer, func(link int) { peer.heard(h, link) })
		}
	}
}

// ReceiveAck implements guard.Links.
func (g *guardProcess) ReceiveAck() (guard.Ack, bool) {
	if len(g.acks) == 0 {
		return guard.Ack{}, false
	}
	a := g.acks[0]
	g.acks = g.acks[1:]
	return a, true
}

// leased reports whether the guard has a lease for the grant. A guard that does not answer has
// none.
func (n *node) leased(name core.ServiceName, epoch core.Epoch) bool {
	if n.guard == nil || n.guard.hung {
		return false
	}
	_, ok := n.guard.loop.Lease(guard.GrantID{Service: name, Epoch: epoch})
	return ok
}

// guardLog writes the guard's messages to the trace.
type guardLog struct{ n *node }

// Enabled implements slog.Handler.
func (l guardLog) Enabled(_ context.Context, level slog.Level) bool {
	return l.n.w.trace.verbose && level >= slog.LevelInfo
}

// Handle implements slog.Handler.
func (l guardLog) Handle(_ context.Context, r slog.Record) error {
	words := ""
	r.Attrs(func(a slog.Attr) bool { words += " " + a.String(); return true })
	l.n.w.say("guard of %s: %s%s", l.n.name, r.Message, words)
	return nil
}

// WithAttrs implements slog.Handler.
func (l guardLog) WithAttrs([]slog.Attr) slog.Handler { return l }

// WithGroup implements slog.Handler.
func (l guardLog) WithGroup(string) slog.Handler { return l }
