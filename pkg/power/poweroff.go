package power

import (
	"context"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// This file powers this node off in the last step of a shutdown. I9: a node boots only when its power returns, so one
// node stays on unless the power is going to be cut and restored.

const (
	// followTimeout is how long one of the last nodes waits for those before it.
	followTimeout = time.Minute
	// leaderTimeout is how long a daemon that has started or resumed in this step waits for the leader's State.
	leaderTimeout = 15 * time.Second
	// repeatedVMsTimeout is enough for a shutdown request to a VM that has started since the first round.
	repeatedVMsTimeout = 3 * time.Second
	// commandTimeout is how long a node waits for the command of a roll, including the wait for its VMs. It races the
	// battery, and followTimeout, after which the last node has the outlets cut.
	commandTimeout = 45 * time.Second
)

// offState is this node's progress in the step off.
type offState struct {
	began time.Time
	stays bool
	// hasAwaitedVMs means that the node's VMs have had their time to shut down.
	hasAwaitedVMs bool
}

// takeTurn powers this node off when it is its turn, or lets it stay on.
func (n *node) takeTurn(ctx context.Context, state *core.State, record bootRecord) {
	if n.off.began.IsZero() {
		n.off.began = n.polled
		n.hasBooted = false
		n.wake = wakeState{}
	}
	shutdown := record.Shutdown
	switch {
	case n.forcer() != "":
		n.stayOn("an operator has requested the start")
	case !n.isInformed() && n.leaderless() < leaderTimeout:
	case !n.isInformed() && !shutdown.ByOperator: // the shutdown may be long over, and the UPS may feed a running cluster
		n.stayOn("it does not know whether the shutdown is over")
	case n.awaitsOthers(state, shutdown):
	case shutdown.ByOperator || record.Power == nil:
		n.switchOffForOperator(ctx, state)
	default:
		n.switchOffOnBattery(ctx, state, record)
	}
}

// awaitsOthers reports whether a node that powers off before this one is still on.
func (n *node) awaitsOthers(state *core.State, shutdown *shutdownRecord) bool {
	turn := slices.Index(shutdown.Last, n.Node)
	if n.polled.Sub(n.off.began) >= followTimeout {
		return false
	}
	view := n.View(*state)
	for name := range shutdown.Off {
		if slices.Index(shutdown.Last, name) < turn && isStillOn(view, name, shutdown.Off) {
			return true
		}
	}
	return false
}

// isLast reports whether no node that is still on powers off after this one.
func (n *node) isLast(state *core.State, shutdown *shutdownRecord) bool {
	return len(n.laterNodes(n.View(*state), shutdown)) == 0
}

// isUnsureOfLast reports whether the nodes that power off after this one have all missed heartbeats, but still count as
// on. That lasts until one of them sends heartbeats again, or until they count as lost and this node is the last one.
func (n *node) isUnsureOfLast(state *core.State, shutdown *shutdownRecord) bool {
	view := n.View(*state)
	isHeard := func(name core.NodeName) bool { return view.Nodes[name].Silent < 2*state.Spec.Timing.Heartbeat }
	later := n.laterNodes(view, shutdown)
	return len(later) > 0 && !slices.ContainsFunc(later, isHeard)
}

// laterNodes returns the nodes that are still on, and power off after this one.
func (n *node) laterNodes(view core.View, shutdown *shutdownRecord) []core.NodeName {
	turn := slices.Index(shutdown.Last, n.Node)
	var names []core.NodeName
	for _, name := range shutdown.Last[turn+1:] {
		if isStillOn(view, name, shutdown.Off) {
			names = append(names, name)
		}
	}
	return names
}

// switchOffForOperator powers this node off, unless the start has begun while its VMs were shutting down.
func (n *node) switchOffForOperator(ctx context.Context, state *core.State) {
	n.awaitOwnVMs(ctx, state)
	if !n.isOverruled(state) {
		n.shutDownMachine(ctx)
	}
}

func (n *node) switchOffOnBattery(ctx context.Context, state *core.State, record bootRecord) {
	readings := n.read(ctx, record.Power, nil)
	own := feeding(readings, n.Node)
	if len(own) == 0 || slices.ContainsFunc(own, reading.keepsFeeding) {
		n.stayOn("it has mains power")
		return
	}
	n.awaitOwnVMs(ctx, state) // before the delay of the UPS begins
	if n.isOverruled(state) || n.isUnsureOfLast(state, record.Shutdown) {
		return
	}
	if n.isLast(state, record.Shutdown) && !n.cutAndReturn(ctx, readings) {
		n.stayOn("its UPS will not cut the outlets, so no node would boot if mains power returned before the battery is empty")
		return
	}
	n.shutDownMachine(ctx)
}

// awaitOwnVMs shuts down the VMs of this node. Only the first round waits for long, because a guest that ignores the
// request would delay each round.
func (n *node) awaitOwnVMs(ctx context.Context, state *core.State) {
	if n.off.hasAwaitedVMs {
		var cancel context.CancelFunc
		ctx, cancel = clock.WithTimeout(ctx, repeatedVMsTimeout)
		defer cancel()
	}
	n.finishOwnWork(ctx, state)
	n.off.hasAwaitedVMs = true
	n.polled = clock.Now(ctx) // that wait does not count as a pause
}

// finishOwnWork shuts down the VMs of this node, and waits for the command of a roll. A node whose dpkg is killed between a
// new kernel and its initrd may not boot again (I9).
func (n *node) finishOwnWork(ctx context.Context, state *core.State) {
	began := clock.Now(ctx)
	n.rememberVMs(state, n.stopOwnVMs(ctx))
	if !n.RunsCommand() {
		return
	}
	n.Log.Info("waiting for the command of the roll before this node powers off")
	for n.RunsCommand() {
		if clock.Since(ctx, began) >= commandTimeout || clock.Pause(ctx, followInterval) != nil {
			n.Log.Warn("the command of the roll still runs, and the power-off will interrupt it. Run `dpkg --configure -a` after the next boot")
			return
		}
	}
}

// isOverruled reports whether something has changed since this round began. The next round then decides again.
func (n *node) isOverruled(state *core.State) bool {
	return n.forcer() != "" || n.Cluster.State().TablesVersion != state.TablesVersion
}

// keepsFeeding reports whether the UPS has mains power, and no upsmon is about to cut its outlets.
func (r reading) keepsFeeding() bool {
	return r.state == plan.Mains && !r.values.ForcedShutdown
}

// cutAndReturn tells each UPS without mains power to cut its outlets, so that the nodes boot when the power returns. It
// returns false if that has failed for a UPS of this node. A UPS without a user is left to its operator.
func (n *node) cutAndReturn(ctx context.Context, readings []reading) bool {
	succeeded := true
	for _, r := range readings {
		isNeeded := r.spec.Feeds(n.Node) || r.responds() // a silent UPS of other nodes may have mains, and a node that has stayed on
		needsNoCommand := r.keepsFeeding() || r.state == plan.Off || !isNeeded
		if r.spec.User == "" || needsNoCommand {
			continue
		}
		limited, cancel := clock.WithTimeout(ctx, readTimeout)
		err := n.UPSes.CutAndReturn(limited, r.spec)
		cancel()
		if err != nil {
			n.Log.Warn("the UPS will not cut its outlets", "ups", r.name(), "err", err)
			succeeded = succeeded && !r.spec.Feeds(n.Node)
		}
	}
	return succeeded
}

func (n *node) stayOn(reason string) {
	n.Log.Info("this node stays on, and will start the other nodes", "reason", reason)
	n.off.stays = true
}

func (n *node) switchOff(ctx context.Context, state *core.State) {
	n.finishOwnWork(ctx, state)
	n.shutDownMachine(ctx)
}

func (n *node) shutDownMachine(ctx context.Context) {
	n.Log.Info("powering off this node")
	if err := n.Machine.ShutDown(ctx, false); err != nil && ctx.Err() == nil {
		n.Log.Error("this node is not powering off", "err", err)
		_ = clock.Pause(ctx, powerOnInterval)
		return
	}
	n.offBy = clock.Now(ctx).Add(slowestPowerOff)
	_ = clock.Pause(ctx, offTimeout) // this daemon usually exits before that
}
