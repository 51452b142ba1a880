package daemon

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/corosync"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
)

// I10: Pacemaker wants a node fenced within three seconds of its last packet. This file holds that request back for as long as
// core.Gate would spare the node. docs/dev/decisions/0048-pacemaker-patience.md explains why.

const (
	// rejoinTime is how long corosync and Pacemaker each get to accept a node that is reachable again. It must be well below
	// the agent's power_timeout, because each request counts it anew.
	rejoinTime = 15 * time.Second
	// startTime is how long after a boot's first heartbeat corosync may start, which waits for all of the network.
	startTime = time.Minute
	// impactEvery is the pause between two queries of Ceph, each of which reads the locks of all disks.
	impactEvery = 10 * time.Second
	// verdictLifetime bridges cluster-recheck-interval, for which Pacemaker pauses after ten failed requests.
	verdictLifetime = 75 * time.Second
)

// Patience decides how long Pacemaker's requests for a fence wait. Set all exported fields.
type Patience struct {
	Tools  Tools
	Facts  func(context.Context) api.Facts // the leader's
	Impact func(context.Context, core.State, core.NodeName) core.Impact
	Now    func() core.Time

	mu     sync.Mutex
	spared map[core.NodeName]datedVerdict
}

type datedVerdict struct {
	core.Verdict
	at core.Time
}

// Spared returns why this daemon is holding back the fence of each node, or nil.
func (p *Patience) Spared() map[core.NodeName]core.Verdict {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.spared, func(_ core.NodeName, v datedVerdict) bool { return v.Allows() || p.Now().Sub(v.at) > verdictLifetime })
	if len(p.spared) == 0 {
		return nil
	}
	all := map[core.NodeName]core.Verdict{}
	for node, v := range p.spared {
		all[node] = v.Verdict
	}
	return all
}

func (p *Patience) record(node core.NodeName, v core.Verdict) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.spared == nil {
		p.spared = map[core.NodeName]datedVerdict{}
	}
	p.spared[node] = datedVerdict{v, p.Now()}
}

// presence is how much is left of a node that Pacemaker wants fenced.
type presence int

const (
	isSilent presence = iota + 1
	isHeard           // by keepone, but not by corosync
	isMember          // of corosync, so a stop or Pacemaker itself has failed there
)

// heldRequest is one request while it waits.
type heldRequest struct {
	*Patience
	node core.NodeName

	presence presence
	since    core.Time // of that presence
	impact   *core.Impact
	impactAt time.Time
}

// check returns whether the request may be committed now. It returns an error if the request is over.
func (h *heldRequest) check(ctx context.Context, state *core.State) (core.Verdict, error) {
	_, isProven := state.LastProof(h.node)
	isOff := isProven && state.Refutation(core.View{}, h.node) != core.RefutedByHeartbeat
	if isOff || state.Nodes[h.node].BootID == "" { // the leader responds without a power-off
		return core.Verdict{}, nil
	}
	// If a tool fails, the node gets the longer wait.
	status, _ := h.Tools.ReadStatus(ctx)
	quorum, _ := h.Tools.ReadQuorum(ctx)
	seen := status.Node(string(h.node))
	isInCorosync := slices.ContainsFunc(quorum.Members, func(m corosync.Member) bool { return m.Name == string(h.node) })
	switch {
	case status.IsFenceDemanded(string(h.node)):
		return core.Verdict{}, nil
	case !isInCorosync || seen == nil:
		return h.checkLost(ctx, state, status)
	case !seen.Unclean:
		h.record(h.node, core.Verdict{})
		return core.Verdict{}, rpc.Refuse("%s is not fenced, because it is back in the cluster", h.node)
	}
	return h.awaitRejoin(state, isMember), nil
}

// checkLost asks the gate about a node that corosync has lost.
func (h *heldRequest) checkLost(ctx context.Context, state *core.State, status crm.Status) (core.Verdict, error) {
	facts := h.Facts(ctx)
	switch {
	case !facts.Quorum || facts.FromFollower:
		return core.Verdict{}, errNoLeader()
	case !facts.View.Settled:
		return core.Verdict{Rule: core.RuleSilence, Reason: "the leader is new, and has not heard from every node yet"}, nil
	}
	i := core.Intervention{Kind: core.PowerOffForMembership, Machine: h.node}
	if clock.Since(ctx, h.impactAt) < impactEvery {
		i.Impact = h.impact
	}
	if !state.IsHeard(facts.View, h.node) {
		h.presence = isSilent
		return core.Gate(state, facts.View, facts.Now, i), nil
	}
	i.Kind = core.PowerOffOfLiveNode
	i.NoGain = !isAnyServiceDown(state, status)
	if wait := h.awaitRejoin(state, isHeard); !wait.Allows() && !i.NoGain {
		return wait, nil
	}
	return core.Gate(state, facts.View, facts.Now, i), nil
}

// awaitRejoin returns a wait until the node has had a presence for rejoinTime, and has finished its boot.
func (h *heldRequest) awaitRejoin(state *core.State, p presence) core.Verdict {
	if h.presence != p {
		h.presence = p
		h.since = h.Now()
	}
	until := h.since.Add(rejoinTime)
	if booted := state.Machines[h.node].Booted; booted != 0 && p == isHeard {
		until = max(until, booted.Add(startTime))
	}
	if h.Now() < until {
		return core.Verdict{Rule: core.RuleAlive, Reason: "it is reachable, and may rejoin the cluster", Until: until}
	}
	return core.Verdict{}
}

func (h *heldRequest) readImpact(ctx context.Context, state core.State) {
	h.impact = new(h.Impact(ctx, state, h.node))
	h.impactAt = clock.Now(ctx)
}

func isAnyServiceDown(state *core.State, status crm.Status) bool {
	return slices.ContainsFunc(state.Spec.Services, func(spec core.ServiceSpec) bool {
		return isDown(state.Services[spec.Name]) && !isDisabled(status, spec.Name)
	})
}
