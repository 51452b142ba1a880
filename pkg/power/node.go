package power

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

const (
	// longestRound is an upper bound for one round of a node. A longer gap means that the node was paused, and has
	// missed something.
	longestRound = 25 * time.Second
	// catchUpTime is how long a daemon that has started or resumed must have run with a leader before its State counts
	// as current. At first the daemon may still believe in the previous leader.
	catchUpTime = 3 * time.Second
	// saveRetry is the time between two attempts to write the boot record to a disk that fails.
	saveRetry = time.Minute
)

// node is the state of the work that a daemon does on its own. Only the loop in Wake uses it.
type node struct {
	*Controller
	saved      []byte          // the boot record on the disk
	recorded   <-chan struct{} // identifies the State of that record
	saveFailed time.Time       // time of the last failed attempt

	// hasBooted means that this node has booted during the current outage, so mains power was available at some point.
	hasBooted    bool
	polled       time.Time
	runningSince time.Time // the start of this daemon, or the end of its last pause
	leaderSeen   time.Time
	ledSince     time.Time // the first of the consecutive rounds with a leader; zero without a leader
	offBy        time.Time // when systemd will have completed the power-off that this daemon has requested

	off        offState
	wake       wakeState
	unrecorded map[core.ServiceName]unrecordedVMs
}

// Wake reads the UPSes, and does what this node has to do without a quorum, until ctx is done.
func (s *Controller) Wake(ctx context.Context) {
	n := s.newNode(ctx)
	join := clock.Go(ctx, s.watchUPSes)
	defer join()
	for ctx.Err() == nil {
		state, changed := s.Cluster.Watch()
		n.tend(ctx, &state, changed)
		record := s.currentRecord()
		if record.switchesOff(s.Node, s.Boot) && !n.off.stays {
			_ = clock.Pause(ctx, followInterval)
			continue
		}
		_, _ = clock.Wait(ctx, record.pollInterval(), changed)
	}
}

func (s *Controller) newNode(ctx context.Context) *node {
	text := s.Machine.Kept()
	record, err := parseRecord(text)
	if err != nil {
		s.Log.Warn("this node can't power on the other nodes until it has had a leader", "err", err)
	}
	s.setRecord(record)
	now := clock.Now(ctx)
	return &node{Controller: s, saved: text, hasBooted: record.Boot != s.Boot, polled: now, runningSince: now}
}

// tend runs one round. changed is the channel that was returned with the State.
func (n *node) tend(ctx context.Context, state *core.State, changed <-chan struct{}) {
	now := clock.Now(ctx)
	if now.Round(0).Sub(n.polled.Round(0)) > longestRound { // the wall clock also counts a suspend
		n.runningSince = now
	}
	n.polled = now
	hasLeader := n.hasLeader() && state.Spec.Cluster != ""
	if hasLeader {
		n.leaderSeen = now
		if n.ledSince.IsZero() {
			n.ledSince = now
		}
		if changed != n.recorded && n.updateRecord(ctx, state) {
			n.recorded = changed
		}
	} else {
		n.ledSince = time.Time{}
	}
	record := n.currentRecord()
	if record.Shutdown == nil || !record.Shutdown.SwitchingOff {
		n.off = offState{}
	}
	if record.switchesOff(n.Node, n.Boot) && !n.off.stays {
		n.takeTurn(ctx, state, record)
		return
	}
	if hasLeader {
		n.followLeader(ctx, state)
		return
	}
	n.startCluster(ctx, state, record)
}

// isInformed reports whether this node has run without a gap since it last had the leader's State.
func (n *node) isInformed() bool {
	return n.leaderSeen.Sub(n.runningSince) >= catchUpTime
}

// hasCaughtUp reports whether this node has had a leader for long enough to have applied the log. Its first State after a
// boot may lack the last steps of the shutdown, which the new leader has to commit again.
func (n *node) hasCaughtUp() bool {
	return n.isInformed() && n.leaderSeen.Sub(n.ledSince) >= catchUpTime
}

// leaderless returns for how long this node has been running without a leader.
func (n *node) leaderless() time.Duration {
	return min(n.polled.Sub(n.leaderSeen), n.polled.Sub(n.runningSince))
}

// updateRecord brings the boot record up to date with State. It reports whether the record is on the disk.
func (n *node) updateRecord(ctx context.Context, state *core.State) bool {
	record := recordOf(state, n.Boot)
	n.setRecord(record)
	text, err := json.Marshal(record)
	if bytes.Equal(text, n.saved) {
		return true
	}
	if clock.Since(ctx, n.saveFailed) < saveRetry && record.Shutdown == nil {
		return false
	}
	if err == nil {
		err = n.Machine.Keep(text)
	}
	if err == nil {
		n.saved = text
		return true
	}
	if clock.Since(ctx, n.saveFailed) >= saveRetry {
		n.saveFailed = clock.Now(ctx)
		n.Log.Warn("the boot record was not written, so this node might not power on the other nodes after its next boot", "err", err)
	}
	return false
}

// followLeader tells the leader what only this node knows, and lets this node go to sleep.
func (n *node) followLeader(ctx context.Context, state *core.State) {
	n.publishStart(nil)
	n.recordVMs(ctx, state)
	n.shareCycles(ctx, state)
	row := plan.CurrentPower(state)
	o := row.Order
	awaitsCharge := o != nil && (o.Step == plan.StepCharge || o.Step == plan.StepOff)
	if !awaitsCharge && n.hasCaughtUp() { // I9: an old State must not restart the wait for the battery
		n.hasBooted = false
		n.wake = wakeState{}
	}
	if by := n.forcer(); by != "" {
		n.commitForce(ctx, by)
		return
	}
	switch {
	case o == nil:
		if n.isInformed() && n.goesToSleep(row) {
			n.switchOff(ctx, state)
		}
	case n.hasStayedOn(o):
		delete(o.Off, n.Node)
		step.Put(ctx, n.Daemon, state, plan.PowerTable, row, core.Event{})
	case o.Step == plan.StepCharge:
		readings, _ := n.readingsOf(state.Spec.Power)
		merged, changed := mergeDoubts(o.GivenUp, n.doubts(readings))
		if changed {
			o.GivenUp = merged
			step.Put(ctx, n.Daemon, state, plan.PowerTable, row, core.Event{})
		}
	}
}

func (n *node) goesToSleep(row plan.Power) bool {
	return slices.ContainsFunc(row.Asleep, func(a plan.Evacuation) bool {
		return a.Node == n.Node && a.Step == plan.StepOff && a.Boot == n.Boot
	})
}

// hasStayedOn reports whether the shutdown lists this boot although the node will not power off. The start would wait
// for its reboot.
func (n *node) hasStayedOn(o *plan.Shutdown) bool {
	if n.polled.Before(n.offBy) {
		return false
	}
	return o.Off[n.Node] == n.Boot && (o.Step != plan.StepOff || n.off.stays)
}
