package cephnotify

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
)

// cluster is a State that changes, this node, and Ceph.
type cluster struct {
	mu      sync.Mutex
	state   core.State
	changed chan struct{}
	began   time.Time
	leads   bool
	did     []string
	up      bool // the lost OSD is, for Ceph
	away    int  // requests without an answer, before Ceph has a quorum again
	refuses bool // the key has no right to mark OSDs down
}

func newCluster() *cluster {
	spec := core.Spec{Nodes: []core.NodeSpec{{Name: "a"}, {Name: "b", Links: []netip.Addr{netip.MustParseAddr("192.0.2.2")}}}}
	nodes := map[core.NodeName]core.Node{"a": {Name: "a", State: core.NodeOnline}, "b": {Name: "b", BootID: "b1", State: core.NodeOnline}}
	return &cluster{state: core.State{Cluster: "test", Level: core.Level, Spec: spec, Nodes: nodes}, changed: make(chan struct{}), began: time.Now(), leads: true, up: true}
}

func (c *cluster) lock() func() {
	c.mu.Lock()
	return c.mu.Unlock
}

// set changes node b, with a proof of this kind about its last boot.
func (c *cluster) set(node core.Node, kind core.ProofKind) {
	defer c.lock()()
	next := c.state
	next.Nodes = map[core.NodeName]core.Node{"a": c.state.Nodes["a"], "b": node}
	next.Fences = []core.Fence{{Node: "b", BootID: "b1", Proofs: []core.Proof{{Kind: kind, BootID: "b1", At: core.Time(time.Since(c.began))}}}}
	c.state = next
	close(c.changed)
	c.changed = make(chan struct{})
}

func (c *cluster) propose(_ context.Context, command core.Command) (core.Outcome, error) {
	defer c.lock()()
	next, err := core.Apply(c.state, core.Entry{At: core.Time(time.Since(c.began)), Command: command})
	if err != nil {
		return core.Unknown, err
	}
	c.state = next
	return core.Done, nil
}

func (c *cluster) note(what string) {
	defer c.lock()()
	c.did = append(c.did, what)
}

func (c *cluster) LeaveMonitors([]netip.Addr) error { c.note("leave monitors"); return nil }
func (c *cluster) LeaveOSDs([]netip.Addr) error     { c.note("leave OSDs"); return nil }
func (c *cluster) Close()                           {}

func (c *cluster) ReplaceQuorum(context.Context, []netip.Addr) error {
	c.note("elect")
	return nil
}

func (*cluster) ShortenCommits(context.Context) (func() error, error) {
	return func() error { return nil }, nil
}
func (*cluster) AnyResponds(context.Context, []netip.AddrPort) bool { return true }
func (*cluster) CallElection(context.Context, []netip.Addr) error   { return nil }
func (*cluster) MarkSilentDown(context.Context, []netip.Addr, []netip.AddrPort) ([]string, error) {
	return nil, nil
}
func (c *cluster) RejoinQuorum(context.Context) error { c.note("rejoin"); return nil }
func (*cluster) HasOSDs() bool                        { return false }
func (*cluster) FetchMaps(context.Context) error      { return nil }

func (c *cluster) Up(_ context.Context, at []netip.Addr) ([]string, error) {
	return c.osdsAt(at, false)
}

var osdOfB = netip.MustParseAddrPort("192.0.2.2:6800")

func (c *cluster) Endpoints(ctx context.Context, at []netip.Addr) ([]netip.AddrPort, error) {
	up, err := c.Up(ctx, at)
	if len(up) == 0 {
		return nil, err
	}
	return []netip.AddrPort{osdOfB}, nil
}

func (c *cluster) MarkDead(_ context.Context, at []netip.Addr, _ []string) ([]string, error) {
	return c.osdsAt(at, true)
}

func (c *cluster) osdsAt(at []netip.Addr, markDown bool) ([]string, error) {
	defer c.lock()()
	if c.away > 0 {
		c.away--
		return nil, &fault.Failure{Code: fault.CodeCephAway}
	}
	if !c.up || !slices.Contains(at, netip.MustParseAddr("192.0.2.2")) {
		return nil, nil
	}
	if markDown && c.refuses {
		return nil, &fault.Failure{Code: fault.CodeNoCap}
	}
	if markDown {
		c.up = false
		c.did = append(c.did, "mark down")
	}
	return []string{"1"}, nil
}

