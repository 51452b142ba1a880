// Package controller is the resource agent ocf:keepone:controller. It makes keeponed publish the
// node attributes by which Pacemaker knows where a service may run.
package controller

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf/node"
)

// agentState is what the agent remembers between its actions, from start to stop.
type agentState struct {
	Services []core.ServiceName // whose attributes were published
	Lost     time.Time          // since when no leader with a quorum has responded; zero while one does
	Gone     []core.ServiceName `json:",omitempty"` // whose attributes were deleted since the daemon died
	Owed     bool               // the daemon did not respond at the start, and still has to publish
	// Unstarted: Pacemaker monitors the resource although this program never ran a start. See
	// monitor.
	Unstarted bool `json:",omitempty"`
}

const memory = "controller"

func (a *agent) node() node.Node { return a.open(string(a.runDir), string(a.socket)) }

// startWait is the time for a daemon to start and a cluster to elect its leader. It is short,
// because Pacemaker begins nothing new on any node during a start, not even a failover.
const startWait = 10 * time.Second

// start waits up to startWait for a healthy daemon and makes it publish the node's attributes. If
// that fails, a later monitor does it.
func (a *agent) start(ctx context.Context, _ ocf.Call) (ocf.Code, error) {
	n := a.node()
	var w agentState
	known, err := n.Recall(memory, &w)
	if err == nil && (!known || w.Unstarted) { // first, because Pacemaker counts a start that it kills as done
		err = n.Remember(memory, agentState{Owed: true})
	}
	if err != nil {
		return ocf.ErrGeneric, err
	}
	short, cancel := clock.WithTimeout(ctx, startWait)
	defer cancel()
	h, err := n.Ready(short, nil)
	if err != nil {
		return ocf.ErrGeneric, err // Pacemaker ignores it (on-fail), and a later monitor publishes
	}
	if err := n.Publish(ctx, pacemaker.Publish{}); err != nil {
		return ocf.ErrGeneric, fmt.Errorf("publish node attributes: %w", err)
	}
	return ocf.Success, n.Remember(memory, agentState{Services: services(h)})
}

// stop deletes the attributes of services that do not run here. It never fails.
func (a *agent) stop(ctx context.Context, c ocf.Call) (ocf.Code, error) {
	n := a.node()
	var w agentState
	known, err := n.Recall(memory, &w)
	if err != nil {
		c.Note("%v", err)
	}
	if err := n.Publish(ctx, pacemaker.Publish{Off: true}); err != nil && known {
		c.Note("keeponed can't delete the node attributes: %v", err)
		a.clear(ctx, c, n, w.Services)
	}
	if err := n.Forget(memory); err != nil {
		c.Note("%v", err)
	}
	return ocf.Success, nil
}

// restartWait is how long a daemon may restart, after an upgrade or a crash, before it counts as
// dead. It is longer than systemd's RestartSec.
const restartWait = 5 * time.Second

// monitor checks the daemon. It also does the work of a start that Pacemaker killed before this
// program ran: Pacemaker counts that start as done and never repeats it, so without this no service
// could start here. OCF demands the answer "not running" then, which Pacemaker ignores.
func (a *agent) monitor(ctx context.Context, c ocf.Call) (ocf.Code, error) {
	n := a.node()
	var w agentState
	known, err := n.Recall(memory, &w)
	if err != nil {
		return ocf.ErrGeneric, err
	}
	if !known {
		w = agentState{Owed: true, Unstarted: true}
	}
	if w.Unstarted && c.Probe() {
		return ocf.NotRunning, nil
	}
	h, err := n.Awake(ctx, restartWait)
	if err != nil {
		a.withdraw(ctx, c, n, w)
		return ocf.ErrGeneric, fmt.Errorf("keeponed is dead: %w", err)
	}
	// I7: a probe means that Pacemaker has just started. It has lost the attributes, and would stop a healthy service.
	// That can't wait for a leader, because no further monitor runs in maintenance mode.
	completesStart := w.Owed && h.Healthy && h.Quorum
	if completesStart || c.Probe() {
		if err := n.Publish(ctx, pacemaker.Publish{}); err != nil {
			return ocf.ErrGeneric, fmt.Errorf("publish node attributes: %w", err)
		}
		w.Owed = false
		if err := n.Remember(memory, w); err != nil {
			return ocf.ErrGeneric, err
		}
	}
	code, err := a.healthResult(ctx, n, w, h)
	if code == ocf.Success && w.Unstarted {
		code = ocf.NotRunning
	}
	return code, err
}

// healthResult returns the result of a monitor when the daemon responds.
func (a *agent) healthResult(ctx context.Context, n node.Node, w agentState, h pacemaker.Health) (ocf.Code, error) {
	now := agentState{Services: w.Services, Lost: w.Lost, Owed: w.Owed, Unstarted: w.Unstarted}
	if list := services(h); len(list) > 0 {
		now.Services = list
	}
	moment := clock.Now(ctx)
	led := h.Quorum && h.Leader != ""
	switch {
	case led:
		now.Lost = time.Time{}
	case w.Lost.IsZero():
		now.Lost = moment
	}
	if !now.equal(w) {
		if err := n.Remember(memory, now); err != nil {
			return ocf.ErrGeneric, err
		}
	}
	switch {
	case led && !h.Healthy:
		return ocf.ErrGeneric, ocf.Fail(ocf.ErrGeneric, "keeponed can't run services: %s", h.Reason)
	case !led && moment.Sub(now.Lost) >= time.Duration(a.grace):
		return ocf.ErrGeneric, ocf.Fail(ocf.ErrGeneric, "no leader with a quorum for %s: %s", moment.Sub(now.Lost).Round(time.Second), h.Reason)
	}
	return ocf.Success, nil
}

func (w agentState) equal(other agentState) bool {
	return slices.Equal(w.Services, other.Services) && w.Lost.Equal(other.Lost) && slices.Equal(w.Gone, other.Gone)
}

// withdraw deletes the attributes that a dead daemon can't delete, once for each service. A service
// that still runs here keeps its attribute until it has ended. Without this Pacemaker would start
// services here again, and wait for the dead daemon.
func (a *agent) withdraw(ctx context.Context, c ocf.Call, n node.Node, w agentState) {
	left := slices.DeleteFunc(slices.Clone(w.Services), func(s core.ServiceName) bool { return slices.Contains(w.Gone, s) })
	gone := a.clear(ctx, c, n, left)
	if len(gone) == 0 {
		return // the next monitor tries again
	}
	w.Gone = slices.Concat(w.Gone, gone)
	if err := n.Remember(memory, w); err != nil {
		c.Note("%v", err)
	}
}

// clear deletes the attributes of services that certainly do not run here, and returns these
// services. Pacemaker would stop a running service that has no attribute.
func (a *agent) clear(ctx context.Context, c ocf.Call, n node.Node, services []core.ServiceName) (gone []core.ServiceName) {
	for _, service := range services {
		seen, err := n.Look(service)
		if err != nil || !seen.Facts.Gone() {
			continue
		}
		if err := n.Attributes.Delete(ctx, core.ElectionAttribute(service)); err != nil {
			c.Note("%v", err)
			continue
		}
		gone = append(gone, service)
	}
	return gone
}

// reload makes keeponed publish again. A changed grace counts from the next monitor on.
func (a *agent) reload(ctx context.Context, _ ocf.Call) (ocf.Code, error) {
	return ocf.Success, a.node().Publish(ctx, pacemaker.Publish{})
}

func services(h pacemaker.Health) []core.ServiceName {
	return slices.Sorted(maps.Keys(h.Services))
}
