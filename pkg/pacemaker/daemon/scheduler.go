package daemon

import (
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/corosync"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/pacemaker/scheduler"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

// liveScheduler asks Pacemaker's scheduler about the present CIB.
type liveScheduler struct {
	crmTools
	scheduler scheduler.Scheduler
}

func (liveScheduler) ReadVersion(ctx context.Context) (crm.Version, error) {
	return crm.ReadVersion(ctx)
}

func (l liveScheduler) open(ctx context.Context, spec core.Spec) (scheduler.Cluster, error) {
	cib, err := crm.ReadCIB(ctx)
	if err != nil {
		return scheduler.Cluster{}, err
	}
	return l.scheduler.Open(cib, spec)
}

func (l liveScheduler) Forecast(ctx context.Context, spec core.Spec, votes corosync.Quorum) (whatif.ManagerForecast, bool, error) {
	cluster, err := l.open(ctx, spec)
	if err != nil {
		return whatif.ManagerForecast{}, false, err
	}
	forecast, err := cluster.Forecast(ctx, votes)
	return forecast, cluster.DependsOnTime(), err
}

func (l liveScheduler) obstacle(ctx context.Context, spec core.Spec, r scheduler.Request) (whatif.Placement, error) {
	cluster, err := l.open(ctx, spec)
	if err != nil {
		return whatif.Placement{}, err
	}
	return cluster.Obstacle(ctx, r)
}

// obstacleFinder returns why Pacemaker would not carry out a request. The cause is empty if it would.
type obstacleFinder func(context.Context, core.Spec, scheduler.Request) (whatif.Placement, error)

// attributesTime is how long Pacemaker may need to learn that a node has become eligible, as right after an undrain.
const attributesTime = 2*publishEvery + time.Second

// obstacleOf asks the scheduler about a request. If it finds no cause for an obstacle, keepone's attributes may be late, so
// it asks again for some seconds. If the scheduler can't be run, only a drain is refused: no other request can take down a
// service that is meant to run.
func (r request) obstacleOf(ctx context.Context, ask scheduler.Request) (whatif.Placement, error) {
	if r.findObstacle == nil {
		return whatif.Placement{}, nil
	}
	for began := clock.Now(ctx); ; {
		found, err := r.findObstacle(ctx, r.Server.Cluster.State().Spec, ask)
		switch {
		case ctx.Err() != nil:
			return whatif.Placement{}, context.Cause(ctx)
		case err != nil && ask.Kind == core.RequestDrain:
			return whatif.Placement{}, rpc.Refuse("%s is not drained, because it is not known whether Pacemaker would run %s on another node: %v. "+
				"Move it with `keepone switchover %[2]s` first", ask.Node, ask.Service, err)
		case err != nil:
			r.Progress.Say(fmt.Sprintf("it is not known whether Pacemaker will carry this out: %v", err))
			return whatif.Placement{}, nil
		}
		isUnexplained := found.Cause != "" && found.Remedy == ""
		if !isUnexplained || ask.Kind == core.RequestStart || clock.Since(ctx, began) >= attributesTime {
			return found, nil
		}
		if err := clock.Pause(ctx, time.Second); err != nil {
			return found, err
		}
	}
}

// checkStop refuses a stop that Pacemaker would put off until some setting changes.
func (r request) checkStop(ctx context.Context, resource crm.Role) error {
	found, err := r.obstacleOf(ctx, scheduler.Request{Kind: core.RequestStop, Service: r.Service, Resource: resource})
	if err == nil && found.Cause != "" {
		return rpc.Refuse("Pacemaker would not stop %s, because %s", r.Service, found.Text())
	}
	return err
}

// checkStart refuses a start that a setting of Pacemaker prevents. Any other obstacle is keepone's own, such as a missing
// volume, and the status reports it.
func (r request) checkStart(ctx context.Context) error {
	status, err := r.crm.ReadStatus(ctx)
	if err != nil {
		return err
	}
	resource, err := resourceOf(status, r.Service)
	if err != nil {
		return err
	}
	found, err := r.obstacleOf(ctx, scheduler.Request{Kind: core.RequestStart, Service: r.Service, Resource: resource})
	if err == nil && found.Remedy != "" {
		return rpc.Refuse("Pacemaker would not start %s, because %s", r.Service, found.Text())
	}
	return err
}

// checkDrain refuses a drain after which Pacemaker would not run a service on another node.
func (r request) checkDrain(ctx context.Context, service core.ServiceName) error {
	found, err := r.obstacleOf(ctx, scheduler.Request{Kind: core.RequestDrain, Service: service, Node: r.Node})
	if err == nil && found.Cause != "" {
		return rpc.Refuse("%s is not drained, because Pacemaker would not run %s on another node: %s", r.Node, service, found.Text())
	}
	return err
}

// firstPossible returns the first of the nodes to which Pacemaker would move the service.
func (r request) firstPossible(ctx context.Context, resource crm.Role, nodes []core.NodeName) (core.NodeName, error) {
	var refusal error
	for _, node := range nodes {
		found, err := r.obstacleOf(ctx, scheduler.Request{Kind: core.RequestSwitchover, Service: r.Service, Resource: resource, Node: node})
		if err != nil || found.Cause == "" {
			return node, err
		}
		if refusal == nil {
			refusal = rpc.Refuse("Pacemaker would not move %s to %s, because %s", r.Service, node, found.Text())
		}
	}
	return "", refusal
}