func (c *cluster) notifier() Notifier {
	return Notifier{
		Watch:     func() (core.State, <-chan struct{}) { defer c.lock()(); return c.state, c.changed },
		Now:       func() core.Time { return core.Time(time.Since(c.began)) },
		Leads:     func() bool { defer c.lock()(); return c.leads },
		Propose:   c.propose,
		LastStall: func() time.Time { return time.Time{} },
		Machine:   c, Connect: func() OSDs { return c }, Log: slog.New(slog.DiscardHandler),
	}
}

// run returns what was done within a minute after node b was lost. then runs between two requests
// about its OSDs, which are 5 and 7 s after the loss.
func run(t *testing.T, c *cluster, node core.Node, kind core.ProofKind, then func()) []string {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { defer close(ended); c.notifier().Run(ctx) }()
	synctest.Wait()
	c.set(node, kind)
	time.Sleep(6 * time.Second)
	if then != nil {
		then()
	}
	time.Sleep(time.Minute)
	stop()
	<-ended
	slices.Sort(c.did) // some of it happens at the same time
	return c.did
}

var off = core.Node{Name: "b", BootID: "b1", State: core.NodeFenced}

// What a node does, sorted.
var (
	begun = []string{"elect", "leave monitors"}               // Ceph does not know it yet
	waits = []string{"elect", "leave OSDs", "leave monitors"} // another node has told Ceph
	tells = []string{"elect", "leave OSDs", "leave monitors", "mark down"}
)

func TestNotifier(t *testing.T) {
	for name, c := range map[string]struct {
		node  core.Node
		kind  core.ProofKind
		given func(*cluster)
		then  func(*cluster)
		want  []string
	}{
		"the leader":                         {off, core.ProofBMCOff, nil, nil, tells},
		"an operator confirms it":            {off, core.ProofHuman, nil, nil, tells},
		"Ceph has no quorum yet":             {off, core.ProofBMCOff, func(c *cluster) { c.away = 9 }, nil, tells},
		"only cut off":                       {off, core.ProofStorage, nil, nil, nil},
		"another node, and Ceph is not told": {off, core.ProofBMCOff, func(c *cluster) { c.leads = false }, nil, begun},
		"another node": {
			off, core.ProofBMCOff, func(c *cluster) { c.leads = false },
			func(c *cluster) { defer c.lock()(); c.up = false }, waits,
		},
		"the leadership moves here": {
			off, core.ProofBMCOff, func(c *cluster) { c.leads = false },
			func(c *cluster) { defer c.lock()(); c.leads = true }, tells,
		},
		"without the right, Ceph notices by itself": {
			off, core.ProofBMCOff, func(c *cluster) { c.refuses = true },
			func(c *cluster) { defer c.lock()(); c.up = false }, waits,
		},
		"it is back before Ceph answers": {
			off, core.ProofBMCOff, func(c *cluster) { c.away = 1000 },
			func(c *cluster) {
				c.set(core.Node{Name: "b", BootID: "b2", State: core.NodeOnline}, core.ProofBMCOff)
				defer c.lock()()
				c.away = 0
			}, begun,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				is := newCluster()
				if c.given != nil {
					c.given(is)
				}
				got := run(t, is, c.node, c.kind, func() {
					if c.then != nil {
						c.then(is)
					}
				})
				if !slices.Equal(got, c.want) {
					t.Errorf("did %q, want %q", got, c.want)
				}
			})
		})
	}
}

// TestOffBefore: after a restart of the daemon, a node that is off already may be booting.
func TestOffBefore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster()
		c.set(off, core.ProofBMCOff)
		if got := run(t, c, off, core.ProofBMCOff, nil); len(got) != 0 {
			t.Errorf("did %q", got)
		}
	})
}

// hurried is a cluster that records short commits and blocklisted clients.
type hurried struct {
	*cluster
	short      []time.Duration // when the commits were shortened and restored
	blocked    []string
	afterQuery func()
}

func (h *hurried) ShortenCommits(context.Context) (func() error, error) {
	h.short = append(h.short, time.Since(h.began))
	return func() error {
		h.short = append(h.short, time.Since(h.began))
		return nil
	}, nil
}

