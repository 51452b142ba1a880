package notify

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/op"
)

const (
	heartbeatEvery = time.Minute
	heartbeatRetry = 15 * time.Second
	heartbeatLimit = 10 * time.Second
)

// keepHeartbeats calls heartbeat_url every minute while this node leads and the cluster is healthy.
// The service behind the URL raises an alarm if the calls end.
func (n *Notifier) keepHeartbeats(ctx context.Context) {
	for wait := heartbeatRetry; clock.Pause(ctx, wait) == nil; {
		wait = heartbeatRetry
		state, _ := n.Cluster.Watch()
		if state.Spec.HeartbeatURL == "" || !n.Cluster.Leads() || !n.Healthy(ctx) {
			continue
		}
		if n.heartbeat(ctx, state) {
			wait = heartbeatEvery
		}
	}
}

// heartbeat calls the URL once. The State gets only changes.
func (n *Notifier) heartbeat(ctx context.Context, state core.State) bool {
	limited, cancel := clock.WithTimeout(ctx, heartbeatLimit)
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
	if err := n.record(ctx, note); err != nil && !errors.Is(err, core.ErrLevel) {
		n.Log.Warn("result of heartbeat_url was not recorded", "err", err)
	}
	return err == nil
}

// OwnCall is the newest call of heartbeat_url by a node that worked. State has only the first one.
var OwnCall op.Field[time.Time] = "HeartbeatCall"

func (n *Notifier) calledAt() (at time.Time) {
	n.locked(func() { at = n.called })
	return at
}

// AddOwn adds OwnCall to what this node reports about itself.
func (n *Notifier) AddOwn(own *op.Own) {
	if at := n.calledAt(); !at.IsZero() {
		OwnCall.Set(&own.Extra, at)
	}
}

// Healthy reports whether every service that should run does, on a node that answers.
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
