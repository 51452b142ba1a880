package doctor

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
)

const (
	uplinkEvery = 2 * time.Second
	// silentRounds is the number of checks in a row after which a gateway counts as silent.
	silentRounds = 3
	// steadyAfter is how long a connection must have been back before it counts. A link that flaps
	// faster than that is as good as lost.
	steadyAfter = 10 * time.Second
)

// Network is what Uplinks uses of this node's network.
type Network interface {
	// CarrierProblem returns why the bridge is not connected to the network outside, or "".
	CarrierProblem(bridge string) (string, error)
	// DropProblem returns why this node's firewall lets no connection from outside reach an IPv4 address
	// of a container on the bridge, or "".
	DropProblem(ctx context.Context, bridge string, addr netip.Addr) (string, error)
	// Reaches reports whether a host on the bridge's network answers for the address.
	Reaches(ctx context.Context, bridge string, addr netip.Addr) (bool, error)
	// ReachesAt is like Reaches, but queries one MAC address, so that an old holder's kernel does not respond too.
	ReachesAt(ctx context.Context, bridge string, addr netip.Addr, mac string) (bool, error)
}

// NetworkFunc returns the Network in which all checks apply to one VLAN of the bridge. VLAN 0 is the bridge's default. ctx
// applies to the checks that have no context of their own.
type NetworkFunc func(ctx context.Context, vlan int) Network

// networkProblem returns why the container could not use its bridge here, or "".
func (s *Storage) networkProblem(ctx context.Context, svc core.ServiceSpec) string {
	if missing := s.bridgeProblem(svc); missing != "" || svc.Network.Bridge == "" {
		return missing
	}
	if err := s.host.CheckNetwork(ctx, svc.Network); err != nil {
		return err.Error()
	}
	return ""
}

// Uplinks checks this node's connection to the network of each service that it may run.
type Uplinks struct {
	self    core.NodeName
	network NetworkFunc

	mu    sync.Mutex
	known map[core.ServiceName]*uplink
}

// NewUplinks returns an Uplinks that has no results until Watch runs.
func NewUplinks(self core.NodeName, network Network) *Uplinks {
	return NewUplinksByVLAN(self, func(context.Context, int) Network { return network })
}

// NewUplinksByVLAN is like NewUplinks, for a node whose bridges may have VLANs.
func NewUplinksByVLAN(self core.NodeName, network NetworkFunc) *Uplinks {
	return &Uplinks{self: self, network: network, known: map[core.ServiceName]*uplink{}}
}

// Watch checks every connection until ctx is cancelled, and calls changed when one is lost or restored. It uses
// the clock of ctx.
func (u *Uplinks) Watch(ctx context.Context, state func() core.State, changed func()) {
	for ctx.Err() == nil {
		st := state()
		for _, svc := range st.Spec.Services {
			if st.HoldsOrMayHold(u.self, svc.Name) && svc.Network.Bridge != "" && u.check(ctx, st, svc) {
				changed()
			}
		}
		u.forget(st)
		_ = clock.Pause(ctx, uplinkEvery)
	}
}

// Report returns each connection as it is now.
func (u *Uplinks) Report(now time.Time) map[core.ServiceName]core.Uplink {
	u.mu.Lock()
	defer u.mu.Unlock()
	all := map[core.ServiceName]core.Uplink{}
	for name, is := range u.known {
		all[name] = is.report(now)
	}
	return all
}

// forget drops the services that do not concern this node any more.
func (u *Uplinks) forget(st core.State) {
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.known, func(name core.ServiceName, _ *uplink) bool { return !st.HoldsOrMayHold(u.self, name) })
}

// check checks the connection once. It reports whether it was lost or is back.
func (u *Uplinks) check(ctx context.Context, st core.State, svc core.ServiceSpec) (changed bool) {
	found, err := u.look(ctx, st, svc)
	if err != nil || ctx.Err() != nil { // nothing is known
		return false
	}
	now := clock.Now(ctx)
	u.mu.Lock()
	defer u.mu.Unlock()
	is := u.known[svc.Name]
	if where := fmt.Sprintln(svc.Network.Bridge, svc.Network.VLAN, svc.Network.Gateway); is == nil || is.where != where {
		is = &uplink{where: where, since: now}
		u.known[svc.Name] = is
	}
	was := is.problem
	is.follow(st.Services[svc.Name].Grant)
	is.add(found, svc.Network, now)
	return is.problem != was
}

