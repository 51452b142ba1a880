package access

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
)

// LeaderView returns what a leader with a quorum sees. Without one, a fenced node may run again unnoticed
// (I3).
func (d *Daemon) LeaderView(ctx context.Context) (core.View, error) {
	if facts := d.SettledFacts(ctx); facts.Quorum && !facts.FromFollower && facts.View.Settled {
		return facts.View, nil
	}
	return core.View{}, &rpc.Error{Code: rpc.CodeNoQuorum, Message: "there is no leader, so keepone does not know which hosts are off: try again in a few seconds"}
}

// RestartCluster implements restart.Cluster.
type restartCluster struct{ daemon *Daemon }

// RestartCluster returns the cluster as package restart and its parts need it.
func (d *Daemon) RestartCluster() restart.Cluster { return restartCluster{d} }

func (c restartCluster) Watch() (core.State, <-chan struct{}) { return c.daemon.Cluster.Watch() }

func (c restartCluster) Now() core.Time { return c.daemon.Cluster.Now() }

func (c restartCluster) OwnView(state core.State) core.View { return c.daemon.OwnView(state) }

func (c restartCluster) Propose(ctx context.Context, command core.Command) (core.Outcome, error) {
	return c.daemon.Cluster.Propose(ctx, command)
}

func (c restartCluster) LeaderView(ctx context.Context) (core.View, error) {
	return c.daemon.LeaderView(ctx)
}
