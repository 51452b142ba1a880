package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/event"
)

// serviceState returns the present state of a service, and the reason.
func (b builder) serviceState(svc core.Service) (state, reason string) {
	g := svc.Grant
	switch {
	case g == nil && svc.Stopped:
		return StateStopped, "stopped by an operator"
	case g == nil && svc.Blocked != "":
		return StateBlocked, svc.Blocked
	case g == nil:
		return StateWaiting, b.lastFailure(svc)
	}
	for _, f := range b.state.Fences {
		if f.Open() && f.Node == g.Node && f.BootID == g.BootID && affects(f, svc.Name) {
			return StateFencing, strings.TrimSuffix("its node is being fenced: "+f.Reason+"; "+svc.Blocked, "; ")
		}
	}
	if svc.Blocked != "" {
		return StateFencing, svc.Blocked // the fence can't begin yet
	}
	if node := b.state.Nodes[g.Node]; node.State == core.NodeDown || node.State == core.NodeFenced {
		return StateLost, string(g.Node) + " is " + string(node.State)
	}
	if _, stopped := b.stoppedByGuard(svc); stopped {
		return StateWaiting, stoppedWithoutLeader
	}
	if b.facts.FromFollower && g.Node == b.facts.Self {
		if state, reason := localState(b.facts.Activity[svc.Name]); state != "" {
			return state, reason
		}
	}
	switch g.Phase {
	case core.PhaseStarting:
		return StateStarting, b.lastFailure(svc)
	case core.PhasePromoted:
		if n := len(svc.Failures); n > 0 && svc.Failures[n-1].At >= g.Times.Granted {
			return StatePromoted, b.lastFailure(svc) // of this grant
		}
		return StatePromoted, containerNotRunning
	case core.PhaseFailed:
		return StateFailed, b.lastFailure(svc)
	case core.PhaseReleasing:
		return StateStopping, g.ReleaseReason
	case core.PhaseContained:
		return StateContained, g.ReleaseReason
	case core.PhaseRunning:
	}
	if silent := b.facts.View.Nodes[g.Node].Silent; b.facts.View.Nodes[g.Node].Live == core.LiveSuspect {
		return StateRunning, fmt.Sprintf("as of %s ago: no heartbeat from %s since then", terminal.Duration(silent.Seconds()), g.Node)
	}
	if lost := b.facts.View.UplinkOf(g.Node, svc.Name).Problem; lost != "" {
		return StateRunning, "its network is lost: " + lost
	}
	return StateRunning, ""
}

// affects reports whether a fence is for this service. Other services on the node may continue.
func affects(f core.Fence, service core.ServiceName) bool {
	return len(f.Targets) == 0 || slices.ContainsFunc(f.Targets, func(t core.Target) bool { return t.Service == service })
}

// stoppedWithoutLeader is the reason of a service that the guard has stopped.
const stoppedWithoutLeader = "was stopped on this node, because no leader renewed its lease"

// stoppedByGuard reports whether the guard of this node has stopped a service that runs here
// according to State, and since when (RFC 3339). The agent may report it late, because a stop
// without a network can take long.
func (b builder) stoppedByGuard(svc core.Service) (since string, stopped bool) {
	g := svc.Grant
	if g == nil || g.Node != b.facts.Self || g.Phase != core.PhaseRunning {
		return "", false
	}
	here, known := b.facts.Guarded[svc.Name]
	if !known { // if the guard answers, nothing of the service is left here
		return "", b.facts.FromFollower && b.facts.Guarded != nil
	}
	return b.facts.At.Add(here.Lease).UTC().Format(time.RFC3339), here.Stopped && g.Epoch == here.Epoch && g.Run == here.Attempt
}

// localState returns the state that the agent of this node reports. Without a leader the newest
// committed grant may be old. It returns "" if the grant says more.
func localState(does string) (state, reason string) {
	switch {
	case strings.HasPrefix(does, "running"):
		return StateRunning, ""
	case does == "stopping":
		return StateStopping, ""
	case does == "stopped" || strings.HasPrefix(does, "contained"):
		return StateWaiting, stoppedWithoutLeader
	}
	return "", ""
}

// isDown reports whether a service should run, but does not.
func (s Service) isDown() bool {
	switch s.State {
	case StateWaiting, StateBlocked, StateFailed, StateContained, StateLost, StateFencing:
		return true
	}
	return false
}

// containerNotRunning is normal under Pacemaker, which starts the container after the volume.
const containerNotRunning = "its volume is mapped, its container does not run"

// lastFailure returns the newest failure since the service last answered.
func (b builder) lastFailure(svc core.Service) string {
	if len(svc.Failures) == 0 {
		return ""
	}
	f := svc.Failures[len(svc.Failures)-1]
	for _, e := range slices.Backward(b.state.History) {
		if e.Service == svc.Name && event.Answers(e) {
			if e.At > f.At {
				return ""
			}
			break
		}
	}
	return "failed on " + string(f.Node) + ": " + f.Reason
}

// downSince returns when a service that should run has stopped to answer: at the last heartbeat of a lost
// holder, at the order of a fence, or with the first event after its last answer.
func (b builder) downSince(svc core.Service, state string) (since core.Time, down bool) {
	if state == StateRunning || state == StateStopped {
		return 0, false
	}
	earlier := func(t core.Time) {
		if t > 0 && (!down || t < since) {
			since, down = t, true
		}
	}
	if g := svc.Grant; g != nil && (state == StateFencing || state == StateLost) {
		if node := b.state.Nodes[g.Node]; node.State != core.NodeOnline {
			earlier(cmp.Or(node.LastHeartbeat, node.Since))
		}
		if f := b.openFence(g.Node); f != nil {
			earlier(f.Ordered)
		}
	}
	for _, e := range slices.Backward(b.state.History) {
		if kind, _, _ := event.Requested(e); e.Service == svc.Name && (event.Answers(e) || kind == core.RequestStart) {
			break
		}
		if e.Service == svc.Name && event.Interrupts(e) {
			earlier(e.At)
		}
	}
	return since, down
}
