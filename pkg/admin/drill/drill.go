// Package drill follows a drill from the fence of the node until that node can run services again.
package drill

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status/report"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

const (
	pollInterval = 500 * time.Millisecond
	// takeoverTimeout includes the time that Pacemaker takes to start a service on another node.
	takeoverTimeout = 5 * time.Minute
	// bootTimeout includes the memory test of a large server and the start of its Ceph daemons.
	bootTimeout = 20 * time.Minute
)

// Cluster is the cluster in which the drill takes place.
type Cluster interface {
	// Snapshot returns what the leader sees.
	Snapshot(context.Context) (api.Snapshot, error)
	// PowerOn powers a node on through its BMC. It returns true if the BMC has confirmed that.
	PowerOn(context.Context, core.NodeName) bool
}

// Follower follows a drill whose node was fenced.
type Follower struct {
	Cluster Cluster
	Node    core.NodeName
	Say     func(text string) // receives the progress messages
}

func (f Follower) sayf(format string, args ...any) { f.Say(fmt.Sprintf(format, args...)) }

// Follow waits until the node's services respond on other nodes. It then waits until the node can run them again,
// and powers it on if it is off. The second part runs even if the first one fails.
func (f Follower) Follow(ctx context.Context, plan whatif.DrillPlan) error {
	return errors.Join(f.waitForTakeover(ctx, plan), f.waitForNode(ctx))
}

// waitFor polls the leader until done returns true. It ignores errors, which are normal during an
// election.
func (f Follower) waitFor(ctx context.Context, timeout time.Duration, what string, done func(context.Context, api.Snapshot) bool) error {
	ctx, cancel := clock.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		if snapshot, err := f.Cluster.Snapshot(ctx); err == nil && done(ctx, snapshot) {
			return nil
		}
		if clock.Pause(ctx, pollInterval) != nil {
			return fmt.Errorf("%s: %w; `keepone status --watch` shows the progress", what, api.ErrInProgress)
		}
	}
}

// waitForTakeover waits until the node's services respond on other nodes, and reports the times from the history.
func (f Follower) waitForTakeover(ctx context.Context, plan whatif.DrillPlan) error {
	for _, o := range plan.Prediction.Services {
		if !o.Held {
			continue
		}
		err := f.waitFor(ctx, takeoverTimeout, fmt.Sprintf("the failover of %s", o.Service), func(_ context.Context, snapshot api.Snapshot) bool {
			g := snapshot.State.Services[o.Service].Grant
			if g == nil || g.Node == f.Node || g.Phase != core.PhaseRunning {
				return false
			}
			f.Say(report.DrillTimes(snapshot, o.Service))
			return true
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// waitForNode powers the node on if it is off, and waits until it can run its services again.
func (f Follower) waitForNode(ctx context.Context) error {
	const stablePolls = 4 // a report may be a second old
	var off, poweredOn bool
	ready := 0
	reported := "" // the newest reason that was reported
	f.sayf("waiting until %s can run services again, at most %.0f minutes", f.Node, bootTimeout.Minutes())
	err := f.waitFor(ctx, bootTimeout, "the return of "+string(f.Node), func(ctx context.Context, snapshot api.Snapshot) bool {
		reason := f.notReadyReason(snapshot)
		if reason != "" && reason != reported {
			reported = reason
			f.sayf("%s is not ready: %s", f.Node, reason)
		}
		if snapshot.State.Nodes[f.Node].State != core.NodeOnline {
			off, ready = true, 0
			if !poweredOn && f.Cluster.PowerOn(ctx, f.Node) { // the next poll retries after a failure
				poweredOn = true
				f.sayf("%s is powered on and booting", f.Node)
			}
			return false
		}
		if off {
			off = false
			f.sayf("%s is online", f.Node)
		}
		ready++
		if reason != "" {
			ready = 0
		}
		return ready >= stablePolls
	})
	if err == nil {
		f.sayf("%s can run services again", f.Node)
	}
	return err
}

// notReadyReason returns why the node can't run a service again yet, or "" if it can.
func (f Follower) notReadyReason(snapshot api.Snapshot) string {
	if node := snapshot.State.Nodes[f.Node]; node.State != core.NodeOnline {
		return "it is " + string(node.State)
	}
	for _, svc := range snapshot.State.Spec.Services {
		g := snapshot.State.Services[svc.Name].Grant
		_, vetoes := core.Candidates(snapshot.State, snapshot.Facts.View, snapshot.Facts.Now, svc.Name, "")
		isHolder := g != nil && g.Node == f.Node
		if why := vetoes[f.Node]; why != "" && snapshot.State.Spec.MayHold(f.Node, svc.Name) && !isHolder {
			return fmt.Sprintf("it can't run %s: %s", svc.Name, why)
		}
	}
	return ""
}
