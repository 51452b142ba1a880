package observe

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// TestReporter: reports are sent regularly and after a change, but only to a leader. A commit is a
// change only under Pacemaker.
func TestReporter(t *testing.T) {
	for manager, want := range map[core.Manager]int32{core.ManagerKeepone: 3, core.ManagerPacemaker: 4} {
		synctest.Test(t, func(t *testing.T) {
			var leader atomic.Value
			var sent, rounds atomic.Int32
			leader.Store(core.NodeName(""))
			now, changed := make(chan struct{}), make(chan struct{}, 1)
			r := Reporter{
				Watch: func() (core.State, <-chan struct{}) {
					return core.State{Spec: core.Spec{Manager: manager}}, changed
				},
				Leader: func() core.NodeName { return leader.Load().(core.NodeName) },
				Send: func(ctx context.Context, _ core.NodeName) {
					sent.Add(1)
					<-ctx.Done() // the leader never answers
				},
				Each: func() { rounds.Add(1) }, Now: now,
			}
			ctx, stop := context.WithCancel(t.Context())
			ended := make(chan struct{})
			go func() { defer close(ended); r.Run(ctx) }()
			time.Sleep(ReportEvery / 2)
			synctest.Wait()
			if sent.Load() != 0 || rounds.Load() != 1 {
				t.Errorf("%s: %d sent without a leader in %d rounds", manager, sent.Load(), rounds.Load())
			}
			leader.Store(core.NodeName("a"))
			now <- struct{}{}                                                          // the first report
			time.Sleep(reportTimeout + ReportEvery + reportTimeout + time.Millisecond) // the second
			changed <- struct{}{}                                                      // the third, but only under Pacemaker
			synctest.Wait()
			if commits := map[core.Manager]int32{core.ManagerKeepone: 2, core.ManagerPacemaker: 3}[manager]; sent.Load() != commits {
				t.Errorf("%s: %d sent after a commit, want %d", manager, sent.Load(), commits)
			}
			time.Sleep(reportTimeout + ReportEvery)
			synctest.Wait()
			if sent.Load() != want {
				t.Errorf("%s: %d sent, want %d", manager, sent.Load(), want)
			}
			stop()
			<-ended
		})
	}
}

// A transfer of the leadership commits nothing. Until the first report, the successor knows nothing of this node's VMs.
func TestNewLeaderGetsAReportWithoutACommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var leader, reportedTo atomic.Value
		leader.Store(core.NodeName("a"))
		leaderChanged := make(chan struct{})
		r := Reporter{
			Watch:  func() (core.State, <-chan struct{}) { return core.State{}, nil },
			Leader: func() core.NodeName { return leader.Load().(core.NodeName) },
			Send:   func(_ context.Context, to core.NodeName) { reportedTo.Store(to) },
			Each:   func() {}, LeaderChanged: leaderChanged,
		}
		go r.Run(t.Context())
		for _, next := range []core.NodeName{"", "b"} {
			synctest.Wait()
			leader.Store(next)
			select {
			case leaderChanged <- struct{}{}:
			default:
			}
		}
		synctest.Wait()
		if got := reportedTo.Load(); got != core.NodeName("b") {
			t.Errorf("the last report went to %v", got)
		}
	})
}
