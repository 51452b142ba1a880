package daemon

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/pacemaker/setup"
)

const (
	retryPoll = 5 * time.Second
	// firstRetry is far longer than Pacemaker needs to try another node. It doubles up to lastRetry, because each failing
	// start delays the recovery of other resources.
	firstRetry = 20 * time.Second
	lastRetry  = 5 * time.Minute
)

// Cleaner removes what keeps Pacemaker from starting a resource.
type Cleaner interface {
	ReadStatus(context.Context) (crm.Status, error)
	Cleanup(ctx context.Context, resource string) error
	WithdrawStop(ctx context.Context, resource string) error
}

// Retries has Pacemaker try a service again that it has given up. One failed start excludes a node until failure-timeout,
// even if the cause has lasted for a second and no other node is left. Retries also finishes a restart or a rollback whose
// node was lost after the stop.
type Retries struct {
	Replica Replica
	Tools   Cleaner
	Log     *slog.Logger
}

// outage is a time in which a service does not run.
type outage struct {
	idleSince    time.Time // Pacemaker has done nothing about its failures since then
	pause        time.Duration
	stoppedSince time.Time // by a temporary stop; zero without one
}

// Lead runs while this node is the leader.
func (r Retries) Lead(ctx context.Context) {
	outages := map[core.ServiceName]*outage{}
	for clock.Pause(ctx, retryPoll) == nil {
		state := r.Replica.State()
		if state.Spec.Manager != core.ManagerPacemaker {
			continue
		}
		for _, spec := range state.Spec.Services {
			switch o := outages[spec.Name]; {
			case !isDown(state.Services[spec.Name]) || state.Maintenance.On:
				delete(outages, spec.Name)
			case o == nil:
				outages[spec.Name] = &outage{idleSince: clock.Now(ctx), pause: firstRetry}
			default:
				r.retryIfDue(ctx, spec.Name, o)
			}
		}
	}
}

// isDown reports whether a service does not run, although keepone would let it.
func isDown(service core.Service) bool {
	isRunning := service.Grant != nil && service.Grant.Phase == core.PhaseRunning
	return !service.Stopped && !isRunning
}

func (r Retries) retryIfDue(ctx context.Context, service core.ServiceName, o *outage) {
	status, err := r.Tools.ReadStatus(ctx)
	if err == nil {
		r.withdrawAbandonedStop(ctx, status, service, o)
	}
	failed := givenUp(status, service)
	if err != nil || len(failed) == 0 {
		o.idleSince = clock.Now(ctx)
		return
	}
	if clock.Since(ctx, o.idleSince) < o.pause {
		return
	}
	r.Log.Info("clearing the failures of a service that Pacemaker has given up", "service", string(service), "resources", failed)
	for _, resource := range failed {
		if err := r.Tools.Cleanup(ctx, resource); err != nil && ctx.Err() == nil {
			r.Log.Warn("the failures of a resource can't be cleared", "resource", resource, "err", err)
		}
	}
	o.idleSince = clock.Now(ctx)
	o.pause = min(2*o.pause, lastRetry)
}

// withdrawAbandonedStop enables a resource that has long been stopped for a restart or a rollback. The node that serves such a
// request does that as soon as the resource has stopped.
func (r Retries) withdrawAbandonedStop(ctx context.Context, status crm.Status, service core.ServiceName, o *outage) {
	stopped := temporarilyStopped(status, service)
	switch {
	case len(stopped) == 0:
		o.stoppedSince = time.Time{}
		return
	case o.stoppedSince.IsZero():
		o.stoppedSince = clock.Now(ctx)
		return
	case clock.Since(ctx, o.stoppedSince) < firstRetry:
		return
	}
	r.Log.Info("enabling a service whose restart or rollback was interrupted", "service", string(service), "resources", stopped)
	for _, resource := range stopped {
		if err := r.Tools.WithdrawStop(ctx, resource); err != nil && ctx.Err() == nil {
			r.Log.Warn("a resource can't be enabled", "resource", resource, "err", err)
		}
	}
	o.stoppedSince = time.Time{}
}

// temporarilyStopped returns the resources of a service that have crm.TemporaryRole. It returns none until they have stopped.
func temporarilyStopped(s crm.Status, service core.ServiceName) []string {
	var all []string
	for _, r := range s.Resources {
		if !slices.Contains(resourcesOf(service), r.ID) || r.TargetRole != crm.TemporaryRole {
			continue
		}
		if len(r.Nodes) > 0 || r.Pending != "" {
			return nil
		}
		if r.ID == setup.Volume(service) { // it inherits the target-role of its clone
			r.ID = setup.VolumeClone(service)
		}
		all = append(all, r.ID)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// givenUp returns the resources of a service that have failures. It returns none while Pacemaker is still at work, or
// while an operator holds it back. I7: a failed stop must never be forgotten, because the resource may still run.
func givenUp(s crm.Status, service core.ServiceName) []string {
	if !s.Quorate || s.Options.MaintenanceMode || waitsForFence(s) != nil {
		return nil
	}
	own := resourcesOf(service)
	for _, r := range s.Resources {
		isAtWork := r.Pending != "" || r.Failed || r.Blocked
		isHeldBack := !r.Managed || disabled(r) != ""
		if slices.Contains(own, r.ID) && (isAtWork || isHeldBack) {
			return nil
		}
	}
	return slices.DeleteFunc(own, func(resource string) bool {
		return !slices.ContainsFunc(s.Failures, func(f crm.Failure) bool { return strings.HasPrefix(f.Operation, resource+"_") })
	})
}
