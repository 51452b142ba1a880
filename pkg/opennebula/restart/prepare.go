package restart

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
)

// This file does the part of a restart that needs nothing from OpenNebula, so that it overlaps with the start of the
// front-end, or with the first reading of OpenNebula. A Restarter repeats whatever is missing or too old.

const (
	// firstEarlyQuery delays the first queries while the front-end starts, because the takeover of its volume needs the
	// processors, and a login needs its container.
	firstEarlyQuery = 1500 * time.Millisecond
	// earlyQueryEvery is below queryAgain, so that a response is recent enough whenever the front-end responds.
	earlyQueryEvery = 4 * time.Second
	// earlyQueriesFor limits the queries for a front-end that does not start.
	earlyQueriesFor = time.Minute
	// offPoll is the pause between two checks whether any node still hears a node that is proven off.
	offPoll = 25 * time.Millisecond
	// earlyCutWait is how long a pass waits for the early cut-off, before it cuts off the clients of its own VMs.
	earlyCutWait = 2 * time.Second
)

// Preparer prepares the restart of a lost node's VMs. It runs on the holder of a front-end from the grant on.
type Preparer struct {
	Node     core.NodeName
	Service  core.ServiceName
	Cluster  Cluster
	Machines Machines
	Locks    Locks
	Log      *slog.Logger
	// HasFewProcessors means that queries would delay the start of the front-end, which the VMs wait for too.
	HasFewProcessors bool

	mu      sync.Mutex
	queries map[route]*query
	cuts    map[core.NodeName]*earlyCut
}

// route is one way to a hypervisor: through keeponed on a node, or through a login to a host.
type route struct {
	node core.NodeName
	host string
}

// earlyCut is the cut-off of a node's clients. Its result may be read once done is closed.
type earlyCut struct {
	proven  core.Time
	done    chan struct{}
	clients map[string][]string // that are on the blocklist, by image
}

// Run prepares for each node that is proven off, until ctx is canceled.
func (p *Preparer) Run(ctx context.Context) {
	var working clock.Group
	defer working.Wait()
	handled := map[core.NodeName]core.Time{}
	for {
		state, changed := p.Cluster.Watch()
		for _, off := range state.OffNodes() {
			isNew := handled[off.Name] != off.Since && p.Cluster.Now().Sub(off.Since) < hoststate.OffValid
			handled[off.Name] = off.Since
			if !isNew || !p.mayAct(&state) || state.Spec.Node(off.Name).Witness {
				continue
			}
			cut := p.beginCut(off)
			working.Go(ctx, func(ctx context.Context) { p.cutOff(ctx, off, cut) })
			working.Go(ctx, p.queryHosts)
		}
		if _, err := clock.Wait(ctx, clock.Ever, changed); err != nil {
			return
		}
	}
}

// mayAct reports whether a Restarter on this node would start the VMs of a lost host, once the front-end responds.
func (p *Preparer) mayAct(s *core.State) bool {
	_, restarts := opennebula.Restarts(s, p.Service)
	svc := s.Services[p.Service]
	holds := svc.Grant != nil && svc.Grant.Node == p.Node
	// I3: after a rollback or restore, the database may list a VM on another host than the one that runs it.
	isSuspended := s.Maintenance.On || svc.TurnedBack.Pending()
	return restarts && holds && !isSuspended
}

func (p *Preparer) beginCut(off core.OffNode) *earlyCut {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cuts == nil {
		p.cuts = map[core.NodeName]*earlyCut{}
	}
	p.cuts[off.Name] = &earlyCut{proven: off.Since, done: make(chan struct{})}
	return p.cuts[off.Name]
}

// cutOff blocklists the Ceph clients of a node's VMs.
func (p *Preparer) cutOff(ctx context.Context, off core.OffNode, cut *earlyCut) {
	defer close(cut.done)
	state, valid, err := p.awaitOff(ctx, off)
	if err != nil {
		return
	}
	setup, _ := opennebula.Restarts(&state, p.Service)
	addresses := ownAddresses(&state, off.Name)
	if len(setup.Pools) == 0 || len(addresses) == 0 {
		return
	}
	// I3: the clients are chosen by their address. After this time the node may have booted, and started VMs.
	ctx, cancel := clock.WithTimeout(ctx, valid)
	defer cancel()
	clients, err := p.Locks.CutOffMachine(ctx, setup.Pools, addresses)
	if err != nil {
		p.Log.Info("can't cut off the VMs of a lost node from Ceph yet: trying again before they start", "node", string(off.Name), "err", err)
		return
	}
	cut.clients = clients
	if len(clients) > 0 {
		p.Log.Info("cut off the VMs of a lost node from Ceph", "node", string(off.Name), "disks", len(clients))
	}
}

// errNotOff means that a node does not count as off, in spite of its proof.
var errNotOff = errors.New("the node does not count as off")

