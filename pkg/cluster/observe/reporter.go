package observe

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
)

// reportTimeout is the timeout for sending one report.
const reportTimeout = time.Second

// Reporter sends reports about this node to the leader: one every ReportEvery, and one at once when
// something has changed. The successor of a leader gets one with its first commit: it grants nothing to a
// node that has not reported to it.
type Reporter struct {
	Watch  func() (core.State, <-chan struct{})
	Leader func() core.NodeName                            // "": none is known
	Send   func(ctx context.Context, leader core.NodeName) // sends one report
	Each   func()                                          // called in each round, also without a leader
	Now    <-chan struct{}                                 // a value: something has changed on this node
}

// Run reports until ctx is done. It waits by the clock of ctx.
func (r Reporter) Run(ctx context.Context) {
	for ctx.Err() == nil {
		r.Each()
		_, changed := r.Watch()
		leader := r.Leader()
		if leader != "" {
			call, cancel := clock.WithTimeout(ctx, reportTimeout)
			r.Send(call, leader)
			cancel()
		}
		r.wait(ctx, leader, changed)
	}
}

// wait returns when the next report is due. leader got the last one.
func (r Reporter) wait(ctx context.Context, leader core.NodeName, changed <-chan struct{}) {
	const byCommit = 1
	due := clock.Now(ctx).Add(ReportEvery)
	for ctx.Err() == nil {
		which, _ := clock.Wait(ctx, -clock.Since(ctx, due), r.Now, changed)
		if which != byCommit {
			return
		}
		var state core.State
		state, changed = r.Watch()
		if state.Spec.Manager == core.ManagerPacemaker {
			return // a commit may change which services Pacemaker may run here
		}
		if leader != "" && r.Leader() != leader {
			return
		}
	}
}
