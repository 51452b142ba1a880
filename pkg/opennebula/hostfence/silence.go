package hostfence

import (
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/reconcile"
)

const (
	// hostWatch is how long a host without keepone must send no monitoring data before it is fenced. OpenNebula
	// has new data of a running VM every 30 s.
	hostWatch = 40 * time.Second
	// hostSilence is how old its newest data must be by then. A host without running VMs has new data every 2 minutes.
	hostSilence = 130 * time.Second
	// doubtTimeout is how long a fence waits for a front-end that has lost its network, or does not respond.
	doubtTimeout = 2 * time.Minute
	// vmsAsked is how many VMs of a lost host are queried. Monitoring data from one of them is enough.
	vmsAsked = 5
)

// Reach returns which monitoring data the front-end receives from its hosts, and from the VMs on some machines.
func (s *Server) Reach(ctx context.Context, client *oned.Client, service core.ServiceName, f reconcile.Facts, machines []core.NodeName) (reconcile.Reach, error) {
	r := reconcile.Reach{Holder: s.Node, CutOff: core.MaybeCutOff(f.State, f.View, service), Clock: clock.Now(ctx)}
	var err error
	if r.Heard, err = client.HostsHeard(ctx); err != nil {
		return r, err
	}
	for _, machine := range machines {
		host, vms := f.HearsOf(machine)
		for _, vm := range vms[:min(len(vms), vmsAsked)] {
			switch d, err := client.Details(ctx, vm); {
			case ctx.Err() != nil:
				return r, err
			case err == nil && d.Heard.After(r.Heard[host]): // an error: it may have been deleted meanwhile
				r.Heard[host] = d.Heard
			}
		}
	}
	return r, nil
}

// listen returns which monitoring data the front-end receives from a machine.
func (s *Server) listen(ctx context.Context, client *oned.Client, service core.ServiceName, machine core.NodeName) (f reconcile.Facts, err error) {
	f = reconcile.Facts{State: s.Cluster.State(), Now: s.Cluster.Now()}
	if f.View, err = s.LeaderView(ctx); err != nil {
		return f, err
	}
	config, err := client.Configuration(ctx)
	f.Settle = access.SettleTime(config)
	if err != nil {
		return f, err
	}
	if f.Hosts, err = client.Hosts(ctx); err != nil {
		return f, access.Unanswered(service, err)
	}
	if f.VMs, err = client.VMs(ctx); err != nil {
		return f, access.Unanswered(service, err)
	}
	f.Reach, err = s.Reach(ctx, client, service, f, []core.NodeName{machine})
	return f, err
}

// checkNetwork returns an error if the front-end has lost its network, and not got it back within doubtTimeout. Other nodes
// may be silent for the same reason.
func (s *Server) checkNetwork(ctx context.Context, service core.ServiceName, machine core.NodeName) error {
	for began := clock.Now(ctx); ; {
		view, err := s.LeaderView(ctx)
		if err != nil {
			return nil // nothing is fenced without a leader
		}
		lost := core.MaybeCutOff(s.Cluster.State(), view, service)
		if lost == "" {
			return nil
		}
		if clock.Since(ctx, began) >= doubtTimeout || clock.Pause(ctx, hostFenceAgain) != nil {
			return rpc.Refuse("%s is not fenced, because the front-end may have lost its network on %s: %s", machine, s.Node, lost)
		}
	}
}

// checkNodeLost returns an error if a silent node may be well. An operator may have stopped keepone there.
func (s *Server) checkNodeLost(ctx context.Context, service core.ServiceName, node core.NodeName) error {
	view, err := s.LeaderView(ctx)
	state := s.Cluster.State()
	_, fenced := state.FencedNode(view, node)
	if err == nil && (fenced || state.IsHeard(view, node)) { // the leader responds to the request without a power-off
		return s.checkNetwork(ctx, service, node)
	}
	const advice = "Only keepone is silent: run `systemctl start keepone-guard keeponed` there"
	if err := s.checkLoginFails(ctx, service, node, s.loginFor(ctx, service, node), advice); err != nil {
		return err
	}
	return s.checkGate(ctx, service, node)
}

// checkLost returns an error if a machine may be well although OpenNebula has lost it. A node, or a host with a
// guard, is judged by its heartbeats and a login. Any other host must send no monitoring data for some time, while the front-end has its
// network and reaches others.
func (s *Server) checkLost(ctx context.Context, service core.ServiceName, machine core.NodeName) error {
	state := s.Cluster.State()
	host := state.Spec.Host(machine)
	if host == nil {
		return s.checkNodeLost(ctx, service, machine)
	}
	if _, guarded := opennebula.Guards.Get(&state, string(machine)); guarded && state.Spec.Service(service) != nil {
		return s.checkGuardedLost(ctx, service, *host)
	}
	if err := s.checkUnmonitored(ctx, service, machine); err != nil {
		return err
	}
	return s.checkGate(ctx, service, machine)
}

// checkUnmonitored returns nil once OpenNebula has had no monitoring data from a host without a guard for long enough.
func (s *Server) checkUnmonitored(ctx context.Context, service core.ServiceName, machine core.NodeName) error {
	client, err := s.Client(service)
	if err != nil {
		return err
	}
	ctx, cancel := clock.WithTimeout(ctx, doubtTimeout+hostSilence)
	defer cancel()
	var first, watched time.Time // newest data at the start of the watch, and that start
	for began := clock.Now(ctx); ; {
		f, err := s.listen(ctx, client, service, machine)
		doubt, heard := f.Doubt(machine), f.HeardFrom(machine)
		watch := min(hostWatch, f.Settle)
		if err != nil {
			doubt, watch = err.Error(), hostWatch
		}
		switch {
		case doubt != "" && (rpc.IsRefused(err) || clock.Since(ctx, began) >= doubtTimeout):
			return rpc.Refuse("%s is not fenced: %s", machine, doubt)
		case doubt != "":
			watched = time.Time{}
		case watched.IsZero():
			first, watched = heard, clock.Now(ctx)
		case heard.After(first):
			return rpc.Refuse("%s is not fenced, because it runs: OpenNebula receives its monitoring data. OpenNebula corrects the state of the host within 10 minutes. "+
				"If it does not, `onehost show` shows the error", machine)
		case clock.Since(ctx, watched) >= watch && clock.Since(ctx, heard) >= min(hostSilence, f.Settle):
			return nil
		}
		if clock.Pause(ctx, watch/8) != nil {
			return fmt.Errorf("%s is not fenced: timed out: %w", machine, ctx.Err())
		}
	}
}
