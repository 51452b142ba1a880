package observe

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
)

// reportTimeout is the timeout for sending one report.
const reportTimeout = time.Second

// reportAfterProofEvery replaces ReportEvery while a report may still list a node as heard that has just been proven off. The
// VMs of that node wait until no report does.
const reportAfterProofEvery = 50 * time.Millisecond

// Reporter sends reports about this node to the leader: one every ReportEvery, and one at once when
// something has changed. The successor of a leader gets one as soon as it is known: it grants nothing to a
// node that has not reported to it, and assumes that such a node runs VMs.
type Reporter struct {
	Watch  func() (core.State, <-chan struct{})
	Leader func() core.NodeName                            // "": none is known
	Send   func(ctx context.Context, leader core.NodeName) // sends one report
	Each   func()                                          // called in each round, also without a leader
	Now    <-chan struct{}                                 // a value: something has changed on this node
	// LeaderChanged gets a value when Leader may return another node. If it is nil, only a commit shows that.
	LeaderChanged <-chan struct{}
}

// Run reports until ctx is done. It waits by the clock of ctx.
func (r Reporter) Run(ctx context.Context) {
	state, _ := r.Watch()
	proofs := proofWatch{newest: newestProof(&state)}
	hasReported := false
	for ctx.Err() == nil {
		r.Each()
		state, changed := r.Watch()
		proofs.note(ctx, &state)
		leader := r.Leader()
		if leader != "" {
			call, cancel := clock.WithTimeout(ctx, reportTimeout)
			r.Send(call, leader)
			cancel()
			hasReported = true
		}
		r.wait(ctx, leader, hasReported, changed, proofs)
	}
}

// proofWatch tracks the proofs that nodes are off.
type proofWatch struct {
	newest core.Time
	until  time.Time // the node of the newest proof may count as heard until then
}

func (p *proofWatch) note(ctx context.Context, state *core.State) {
	if newest := newestProof(state); newest > p.newest {
		p.newest = newest
		p.until = clock.Now(ctx).Add(state.Spec.Timing.HeardWithin())
	}
}

func newestProof(state *core.State) core.Time {
	var newest core.Time
	for _, off := range state.OffNodes() {
		newest = max(newest, off.Since)
	}
	return newest
}

// wait returns when the next report is due. leader got the last one, and is empty during an election. The first
// leader after this daemon's start gets no early report, because the node is still checking what it can run.
func (r Reporter) wait(ctx context.Context, leader core.NodeName, hasReported bool, changed <-chan struct{}, proofs proofWatch) {
	const byCommit, byLeader = 1, 2
	due := clock.Now(ctx).Add(ReportEvery)
	if clock.Now(ctx).Before(proofs.until) {
		due = clock.Now(ctx).Add(reportAfterProofEvery)
	}
	for ctx.Err() == nil {
		which, _ := clock.Wait(ctx, -clock.Since(ctx, due), r.Now, changed, r.LeaderChanged)
		if which != byCommit && which != byLeader {
			return
		}
		if now := r.Leader(); hasReported && now != "" && now != leader {
			return
		}
		if which == byLeader {
			continue
		}
		var state core.State
		state, changed = r.Watch()
		if state.Spec.Manager == core.ManagerPacemaker {
			return // a commit may change which services Pacemaker may run here
		}
		if newestProof(&state) > proofs.newest {
			return
		}
	}
}