// awaitOff waits until the node counts as off by the same rules as for a restart (I3). It returns for how long that holds.
func (p *Preparer) awaitOff(ctx context.Context, off core.OffNode) (core.State, time.Duration, error) {
	ctx, cancel := clock.WithTimeout(ctx, hoststate.OffValid)
	defer cancel()
	for {
		view, err := p.Cluster.LeaderView(ctx)
		if err != nil {
			return core.State{}, 0, err
		}
		state, _ := p.Cluster.Watch()
		machine := hoststate.Read(ctx, &state, view, off.Name, p.Machines.IsOff, p.Cluster.Now)
		switch {
		case !p.mayAct(&state), machine.Down != off.Since && machine.State != hoststate.Unknown:
			return core.State{}, 0, errNotOff
		case machine.State == hoststate.Off:
			return state, hoststate.OffValid - p.Cluster.Now().Sub(machine.OffAt), nil
		case machine.State != hoststate.Unknown || machine.OffAt != 0:
			return core.State{}, 0, errNotOff
		}
		if err := clock.Pause(ctx, offPoll); err != nil { // the other nodes' reports still list it as heard
			return core.State{}, 0, err
		}
	}
}

// ownAddresses returns the addresses from which a node reaches Ceph, except those that another machine uses too.
func ownAddresses(s *core.State, name core.NodeName) []netip.Addr {
	var links []netip.Addr
	if node := s.Spec.Node(name); node != nil {
		links = node.Links
	}
	owners := opennebula.AddressOwners(s)
	return slices.DeleteFunc(slices.Concat(links, opennebula.CephAddressesOf(s, name)), func(address netip.Addr) bool {
		return slices.ContainsFunc(owners[address], func(owner core.NodeName) bool { return owner != name })
	})
}

// cutClients returns the clients that were cut off after the machine's newest proof, by image. p may be nil.
func (p *Preparer) cutClients(ctx context.Context, m hoststate.Machine) map[string][]string {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	cut := p.cuts[m.Name]
	p.mu.Unlock()
	// I3: an earlier cut-off does not include the clients of a later boot.
	if cut == nil || m.State != hoststate.Off || cut.proven != m.Down {
		return nil
	}
	_, _ = clock.Wait(ctx, earlyCutWait, cut.done)
	if !isClosed(cut.done) {
		return nil
	}
	return cut.clients
}

// queryHosts queries the hypervisors and tests the logins: once if the front-end runs, and otherwise until it does.
func (p *Preparer) queryHosts(ctx context.Context) {
	var querying clock.Group
	defer querying.Wait()
	state, _ := p.Cluster.Watch()
	if p.frontEndRuns(&state) {
		p.queryAll(ctx, &state, &querying)
		return
	}
	began := clock.Now(ctx)
	first := firstEarlyQuery
	if p.HasFewProcessors {
		first = earlyQueryEvery
	}
	for pause := first; clock.Pause(ctx, pause) == nil; pause = earlyQueryEvery {
		state, _ := p.Cluster.Watch()
		if p.frontEndRuns(&state) || !p.mayAct(&state) || clock.Since(ctx, began) > earlyQueriesFor {
			return
		}
		p.queryAll(ctx, &state, &querying)
	}
}

func (p *Preparer) frontEndRuns(s *core.State) bool {
	grant := s.Services[p.Service].Grant
	return grant != nil && grant.Phase == core.PhaseRunning
}

// queryAll starts the queries that a pass would make. Only OpenNebula knows the names of its hosts, so a login uses the
// name in the cluster document. If that is another one, the response is not used.
func (p *Preparer) queryAll(ctx context.Context, s *core.State, querying *clock.Group) {
	view := p.Cluster.OwnView(*s)
	for _, machine := range s.Spec.Machines() {
		host := cmp.Or(machine.HostName, string(machine.Name))
		switch {
		case view.Hosts[machine.Name].Live == core.LiveOnline:
			p.startQuery(ctx, route{host: host}, 0, querying)
		case s.Nodes[machine.Name].State == core.NodeOnline && !machine.Witness:
			p.startQuery(ctx, route{node: machine.Name}, 0, querying)
			p.startQuery(ctx, route{host: host}, loginAgain-earlyQueryEvery, querying)
		}
	}
}

// startQuery starts a query, unless one is running, or the last one has succeeded within maxAge.
func (p *Preparer) startQuery(ctx context.Context, by route, maxAge time.Duration, querying *clock.Group) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if last := p.queries[by]; last != nil {
		if !isClosed(last.done) {
			return
		}
		if last.response.Domains != nil && clock.Since(ctx, last.response.AskedAt) < maxAge {
			return
		}
	}
	if p.queries == nil {
		p.queries = map[route]*query{}
	}
	p.queries[by] = startQuery(ctx, querying, p.Machines, by)
}

// takeQuery hands over a query that is running or has succeeded, or returns nil. A failure says nothing, because the
// container may not have been ready. p may be nil.
func (p *Preparer) takeQuery(by route) *query {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	early := p.queries[by]
	delete(p.queries, by)
	if early == nil || (isClosed(early.done) && early.response.Domains == nil) {
		return nil
	}
	return early
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
