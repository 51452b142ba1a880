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
	"github.com/keepone-ha/keepone/pkg/cluster/fence"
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

	writingMembers sync.Mutex
}

func newGuardLink(a *App) *guardLink { return &guardLink{app: a} }

// run keeps guard.conf up to date, and reports to the guard that this daemon is healthy.
func (g *guardLink) run(ctx context.Context) {
	defer clock.Go(ctx, g.reportHealthy)()
	defer clock.Go(ctx, g.followMembers)()
	g.follow(ctx, g.app.replica.Watch, g.app.replica.Leader)
}

// revision identifies the inputs of the files that follow writes.
type revision struct {
	document  uint64
	members   int
	isCurrent bool
	isInDoubt bool // the saved addresses differ from those in State, and it is unknown which are newer
}

// follow updates the files that are derived from State, until ctx is done.
//
// A daemon starts with the State of its last snapshot, which may be months old, and applies the rest of its log only
// when there is a leader. Until it is current, the files of the previous daemon may be newer than State.
func (g *guardLink) follow(ctx context.Context, watch func() (core.State, <-chan struct{}), leader func() core.NodeName) {
	previous := g.readPreviousFiles()
	var written revision
	for ctx.Err() == nil {
		current := g.app.current
		select { // before State is read, because being current says nothing about an earlier State
		case <-current:
			current = nil
			previous = previousFiles{}
		default:
		}
		state, changed := watch()
		wanted := revision{document: state.Document.Version, members: memberSum(state), isCurrent: current == nil}
		wait := clock.Ever
		// Addresses of unknown age are kept only until there is a leader. To become current, this node has to call
		// the leader, whose address may be in State alone.
		isAgeUnknown := !wanted.isCurrent && previous.document == 0
		if isAgeUnknown && leader() == "" && g.app.members.HasOtherAddresses(state.Spec) {
			wanted.isInDoubt = true
			wait = pokeEvery // a new leader need not change State
		}
		if state.Cluster != "" && wanted != written {
			err := g.configure(ctx, state, previous.guard)
			if !wanted.isInDoubt {
				err = errors.Join(err, g.useDocument(state, previous.document))
			}
			if err != nil {
				g.app.log.Error("configure guard", "err", err)
				wait = pokeEvery
			} else {
				written = wanted
			}
		}
		_, _ = clock.Wait(ctx, wait, changed, current)
	}
}

// previousFiles describes what the previous daemon of this node has written.
type previousFiles struct {
	guard    guard.Conf // empty after a boot
	document uint64     // version of the cluster document from which the addresses and the fencing settings were saved; 0 if unknown
}

// readPreviousFiles ignores missing and damaged files.
func (g *guardLink) readPreviousFiles() previousFiles {
	var previous previousFiles
	if conf, err := guard.ReadConf(g.app.file.RunDir); err == nil {
		previous.guard = conf
	}
	if settings, err := fence.LoadSettings(g.app.file.DataDir); err == nil {
		previous.document = settings.Version
	}
	return previous
}

// useDocument sets the election timeout, and saves the addresses and the fencing settings. It does nothing if the
// cluster document of state is older than savedVersion.
func (g *guardLink) useDocument(state core.State, savedVersion uint64) error {
	if state.Document.Version < savedVersion {
		return nil
	}
	g.app.replica.SetElectionTimeout(state.Spec.Timing.RaftElection)
	return errors.Join(g.app.members.SaveAddresses(state.Spec), g.app.saveFencing(state))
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

// configure writes guard.conf, and starts or updates the receiver of heartbeats. If previous belongs to this cluster,
// its peers and its timing are kept, because a guard whose heartbeats don't reach the leader loses its leases.
func (g *guardLink) configure(ctx context.Context, state core.State, previous guard.Conf) error {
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
	if previous.Cluster == state.Cluster {
		conf.Peers = previous.Peers
		conf.Heartbeat = previous.Heartbeat
		conf.Lease = previous.Lease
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
	g.runs = cmp.Or(status.Version, "an earlier version") // the guard of the first release does not report it, and prevents the Finalize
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
