package app

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/leader"
	"github.com/keepone-ha/keepone/pkg/cluster/replica"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

// newClusterID returns an ID that no other cluster of that name has.
func newClusterID(name string) string {
	const most = 40
	if len(name) > most {
		name = name[:most]
	}
	return name + "-" + rand.Text()[:8]
}

// addresses returns where a node's daemon listens.
func (a *App) addresses(name core.NodeName) []netip.AddrPort {
	return withPort(a.members.Links(name), a.file.Ports.API)
}

// authority refuses commands that the node must not propose: those of another node, and the
// leader's decisions.
func (a *App) authority(by core.NodeName, c core.Command) error {
	return core.Authority(a.replica.State(), by, a.file.Name, c)
}

// closeRemoved closes the connections of nodes that were removed from the cluster.
func (a *App) closeRemoved(ctx context.Context) {
	const every = time.Second
	for ctx.Err() == nil {
		a.mux.CloseRemoved()
		a.peers.CloseRemoved()
		_ = clock.Pause(ctx, boottime.Together(boottime.Now(), every))
	}
}

// Methods of the node protocol. A leader with a quorum responds with its applied index, and with the cluster time.
const (
	methodApplied = "applied"
	methodTime    = "time"
)

func (a *App) serveApplied(ctx context.Context, _ core.NodeName, _ json.RawMessage) (any, error) {
	if !a.leads() {
		return nil, replica.ErrNotLeader
	}
	if err := a.replica.VerifyQuorum(ctx); err != nil {
		return nil, err
	}
	return a.replica.Applied(), nil
}

func (a *App) serveTime(context.Context, core.NodeName, json.RawMessage) (any, error) {
	if !a.leads() {
		return nil, replica.ErrNotLeader
	}
	return a.replica.Now(), nil
}

// queryTimeout is the timeout for one query to the leader.
const queryTimeout = time.Second

// catchUp waits until this node has applied all that was committed when it was called. Before that its State may
// lack a grant that it has, and the agent would stop a service that it should adopt. The log does not show how
// long ago its last entry was made, so the cluster time is requested from the leader.
func (a *App) catchUp(ctx context.Context) error {
	const between = 50 * time.Millisecond
	var target uint64
	for {
		if leader := a.replica.Leader(); leader != "" && target == 0 {
			bounded, cancel := context.WithTimeout(ctx, queryTimeout)
			if err := a.peers.Call(bounded, leader, methodApplied, struct{}{}, &target); err != nil {
				a.log.Debug("query the leader for its applied index", "err", err)
			}
			cancel()
		}
		if target > 0 && a.replica.Applied() >= target {
			a.syncClusterTime(ctx)
			return nil
		}
		if clock.Pause(ctx, between) != nil {
			return ctx.Err()
		}
	}
}

// followLeaderTime requests the leader's cluster time whenever this node has set its own time back.
func (a *App) followLeaderTime(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.replica.TimeSetBack():
			_ = a.catchUp(ctx) // fails only when ctx is cancelled
		}
	}
}

// syncClusterTime advances the cluster time to the leader's. Without a response the time is late until the
// next entry.
func (a *App) syncClusterTime(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	term := a.replica.Term()
	var now core.Time
	if err := a.peers.Call(ctx, a.replica.Leader(), methodTime, struct{}{}, &now); err != nil {
		a.log.Debug("query the leader for the cluster time", "err", err)
		return
	}
	if a.replica.Term() == term { // a later leader may count from an earlier time
		a.replica.AdvanceTime(now)
	}
}

// warnIdentity logs a warning if this node's log was made with another identity, for instance if one of the two
// came from a backup. The other members refuse this node then, and without the warning they would only appear
// unreachable.
func (a *App) warnIdentity() {
	for _, m := range a.replica.Members() {
		if m.Name == a.file.Name && m.Incarnation == a.id.Incarnation {
			return
		}
	}
	for _, m := range a.replica.Members() {
		if m.Name == a.file.Name {
			a.log.Warn("the identity in "+filepath.Join(a.file.DataDir, "pki")+" does not belong to this node's log: the cluster refuses this node "+
				"unless it has just joined again; restore the correct identity, or stop keepone here, use keepone reset, and join again",
				"identity", a.id.Incarnation, "log", m.Incarnation)
			return
		}
	}
}

// newLeader connects the duties of a leader with this daemon.
func (a *App) newLeader() *leader.Leader {
	return leader.New(leader.Config{
		Self: a.file.Name, Replica: a.replica, Raft: a.replica, Members: a.replica, Observer: a.observer, BMCs: a.bmcs,
		BootTime: boottime.Now, Wake: a.decideNow,
		SendAck: func(to core.NodeName, ack guard.Ack) error { return a.guard.receiver.SendAck(to, ack) },
		Signs: func(ctx context.Context, state core.State, node core.NodeName) ([]core.ServiceName, bool) {
			return a.checks.ceph.WatchedBy(ctx, state, node), a.offers.Manager.Member(node)
		},
		Impact: func(ctx context.Context, state core.State, node core.NodeName) core.Impact {
			return a.offers.Impact(ctx, state, node)
		},
		LeaseEnds:       func() []core.LeaseEnd { return a.status.Members.LeaseEnds(boottime.Now(), a.replica.Now()) },
		CorosyncQuorate: func() *bool { return a.offers.Manager.Quorate() },
		ProofsInUse:     func(state *core.State) []core.NodeName { return a.offers.ProofsInUse(state) },
		Idle:            a.replica.SetIdle,
		TermBegins: func(ctx context.Context) {
			a.wait.Go(func() { a.offers.Manager.Lead(ctx) }) // the next term does not wait for it
		},
		Log: a.log,
	})
}

// leads reports whether this node leads and has passed the barrier of its term.
func (a *App) leads() bool { return a.leader.Leads() }

func (a *App) voters() []core.NodeName { return a.leader.Voters() }

// warnTooOld logs why this daemon commits nothing in a cluster that is too old, and what to do.
func (a *App) warnTooOld() {
	if state := a.replica.State(); state.IsTooOld() {
		a.log.Error("the cluster is too old for this version", "level", state.Level, "err", core.ErrTooOld)
	}
}