// look checks the carrier, the firewall, the gateway and the service's address once.
func (u *Uplinks) look(ctx context.Context, st core.State, svc core.ServiceSpec) (found finding, err error) {
	network := svc.Network
	checks := u.network(ctx, network.VLAN)
	found.pathProblem, err = checks.CarrierProblem(network.Bridge)
	if err != nil || found.pathProblem != "" {
		return found, err
	}
	// A firewall that drops bridged IPv4 packets lets ARP pass, so the check of the gateway would miss it.
	if i := slices.IndexFunc(network.Addresses, func(p netip.Prefix) bool { return p.Addr().Is4() }); i >= 0 {
		found.pathProblem, _ = checks.DropProblem(ctx, network.Bridge, network.Addresses[i].Addr())
		if found.pathProblem != "" {
			return found, nil
		}
	}
	found.gateway = askAddress(ctx, checks, network.Bridge, network.Gateway)
	g := st.Services[svc.Name].Grant
	runsElsewhere := g != nil && g.Node != u.self && g.Phase == core.PhaseRunning
	if runsElsewhere && len(network.Addresses) > 0 {
		found.service = askService(ctx, checks, network)
	}
	return found, nil
}

// askService is askAddress for the first address of a service.
func askService(ctx context.Context, network Network, service core.NetworkSpec) *bool {
	answers, err := network.ReachesAt(ctx, service.Bridge, service.Addresses[0].Addr(), service.MAC)
	if err != nil {
		return nil
	}
	return &answers
}

// askAddress reports whether an address responds. It returns nil if there is no address, or if the check failed.
func askAddress(ctx context.Context, network Network, bridge string, addr netip.Addr) *bool {
	if !addr.IsValid() {
		return nil
	}
	answers, err := network.Reaches(ctx, bridge, addr)
	if err != nil {
		return nil
	}
	return &answers
}

// finding is what one check has found.
type finding struct {
	pathProblem string // why the bridge has no carrier, or lets nothing pass
	gateway     *bool  // whether it responds; nil: unknown
	service     *bool  // whether the service responds from another node; nil: unknown
}

// uplink is the connection to the network of one service.
type uplink struct {
	where   string // bridge, VLAN and gateway
	problem string
	since   time.Time // since when there is a problem, or none
	back    time.Time // first good check after a problem; zero: none yet

	gateway bool // the gateway has responded at least once
	silent  int  // consecutive checks without a response of the gateway

	address     core.AddressCheck
	everReached bool      // the service's address has responded at least once
	lastMissed  time.Time // of the previous check of that address, if it got no response
}

// follow begins a new check of the service's address for each grant.
func (l *uplink) follow(grant *core.Grant) {
	if grant != nil && grant.Epoch != l.address.Epoch {
		l.address = l.address.Next(grant.Epoch)
		l.lastMissed = time.Time{}
	}
}

// add records the result of one check. A gateway that has never responded may not exist, so it does not count
// against this node.
func (l *uplink) add(found finding, network core.NetworkSpec, now time.Time) {
	problem := found.pathProblem
	if found.gateway != nil {
		l.silent++
		if *found.gateway {
			l.gateway, l.silent = true, 0
		}
	}
	if problem == "" && l.gateway && l.silent >= silentRounds {
		problem = fmt.Sprintf("the gateway %s does not respond on %s", network.Gateway, network.Bridge)
		if network.VLAN != 0 {
			problem += fmt.Sprintf(" (VLAN %d)", network.VLAN)
		}
	}
	l.addService(found.service, now)
	switch {
	case problem != "":
		if l.problem == "" {
			l.since = now
		}
		l.problem, l.back = problem, time.Time{}
	case l.problem == "":
	case l.gateway && l.silent > 0: // the carrier is back, the gateway not yet
		l.back = time.Time{}
	case l.back.IsZero():
		l.back = now
	case now.Sub(l.back) >= steadyAfter:
		l.problem = ""
		l.since = l.back
		l.back = time.Time{}
	}
}

// addService records a check of the service's address. The time without checks does not count as a silence.
func (l *uplink) addService(answers *bool, now time.Time) {
	previous := l.lastMissed
	l.lastMissed = time.Time{}
	switch {
	case answers == nil:
	case *answers:
		l.everReached = true
		l.address.Reached = true
		l.address.Missed = 0
	case previous.IsZero():
		l.lastMissed = now
		l.address.Missed = max(l.address.Missed, 1)
	default:
		l.lastMissed = now
		l.address.Missed += now.Sub(previous)
	}
}

// report returns the connection as other nodes get it. For is never 0, which means that a node
// has not checked.
func (l *uplink) report(now time.Time) core.Uplink {
	r := core.Uplink{Problem: l.problem, For: max(1, now.Sub(l.since)), Gateway: l.gateway, Address: l.address}
	if l.everReached {
		r.Unreached = l.address.Missed
	}
	return r
}
