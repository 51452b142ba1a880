package power

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
)

// This file powers other nodes on. The calls run in the background, so that a dead BMC delays neither another node nor
// a step.

const (
	powerOnInterval = 5 * time.Second
	// shutdownTime is how long a node must have been silent before its outlets may be switched off. Its guard exits
	// before its file systems are unmounted.
	shutdownTime = 45 * time.Second
	// cycleRetry is the pause before outlets are cycled again. It is longer than a boot, because the node may be booting.
	cycleRetry = 8 * time.Minute
)

// powerOnState records this daemon's attempts to power one node on, and the cycles that it has learned of.
type powerOnState struct {
	busy        bool
	finished    time.Time // of the last call
	err         error     // of the last call
	isCycled    bool
	cycledFor   core.BootID // the boot that had shut down
	cycledAt    time.Time
	cycleFailed bool // the outlets were not cycled
}

// hasCycled reports whether the node's outlets were cycled successfully after the given boot.
func (state *powerOnState) hasCycled(boot core.BootID) bool {
	return state.isCycled && !state.cycleFailed && state.cycledFor == boot
}

func (state *powerOnState) recordCycle(boot core.BootID, now time.Time, err error) {
	state.isCycled = true
	state.cycledFor = boot
	state.cycledAt = now
	state.cycleFailed = err != nil
}

// mayBeBooting reports whether the node's outlets were cycled less than cycleRetry ago.
func (state *powerOnState) mayBeBooting(now time.Time) bool {
	return state.isCycled && !state.cycleFailed && now.Sub(state.cycledAt) < cycleRetry
}

// allowAnotherCycle permits another cycle of a node's outlets. It returns false if that could interrupt a boot. boot is
// the one that has shut down.
func (s *Controller) allowAnotherCycle(node core.NodeName, boot core.BootID, now time.Time) bool {
	isAllowed := false
	s.changePowerOn(node, func(state *powerOnState) {
		hasShutDownAgain := boot != "" && boot != state.cycledFor
		isAllowed = hasShutDownAgain || !state.mayBeBooting(now)
		if isAllowed {
			state.isCycled = false
		}
	})
	return isAllowed
}

// switchOn powers a node on, unless that was tried a moment ago. It is harmless for a running node.
func (s *Controller) switchOn(ctx context.Context, node core.NodeName, known []core.NodeSpec) {
	s.callPowerOn(ctx, node, func(ctx context.Context) error { return s.PowerOn(ctx, node, known) })
}

// switchOnAfterShutdown is used by the leader to power on a node that has shut down.
func (s *Controller) switchOnAfterShutdown(ctx context.Context, p poll, node core.NodeName, boot core.BootID) {
	hasBootedSince := p.state.Nodes[node].BootID != boot
	if hasBootedSince || silenceOf(p.view.Nodes[node]) < shutdownTime {
		s.switchOn(ctx, node, nil)
		return
	}
	s.cycle(ctx, node, boot, nil)
}

// silenceOf returns for how long this node has received no heartbeat from another node.
func silenceOf(node core.NodeView) time.Duration {
	return max(node.LastHeard, node.Silent)
}

// cycle is like switchOn, but may also cycle the node's outlets. It does that once for each boot that has shut down,
// because a node is silent while it boots.
func (s *Controller) cycle(ctx context.Context, node core.NodeName, boot core.BootID, known []core.NodeSpec) {
	last := s.powerOnOf(node)
	isRetryDue := last.cycleFailed && clock.Since(ctx, last.cycledAt) >= cycleRetry
	isDone := last.isCycled && last.cycledFor == boot && !isRetryDue
	if isDone {
		s.switchOn(ctx, node, known)
		return
	}
	s.callPowerOn(ctx, node, func(ctx context.Context) error {
		cycled, err := s.PowerOnAfterShutdown(ctx, node, known)
		if cycled {
			s.changePowerOn(node, func(state *powerOnState) { state.recordCycle(boot, clock.Now(ctx), err) })
		}
		return err
	})
}

// callPowerOn starts a call, unless one for that node is running or has just finished.
func (s *Controller) callPowerOn(ctx context.Context, node core.NodeName, call func(context.Context) error) {
	isDue := false
	s.changePowerOn(node, func(state *powerOnState) {
		isDue = !state.busy && clock.Since(ctx, state.finished) >= powerOnInterval
		state.busy = state.busy || isDue
	})
	if !isDue {
		return
	}
	s.Go(func(ctx context.Context) {
		err := call(ctx)
		if err != nil && ctx.Err() == nil { // its BMC may still be booting
			s.Log.Debug("failed to power on a node", "node", node, "err", err)
		}
		s.changePowerOn(node, func(state *powerOnState) {
			state.busy = false
			state.finished = clock.Now(ctx)
			state.err = err
		})
	})
}

func (s *Controller) changePowerOn(node core.NodeName, change func(*powerOnState)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.powerOns[node] == nil {
		s.powerOns = with(s.powerOns, node, &powerOnState{})
	}
	change(s.powerOns[node])
}

// powerOnOf returns this daemon's attempts to power a node on.
func (s *Controller) powerOnOf(node core.NodeName) powerOnState {
	var copied powerOnState
	s.changePowerOn(node, func(state *powerOnState) { copied = *state })
	return copied
}
