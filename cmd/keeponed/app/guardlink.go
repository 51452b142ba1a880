package app

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

const (
	pokeEvery    = 500 * time.Millisecond
	guardTimeout = time.Second
)

// guardLink connects the daemon with the guards. It configures the guard of this node, and receives
// the heartbeats of all.
type guardLink struct {
	app      *App
	receiver *guard.Receiver

	mu   sync.Mutex
	runs string // version of this node's guard; empty if not known yet
}

func newGuardLink(a *App) *guardLink { return &guardLink{app: a} }

// run keeps guard.conf up to date, and reports to the guard that this daemon is healthy.
func (g *guardLink) run(ctx context.Context) {
	defer clock.Go(ctx, g.reportHealthy)()
	var version uint64
	var members int
	for ctx.Err() == nil {
		wait := clock.Ever
		state, changed := g.app.replica.Watch()
		if state.Cluster != "" && (state.Document.Version != version || memberSum(state) != members) {
			g.app.replica.SetElectionTimeout(state.Spec.Timing.RaftElection)
			if err := errors.Join(g.configure(ctx, state), g.app.members.SaveAddresses(state.Spec), g.app.saveFencing(state)); err != nil {
				g.app.log.Error("configure guard", "err", err)
				wait = pokeEvery
			} else {
				version, members = state.Document.Version, memberSum(state)
			}
		}
		_, _ = clock.Wait(ctx, wait, changed)
	}
}

// memberSum changes when a node joins or leaves, or when a node or host has another key.
func memberSum(s core.State) int {
	sum := 0
	for i, name := range s.NodeNames() {
		for _, b := range []byte(string(name) + string(s.Nodes[name].PublicKey)) {
			sum = sum*31 + int(b) + i
		}
	}
	for _, host := range s.Spec.Hosts {
		sum = sum*31 + int(s.HostKeyGeneration(host.Name))
	}
	return sum
}

// configure writes guard.conf, and starts or updates the receiver of heartbeats.
func (g *guardLink) configure(ctx context.Context, state core.State) error {
	f := g.app.file
	conf := guard.Conf{
		Cluster: state.Cluster, Node: f.Name,
		Heartbeat: state.Spec.Timing.Heartbeat, Lease: state.Spec.Timing.Lease,
		Links: withPort(f.Links, f.Ports.Guard), Watchdog: guard.WatchdogConf(f.Watchdog),
	}
	var guards []guard.Peer
	for _, name := range state.NodeNames() {
		spec := state.Spec.Node(name)
		if spec == nil {
			continue
		}
		key, err := g.app.id.PairKey(state.Nodes[name].PublicKey)
		if err != nil {
			return err
		}
		peer := guard.Peer{Node: name, Links: withPort(spec.Links, f.Ports.Heartbeat)}
		copy(peer.Key[:], key)
		conf.Peers = append(conf.Peers, peer)
		peer.Links = withPort(spec.Links, f.Ports.Guard)
		guards = append(guards, peer)
	}
	for _, host := range state.Spec.Hosts { // those with a guard send heartbeats too
		key, err := g.app.id.HostKeyOf(host.Name, state.HostKeyGeneration(host.Name))
		if err != nil {
			return err
		}
		guards = append(guards, guard.Peer{Node: host.Name, Key: guard.Key(key)})
	}
	if err := guard.WriteConf(f.RunDir, conf); err != nil {
		return err
	}
	if g.receiver != nil {
		g.receiver.SetPeers(guards)
		return nil
	}
	receiver, err := guard.NewReceiver(guard.ReceiverConf{
		Cluster: state.Cluster, Node: f.Name, Links: withPort(f.Links, f.Ports.Heartbeat), Peers: guards,
		Deliver: g.app.leader.Heard, Log: g.app.log,
	})
	if err != nil {
		return err
	}
	g.receiver = receiver
	g.app.wait.Go(func() {
		if err := receiver.Run(ctx); err != nil {
			g.app.log.Error("heartbeats are not received", "err", err)
		}
	})
	return nil
}

func withPort(links []netip.Addr, port uint16) []netip.AddrPort {
	var all []netip.AddrPort
	for _, link := range links {
		all = append(all, netip.AddrPortFrom(link, port))
	}
	return all
}

// reportHealthy reports to the guard that this daemon is healthy.
func (g *guardLink) reportHealthy(ctx context.Context) {
	var client *guard.Client
	defer func() {
		if client != nil {
			_ = client.Close()
		}
	}()
	known := false // the guard's version. A call fails when another guard has started
	for ctx.Err() == nil {
		var err error
		if client == nil {
			client, err = guard.Dial(g.app.file.RunDir)
		}
		if err == nil {
			bounded, cancel := context.WithTimeout(ctx, guardTimeout)
			err = client.ReportHealthy(bounded)
			if err == nil && !known {
				err = g.checkVersion(bounded, client)
			}
			cancel()
		}
		known = err == nil
		if err != nil && ctx.Err() == nil {
			g.app.log.Debug("the guard does not respond", "err", err)
		}
		_ = clock.Pause(ctx, boottime.Together(boottime.Now(), pokeEvery))
	}
}

// checkVersion queries the guard's version.
func (g *guardLink) checkVersion(ctx context.Context, client *guard.Client) error {
	status, err := client.Status(ctx)
	if err != nil {
		return err
	}
	g.mu.Lock()
	g.runs = cmp.Or(status.Version, "an earlier version") // the first versions don't report it
	g.mu.Unlock()
	wake(g.app.reportNow)
	return nil
}

func (g *guardLink) version() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.runs
}

// leased reports whether the guard has a live lease for the grant.
func (g *guardLink) leased(service core.ServiceName, epoch core.Epoch) bool {
	ctx, cancel := context.WithTimeout(context.Background(), guardTimeout)
	defer cancel()
	client, err := guard.Dial(g.app.file.RunDir)
	if err != nil {
		return false
	}
	defer func() { _ = client.Close() }()
	until, ok, err := client.Lease(ctx, service, epoch)
	return err == nil && ok && boottime.Now() < until
}