func (h *hurried) Up(ctx context.Context, at []netip.Addr) ([]string, error) {
	defer h.afterQuery()
	return h.cluster.Up(ctx, at)
}

func (h *hurried) MarkDead(ctx context.Context, at []netip.Addr, clients []string) ([]string, error) {
	h.blocked = clients
	return h.cluster.MarkDead(ctx, at, clients)
}

// lose proves node b off, and runs a Notifier for some time. afterQuery runs when Ceph has responded.
func lose(t *testing.T, long time.Duration, afterQuery func(*cluster)) *hurried {
	h := &hurried{cluster: newCluster()}
	h.afterQuery = func() { afterQuery(h.cluster) }
	n := h.notifier()
	n.Machine = h
	n.Connect = func() OSDs { return h }
	ctx, stop := context.WithTimeout(t.Context(), long)
	defer stop()
	time.AfterFunc(time.Second, func() { h.set(off, core.ProofBMCOff) })
	n.Run(ctx)
	return h
}

func TestCommitsAreShortForSomeSeconds(t *testing.T) {
	for daemonRuns, restored := range map[time.Duration]time.Duration{time.Hour: time.Second + shortCommitsFor, 3 * time.Second: 3 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			if h := lose(t, daemonRuns, func(*cluster) {}); !slices.Equal(h.short, []time.Duration{time.Second, restored}) {
				t.Errorf("the commits were shortened and restored at %v", h.short)
			}
		})
	}
}

func TestOnlyClientsOfLostGrantsAreBlocklisted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := lose(t, time.Minute, func(c *cluster) {
			defer c.lock()()
			c.state.Spec.Services = []core.ServiceSpec{{Name: "lost"}, {Name: "held"}, {Name: "lun", Volume: core.VolumeSpec{LUN: "wwn"}}}
			c.state.Services = map[core.ServiceName]core.Service{
				"lost": {LostClients: []core.Client{{BootID: "a1", Addresses: []string{"of another node"}}, {BootID: "b1", Addresses: []string{"lost"}}}},
				"held": {Grant: &core.Grant{Node: "b", BootID: "b1", Clients: []string{"has its grant"}}},
				"lun":  {LostClients: []core.Client{{BootID: "b1", Addresses: []string{"a key"}}}},
			}
		})
		if !slices.Equal(h.blocked, []string{"lost"}) {
			t.Errorf("blocklisted %q", h.blocked)
		}
	})
}

func TestNodeThatIsBackAfterTheElectionKeepsItsOSDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := lose(t, time.Minute, func(c *cluster) { c.set(core.Node{Name: "b", BootID: "b2", State: core.NodeOnline}, core.ProofBMCOff) })
		if slices.Contains(h.did, "mark down") {
			t.Errorf("did %q", h.did)
		}
	})
}

func TestQueryIsPostponedWhereCephHasNoOSDsOnTheNodes(t *testing.T) {
	for name, c := range map[string]struct {
		given func(*cluster)
		want  time.Duration
	}{
		"OSDs on the nodes":      {func(*cluster) {}, 0},
		"Ceph has not responded": {func(c *cluster) { c.away = 1 }, 0},
		"the OSD is new":         {func(c *cluster) { c.up = false }, apartDelay},
	} {
		synctest.Test(t, func(t *testing.T) {
			is := newCluster()
			is.state.Spec.Services = []core.ServiceSpec{{Name: "one", Volume: core.VolumeSpec{Pool: "rbd", Image: "one"}}}
			c.given(is)
			n := is.notifier()
			n.Placement = &Placement{}
			ctx, stop := context.WithCancel(t.Context())
			var running sync.WaitGroup
			defer running.Wait()
			defer stop()
			running.Go(func() { n.Run(ctx) })
			time.Sleep(time.Second)
			unlock := is.lock()
			is.up = true
			unlock()
			is.set(off, core.ProofBMCOff)
			isMarked := func() bool {
				synctest.Wait()
				defer is.lock()()
				return slices.Contains(is.did, "mark down")
			}
			proven := time.Now()
			for !isMarked() && time.Since(proven) < window {
				time.Sleep(time.Second)
			}
			if got := time.Since(proven); got != c.want {
				t.Errorf("%s: the OSD was marked down after %v", name, got)
			}
		})
	}
}
