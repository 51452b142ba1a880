package status

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/history/outage"
)

// serviceCondition is the current state of a service.
type serviceCondition struct {
	state  string
	reason string
	detail stateDetail
}

// stateDetail distinguishes the causes of one state that need different advice.
type stateDetail int

const (
	// detailLeaseExpired: the guard of this node has stopped the service.
	detailLeaseExpired stateDetail = iota + 1
	// detailContainerFailed: the volume is mapped for Pacemaker, and the container has failed under this grant.
	detailContainerFailed
	// detailPaused: the holder's guard has paused the service.
	detailPaused
)

// leaseExpired returns the condition of a service that the guard has stopped.
func leaseExpired() serviceCondition {
	return serviceCondition{state: StateWaiting, reason: stoppedWithoutLeader, detail: detailLeaseExpired}
}

// serviceState returns the current state of a service, and the reason.
func (b builder) serviceState(svc core.Service) serviceCondition {
	g := svc.Grant
	switch {
	case g == nil && svc.Stopped:
		return serviceCondition{state: StateStopped, reason: "stopped by an operator"}
	case g == nil && svc.Blocked != "":
		return serviceCondition{state: StateBlocked, reason: svc.Blocked}
	case g == nil:
		return serviceCondition{state: StateWaiting, reason: b.lastFailure(svc)}
	}
	for _, f := range b.state.Fences {
		isOfHolder := f.Node == g.Node && f.BootID == g.BootID
		if f.Open() && isOfHolder && affects(f, svc.Name) {
			reason := "its node is being fenced: " + f.Reason
			if svc.Blocked != "" {
				reason += "; " + svc.Blocked
			}
			return serviceCondition{state: StateFencing, reason: reason}
		}
	}
	if svc.Blocked != "" { // the fence can't begin yet
		return serviceCondition{state: StateFencing, reason: svc.Blocked}
	}
	if node := b.state.Nodes[g.Node]; node.State == core.NodeDown || node.State == core.NodeFenced {
		return serviceCondition{state: StateLost, reason: string(g.Node) + " is " + string(node.State)}
	}
	if b.isPaused(svc) {
		return pausedOn(g.Node)
	}
	if _, stopped := b.stoppedByGuard(svc); stopped {
		return leaseExpired()
	}
	if b.facts.FromFollower && g.Node == b.facts.Self {
		if local, known := localState(b.facts.Own[b.facts.Self].Runs[svc.Name]); known {
			return local
		}
	}
	return b.stateOfGrant(svc)
}

// stateOfGrant returns the state of a service whose holder is not lost.
func (b builder) stateOfGrant(svc core.Service) serviceCondition {
	g := svc.Grant
	switch g.Phase {
	case core.PhaseStarting:
		return serviceCondition{state: StateStarting, reason: b.lastFailure(svc)}
	case core.PhasePromoted:
		if n := len(svc.Failures); n > 0 && svc.Failures[n-1].At >= g.Times.Granted {
			return serviceCondition{state: StatePromoted, reason: b.lastFailure(svc), detail: detailContainerFailed}
		}
		return serviceCondition{state: StatePromoted, reason: containerNotRunning}
	case core.PhaseFailed:
		return serviceCondition{state: StateFailed, reason: b.lastFailure(svc)}
	case core.PhaseReleasing:
		return serviceCondition{state: StateStopping, reason: g.ReleaseReason}
	case core.PhaseContained:
		return serviceCondition{state: StateContained, reason: g.ReleaseReason}
	case core.PhaseRunning:
	}
	running := serviceCondition{state: StateRunning}
	if holder := b.facts.View.Nodes[g.Node]; holder.Live == core.LiveSuspect {
		running.reason = fmt.Sprintf("as of %s ago: no heartbeat from %s since then", terminal.Duration(holder.Silent.Seconds()), g.Node)
	} else if lost := b.facts.View.UplinkOf(g.Node, svc.Name).Problem; lost != "" {
		running.reason = "its network is lost: " + lost
	}
	return running
}

