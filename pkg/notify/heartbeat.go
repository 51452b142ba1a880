package notify

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
)

const (
	heartbeatInterval   = time.Minute
	heartbeatRetryDelay = 15 * time.Second
	heartbeatTimeout    = 10 * time.Second
)

// keepHeartbeats calls heartbeat_url every minute while this node is the leader and the cluster is healthy.
// The service behind the URL raises an alarm if the calls stop.
func (n *Notifier) keepHeartbeats(ctx context.Context) {
	for wait := heartbeatRetryDelay; clock.Pause(ctx, wait) == nil; {
		wait = heartbeatRetryDelay
		state, _ := n.Cluster.Watch()
		if state.Spec.HeartbeatURL == "" || !n.Cluster.Leads() || !n.Healthy(ctx) {
			continue
		}
		if n.heartbeat(ctx, state) {
			wait = heartbeatInterval
		}
	}
}

// heartbeat calls the URL once, and reports whether that succeeded. It commits the result only if that has changed.
func (n *Notifier) heartbeat(ctx context.Context, state core.State) bool {
	limited, cancel := clock.WithTimeout(ctx, heartbeatTimeout)
	defer cancel()
	err := n.Call(limited, state.Spec.HeartbeatURL)
	if ctx.Err() != nil {
		return false
	}
	d, note := Deliveries(&state)[core.HeartbeatTarget], attempt{target: core.HeartbeatTarget}
	if err != nil {
		note.failure, note.worked = err.Error(), n.calledAt()
	} else {
		n.locked(func() { n.called = clock.Now(ctx).UTC() })
	}
	if d.Failure == note.failure && (err != nil || !d.Sent.IsZero()) {
		return err == nil
	}
	if err := n.record(ctx, note); err != nil {
		n.Log.Warn("result of heartbeat_url was not recorded", "err", err)
	}
	return err == nil
}

// OwnCall is the newest call of heartbeat_url by a node that worked. State contains only the first one.
var OwnCall api.Field[time.Time] = "HeartbeatCall"

func (n *Notifier) calledAt() (at time.Time) {
	n.locked(func() { at = n.called })
	return at
}

// AddOwn adds OwnCall to what this node reports about itself.
func (n *Notifier) AddOwn(own *api.Own) {
	if at := n.calledAt(); !at.IsZero() {
		OwnCall.Set(&own.Extra, at)
	}
}

// Healthy reports whether every service that should run does, on a node that is online.
func Healthy(s core.State, v core.View) bool {
	for _, spec := range s.Spec.Services {
		svc := s.Services[spec.Name]
		if svc.Stopped {
			continue
		}
		if svc.Grant == nil || svc.Grant.Phase != core.PhaseRunning || v.Nodes[svc.Grant.Node].Live != core.LiveOnline {
			return false
		}
	}
	return true
}
