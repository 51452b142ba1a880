package observe

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Intervals and timeouts of the daemon's loops.
const (
	ReportEvery   = 800 * time.Millisecond // a member reports to the leader, and also at once when something changed
	DecideTimeout = 3 * time.Second        // to commit one decision
	ReadTimeout   = 2 * time.Second        // to read the BMC of a node that is only late
	ReadInterval  = 200 * time.Millisecond // between two readings of a silent node's BMC
	TransferAfter = 2 * time.Second        // another node must be the better leader for that long
	// TransferSoonAfter replaces TransferAfter if a holder is silent to the leader only. Reports of
	// other nodes arrive within it, and it leaves the next leader time to renew the holder's lease.
	TransferSoonAfter = ReportEvery + 100*time.Millisecond
)

const (
	pollBusy = 50 * time.Millisecond // nothing wakes the leader when a node falls silent or a time comes
	pollIdle = 500 * time.Millisecond
	// while a node's daemon does not report: its service may have to move
	pollSilentDaemon = 200 * time.Millisecond
)

// overdueAfter returns the silence after which a node's next heartbeat is overdue.
func overdueAfter(t core.Timing) time.Duration { return t.Heartbeat + t.Heartbeat/4 }

// readAfter returns the silence after which the leader begins to read a node's BMC. A proof of off takes two readings, and is
// then complete at about the time at which it counts, which is Timing.Late.
func readAfter(t core.Timing) time.Duration { return t.Late() - t.Heartbeat/2 }

// untilLateOrSuspect returns how long the leader may wait for a node that is online: until it is suspect. If a heartbeat is
// overdue already, it is until the BMC is read, and then until the node is late. An overdue heartbeat wakes the leader, see
// noteOverdue.
func untilLateOrSuspect(t core.Timing, silent time.Duration) time.Duration {
	if silent > overdueAfter(t) {
		for _, next := range []time.Duration{readAfter(t), t.Late()} {
			if silent < next {
				return next - silent
			}
		}
	}
	return t.Suspect - silent
}

// NextLook returns how long the leader may wait if nothing wakes it. That is short while anything
// is under way, and never longer than until the next node can become late or suspect.
func NextLook(state core.State, view core.View) time.Duration {
	wait := pollIdle
	for name, node := range view.Nodes {
		switch node.Live {
		case core.LiveOnline:
			wait = min(wait, untilLateOrSuspect(state.Spec.Timing, node.Silent))
			if node.DaemonSilent > 0 {
				wait = min(wait, pollSilentDaemon)
			}
		case core.LiveDown:
			if is := state.Nodes[name].State; is != core.NodeDown && is != core.NodeFenced {
				return pollBusy
			}
		case core.LiveSuspect, core.LiveUnknown:
			return pollBusy
		}
	}
	if !state.Idle() {
		return pollBusy
	}
	return max(wait, pollBusy)
}

// Idle returns whether nothing is under way and every node is heard.
func Idle(state core.State, view core.View) bool {
	for _, node := range view.Nodes {
		if node.Live != core.LiveOnline {
			return false
		}
	}
	return state.Idle()
}

// LongerLease returns was with the longer lease and margin of the two timings. Within a term the lease never gets
// shorter (I5).
func LongerLease(was, now core.Timing) core.Timing {
	was.Lease, was.LeaseMargin = max(was.Lease, now.Lease), max(was.LeaseMargin, now.LeaseMargin)
	return was
}
