package daemon

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/agent"
	"github.com/keepone-ha/keepone/pkg/node/stall"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
)

// Probe serves the monitor action of a service on this node.
func (n *Node) Probe(ctx context.Context, ask pacemaker.Probe) (pacemaker.Probed, error) {
	if !n.current() {
		return pacemaker.Probed{}, errNotCurrent()
	}
	state := n.Replica.State()
	spec := state.Spec.Service(ask.Service)
	if spec == nil {
		return pacemaker.Probed{}, rpc.Refuse("the cluster document has no service %q", ask.Service)
	}
	reason := n.problem(ctx, *spec, ask.Depth)
	return probed(ctx, ask.Service, reason)
}

// probed returns the response to a probe. An interrupted probe must not count as a failure, because Pacemaker
// would stop the service.
func probed(ctx context.Context, service core.ServiceName, reason string) (pacemaker.Probed, error) {
	if err := ctx.Err(); err != nil {
		return pacemaker.Probed{}, fmt.Errorf("probe %s: interrupted: %w", service, err)
	}
	return pacemaker.Probed{OK: reason == "", Reason: reason}, nil
}

// problem returns what is wrong with the service here, to the depth asked for. It returns an empty
// text if nothing is.
func (n *Node) problem(ctx context.Context, spec core.ServiceSpec, depth int) string {
	if depth >= pacemaker.DepthVolume {
		if reason, hangs := n.volumeProblem(ctx, spec.Name); reason != "" || hangs {
			return reason // the probes can't answer either while the volume hangs
		}
	}
	if depth >= pacemaker.DepthProbes {
		return n.probesFailed(ctx, spec)
	}
	return ""
}

// probesFailed returns why the service has failed according to its probes. It applies keeponed's own thresholds,
// so a single missed response is not a failure for Pacemaker either.
func (n *Node) probesFailed(ctx context.Context, spec core.ServiceSpec) string {
	if reason, probed := n.Agent.Failed(spec.Name); reason != "" || probed {
		return reason
	}
	if err := n.Services.Probe(ctx, spec.WithProbes(false)); !agent.Healthy(err) {
		return err.Error()
	}
	return ""
}

// volumeProblem returns what is wrong with the service's volume here. A volume that hangs is a
// problem only if a stop would help, see package stall.
func (n *Node) volumeProblem(ctx context.Context, service core.ServiceName) (reason string, hangs bool) {
	if !n.Holds(service) {
		return "this node does not hold the service: its storage clients are cut off", false
	}
	record, _, err := n.Services.Record(service)
	if err != nil {
		return fmt.Sprintf("the service's record can't be read: %v", err), false
	}
	reason, certain := n.Services.Sick(ctx, record)
	if reason == "" || certain {
		n.hangs.ended(service)
		return reason, false
	}
	if record.Marks.Paused { // the network is probably down, and the guard limits the pause
		n.hangs.ended(service)
		return "", true
	}
	view := n.Daemon.Facts(ctx).LeaderView()
	if !n.hangs.isFailure(n.Replica.State(), view, service, record.Epoch, clock.Now(ctx)) {
		return "", true
	}
	return reason, true
}

// hangs records the volumes that do not respond.
type hangs struct {
	mu      sync.Mutex
	current map[core.ServiceName]*hang
}

type hang struct {
	stall.Stall
	epoch core.Epoch
}

func (h *hangs) ended(service core.ServiceName) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.current, service)
}

// isFailure records that the volume of a grant does not respond, and reports whether its service should be stopped.
func (h *hangs) isFailure(state core.State, view core.View, service core.ServiceName, epoch core.Epoch, now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.current == nil {
		h.current = map[core.ServiceName]*hang{}
	}
	if known := h.current[service]; known == nil || known.epoch != epoch {
		h.current[service] = &hang{epoch: epoch}
	}
	return h.current[service].IsFailure(state, view, service, now)
}
