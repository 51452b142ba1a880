package power

import (
	"context"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// This file powers the other nodes on while this node has no leader (I9). The leader continues the start as soon as
// there is one.

const (
	// electionTime is longer than an election. After it a node without a leader wakes the sleeping nodes.
	electionTime = 10 * time.Second
	// aloneTime is how long a node that knows of no shutdown waits for a leader before it assumes that the others are
	// off.
	aloneTime = 30 * time.Second
	// fencedDelay is how long the other nodes have to form a quorum, before nodes that have failed earlier are powered
	// on too.
	fencedDelay = 4 * time.Minute
	// wakeWindow limits the attempts for a node that was powered on and stays silent. An operator may want it off.
	wakeWindow = time.Hour
	// freshTime is how long after the loss of the leader the record proves that a node is still off. A majority that this
	// node can't reach may wake it.
	freshTime = time.Minute
	// linkTime is how long a network switch may need after upsd is reachable, until this node receives heartbeats from
	// the running nodes.
	linkTime = 30 * time.Second
)

// wakeState is this node's progress with a start of the cluster.
type wakeState struct {
	waitingSince time.Time // for the batteries
	wakingSince  time.Time
	sawOutage    bool // a UPS was without mains or silent while this node had no leader
	wasRejected  bool // see isRemoved
}

// startCluster is one round of a node without a leader.
func (n *node) startCluster(ctx context.Context, state *core.State, record bootRecord) {
	readings, _ := n.readingsOf(record.Power)
	if slices.ContainsFunc(readings, func(r reading) bool { return !r.responds() || r.state != plan.Mains }) {
		n.wake.sawOutage = true
	}
	isForcedByRecord := record.Shutdown != nil && record.Shutdown.Force
	mayWake := n.hasToStart(record) || len(record.Asleep) > 0 || isForcedByRecord
	if mayWake && n.forcer() == "" && n.isRemoved(ctx, record) {
		n.publishStart(nil)
		return
	}
	if record.Shutdown == nil && n.leaderless() >= electionTime {
		n.wakeSleepers(ctx, state, record, readings)
	}
	isForced := n.forcer() != "" || isForcedByRecord
	if !isForced && !n.hasToStart(record) {
		n.publishStart(nil)
		return
	}
	byOperator := record.Shutdown != nil && record.Shutdown.ByOperator
	var needed, spare []core.NodeName
	if !isForced && !byOperator {
		isOther := func(name core.NodeName) bool { return name != n.Node }
		needed, spare = splitByMains(readings, record.inUse(), len(record.Nodes), isOther)
		givenUp := n.doubts(readings)
		if awaitCharge(record.Power, readings, givenUp, spare).IsDone() { // its UPS may be wrong, and there is still no quorum
			spare = nil
		}
		charged := awaitCharge(record.Power, readings, givenUp, needed)
		if !charged.IsDone() {
			n.wake.wakingSince = time.Time{}
			n.publishStart(&plan.LocalStart{Step: plan.StepCharge, Waits: charged.Reason, StartAbove: record.Power.StartAbove})
			return
		}
	}
	n.wakeOthers(ctx, state, record, readings, spare)
}

// hasToStart reports whether the other nodes may be off because of an outage or a shutdown, and not because an operator
// has powered them off.
func (n *node) hasToStart(record bootRecord) bool {
	isAlone := n.leaderless() >= aloneTime
	switch {
	case record.Shutdown == nil:
		mayHaveMissedIt := !n.isInformed() || record.OnBattery || n.wake.sawOutage
		return record.Power != nil && mayHaveMissedIt && isAlone
	case n.hasBooted:
		return true
	case record.Shutdown.ByOperator:
		hasStartBegun := !record.Shutdown.SwitchingOff && len(record.Shutdown.Off) > 0
		return hasStartBegun && isAlone
	}
	return n.off.stays || isAlone
}

// doubts returns the UPSes for which this node has waited long enough. Its first call begins that wait.
func (n *node) doubts(readings []reading) map[string]plan.Doubt {
	if n.wake.waitingSince.IsZero() {
		n.wake.waitingSince = n.polled
	}
	patience := withoutMains
	if n.hasBooted || slices.ContainsFunc(feeding(readings, n.Node), func(r reading) bool { return r.state == plan.Mains }) {
		patience = withMains
	}
	return patience.doubts(readings, n.polled.Sub(n.wake.waitingSince))
}

// wakeSleepers powers on the sleeping nodes, because the quorum needs them, unless their batteries are low.
func (n *node) wakeSleepers(ctx context.Context, state *core.State, record bootRecord, readings []reading) {
	if n.leaderless() > wakeWindow || record.Power == nil || len(readings) < len(record.Power.UPSes) {
		return
	}
	isDue := n.forcer() != "" || (n.hasFreshRecord() && !n.isCutOffFromMajority(state, record))
	for _, name := range record.others(n.Node) {
		boot, sleeps := record.Asleep[name]
		if !sleeps || !slices.ContainsFunc(feeding(readings, name), reading.canFeed) {
			continue
		}
		if isDue && n.isSilent(state, name) {
			n.cycle(ctx, name, boot, record.Nodes)
		} else {
			n.switchOn(ctx, name, record.Nodes)
		}
	}
}

// hasFreshRecord reports whether a node that the record lists as off can't be running again yet.
func (n *node) hasFreshRecord() bool {
	return n.isInformed() && n.leaderless() < freshTime
}

// canFeed reports whether the UPS has mains power, or a battery that is not low.
func (r reading) canFeed() bool {
	return r.responds() && (r.state == plan.Mains || r.state == plan.Battery)
}

// wakeOthers powers the other nodes on, except the spare ones.
func (n *node) wakeOthers(ctx context.Context, state *core.State, record bootRecord, readings []reading, spare []core.NodeName) {
	if n.wake.wakingSince.IsZero() {
		n.Log.Info("this node has no leader, and is powering on the other nodes")
		n.wake.wakingSince = n.polled
	}
	waking := n.polled.Sub(n.wake.wakingSince)
	isForced := n.forcer() != ""
	// A node that can't reach the others can't tell whether they are off. So it cuts their power only if it has watched
	// them power off and has been watching since, or at an operator's request. Unless the node has stayed on to start
	// them, a UPS that is silent too means that the node's own network has failed.
	hasNetwork := !slices.ContainsFunc(readings, func(r reading) bool { return !r.responds() })
	hasWatched := n.isInformed() && waking >= linkTime && (n.off.stays || hasNetwork)
	// An operator who has cancelled the shutdown has done so regardless of the UPSes.
	isJustCancelled := record.Shutdown != nil && record.Shutdown.Force && n.hasFreshRecord()
	isDue := isForced || ((hasWatched || isJustCancelled) && !n.isCutOffFromMajority(state, record))
	var failures, names []string
	for _, name := range record.others(n.Node) {
		last := n.powerOnOf(name)
		isPostponed := slices.Contains(record.Fenced, name) && waking < fencedDelay
		isGivenUp := waking > wakeWindow && last.err == nil
		staysOff := isPostponed || isGivenUp || slices.Contains(spare, name)
		if staysOff && !isForced {
			continue
		}
		boot, hasShutDown := record.shutDownBoot(name)
		if hasShutDown && isDue && n.isSilent(state, name) {
			n.cycle(ctx, name, boot, record.Nodes)
		} else {
			n.switchOn(ctx, name, record.Nodes)
		}
		names = append(names, string(name))
		if last.err != nil {
			failures = append(failures, step.Reason(last.err))
		}
	}
	switch {
	case len(failures) > 0:
		n.publishStart(&plan.LocalStart{Step: plan.StepWake, Waits: failures[0]})
	case len(names) > 0:
		n.publishStart(&plan.LocalStart{Step: plan.StepWake, Waits: "waiting for " + terminal.Names(names, "and")})
	default:
		n.publishStart(nil)
	}
}

// isSilent reports whether a node has been silent for long enough to have shut down. State may not list it after a boot.
func (n *node) isSilent(state *core.State, name core.NodeName) bool {
	known := *state
	known.Nodes = map[core.NodeName]core.Node{name: state.Nodes[name]}
	return silenceOf(n.View(known).Nodes[name]) >= shutdownTime
}

func (s *Controller) publishStart(start *plan.LocalStart) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.start = start
}
