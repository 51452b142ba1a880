package daemon

import (
	"context"
	"slices"
	"sync"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
)

// A node can lose keepone's leader and stay a member of corosync, for example if corosync has its own network. The leader
// then can't tell it to give up a service, and Pacemaker sees no reason to move one. Only the attributes of the other
// nodes show that a leader exists, because a node without one withdraws them.

const reasonIsolated = "no leader responds to this node, although other nodes have one"

// isolation records since when other nodes have been eligible for each service, while no leader responds to this one.
type isolation struct {
	mu    sync.Mutex
	since map[core.ServiceName]boottime.Time
}

// update takes the services for which that is the case now.
func (i *isolation) update(now boottime.Time, services []core.ServiceName) {
	i.mu.Lock()
	defer i.mu.Unlock()
	next := map[core.ServiceName]boottime.Time{}
	for _, service := range services {
		since, continues := i.since[service]
		if !continues {
			since = now
		}
		next[service] = since
	}
	i.since = next
}

func (i *isolation) hasLasted(now boottime.Time, service core.ServiceName) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	since, exists := i.since[service]
	return exists && now.Sub(since) >= pacemaker.IsolatedAfter
}

// WatchIsolation notices that this node has lost the leader while others have one. It runs until ctx is cancelled, and
// queries Pacemaker only while no leader responds.
func (n *Node) WatchIsolation(ctx context.Context, tools Tools) {
	for clock.Pause(ctx, publishEvery) == nil {
		services := n.eligibleOnlyElsewhere(ctx, tools)
		n.isolation.update(n.Daemon.Now(), services)
	}
}

// eligibleOnlyElsewhere returns the services for which another node is eligible, if this node has no verdict.
func (n *Node) eligibleOnlyElsewhere(ctx context.Context, tools Tools) []core.ServiceName {
	spec := n.Replica.State().Spec
	if spec.Manager != core.ManagerPacemaker || n.Verdicts.isRecent(n.Daemon.Now()) {
		return nil
	}
	ctx, cancel := clock.WithTimeout(ctx, publishTimeout)
	defer cancel()
	status, err := tools.ReadStatus(ctx)
	if err != nil {
		return nil // without evidence the node keeps what it has
	}
	var services []core.ServiceName
	for _, service := range spec.Services {
		isEligiblePeer := func(node crm.Node) bool {
			value := status.Attributes[node.Name][core.ElectionAttribute(service.Name)]
			return node.Name != string(n.Name) && node.Online && pacemaker.ShowsEligible(value)
		}
		if slices.ContainsFunc(status.Nodes, isEligiblePeer) {
			services = append(services, service.Name)
		}
	}
	return services
}

// isIsolated reports whether only other nodes can start the service, because only they reach the leader.
func (n *Node) isIsolated(service core.ServiceName) bool {
	now := n.Daemon.Now()
	return n.isolation.hasLasted(now, service) && !n.Verdicts.isRecent(now)
}

// isHalted reports whether the service is paused or stopped on this node, so that it needs a leader to run again.
func (n *Node) isHalted(service core.ServiceName) bool {
	record, isStopped, err := n.Services.Record(service)
	if err != nil {
		return false
	}
	return isStopped || record.Marks.Paused || record.Marks.Contained
}