// affects reports whether a fence is for this service. Other services on the node may continue.
func affects(f core.Fence, service core.ServiceName) bool {
	return len(f.Targets) == 0 || slices.ContainsFunc(f.Targets, func(t core.Target) bool { return t.Service == service })
}

// stoppedWithoutLeader is the reason of a service that the guard has stopped.
const stoppedWithoutLeader = "was stopped on this node, because no leader renewed its lease"

// stoppedByGuard reports whether the guard of this node has stopped or paused a service that runs here
// according to State, and since when (RFC 3339). The agent may report it late, because a stop
// without a network can take long.
func (b builder) stoppedByGuard(svc core.Service) (since string, stopped bool) {
	g := svc.Grant
	if g == nil || g.Node != b.facts.Self || g.Phase != core.PhaseRunning {
		return "", false
	}
	here, known := b.facts.Guarded[svc.Name]
	if !known { // if the guard responds, nothing of the service is left here
		return "", b.facts.FromFollower && b.facts.Guarded != nil
	}
	isHalted := here.Stopped || here.Paused
	return b.facts.At.Add(here.Lease).UTC().Format(time.RFC3339), isHalted && g.Epoch == here.Epoch && g.Run == here.Attempt
}

// localState returns the state that this node's agent reports, because without a leader the newest committed grant
// may be outdated. It returns false if the grant is more informative.
func localState(run core.RunState) (serviceCondition, bool) {
	switch run {
	case core.RunRunning:
		return serviceCondition{state: StateRunning}, true
	case core.RunStopping:
		return serviceCondition{state: StateStopping}, true
	case core.RunStopped:
		return leaseExpired(), true
	}
	return serviceCondition{}, false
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

// lastFailure returns the newest failure since the service last responded.
func (b builder) lastFailure(svc core.Service) string {
	failures := slices.DeleteFunc(slices.Clone(svc.Failures), func(f core.Failure) bool { return f.Reason == core.StoppedAtShutdown })
	if len(failures) == 0 {
		return ""
	}
	f := failures[len(failures)-1]
	for _, e := range slices.Backward(b.state.History) {
		if e.Service == svc.Name && history.Answers(e) {
			if e.At > f.At {
				return ""
			}
			break
		}
	}
	return "failed on " + string(f.Node) + ": " + f.Reason
}

// downSince returns when a service that should run stopped responding: at the last heartbeat of a lost holder, at
// the request of a fence, or at the first event after its last response.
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
	outages := outage.Derive(&b.state, history.DecodeAll(b.state.History))
	o := outages.Interruption(svc.Name)
	if o == nil || o.IsSuspected() {
		return since, down
	}
	earlier(o.First.At.Add(-o.First.Silence()))
	// The first event may come long after the service has stopped.
	epoch, hasAnswered := b.lastAnsweredEpoch(svc.Name)
	if !hasAnswered || o.Started {
		return since, down
	}
	isThatRun := func(t core.Target) bool { return t.Service == svc.Name && t.Epoch == epoch }
	for _, f := range b.state.Fences {
		if len(f.Proofs) > 0 && slices.ContainsFunc(f.Targets, isThatRun) {
			earlier(f.Ordered)
		}
	}
	for _, own := range b.facts.Own {
		if lease, hasEnded := own.Ended[svc.Name]; hasEnded && lease.Epoch == epoch {
			earlier(b.facts.Now.Add(-lease.Ago))
		}
	}
	return since, down
}

// lastAnsweredEpoch returns the epoch in which a service last began to respond. It returns false if that has left the history.
func (b builder) lastAnsweredEpoch(service core.ServiceName) (core.Epoch, bool) {
	for _, e := range slices.Backward(b.state.History) {
		if e.Service == service && history.Answers(e) {
			return e.Epoch, true
		}
	}
	return 0, false
}
