package agent

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// fakeShares has unwritten data for as long as it hangs.
type fakeShares struct{ hangs atomic.Bool }

func (*fakeShares) Track(release.Record, []core.ShareSpec) {}
func (*fakeShares) Forget(core.ServiceName)                {}

func (s *fakeShares) WriteBack(ctx context.Context, _ release.Record, _ []core.ShareSpec) error {
	if !s.hangs.Load() {
		return nil
	}
	<-ctx.Done()
	return ctx.Err()
}

// TestStopReportsUnwrittenShares: a holder reports that it has stopped writing only when no data is left for a share (I3).
func TestStopReportsUnwrittenShares(t *testing.T) {
	contained := release.Result{Contained: true}
	for name, c := range map[string]struct {
		result                        release.Result
		hangs, hasProcesses, neverRan bool
		want                          string
	}{
		"written":                      {result: vacated, want: "vacated"},
		"the share hangs":              {result: vacated, hangs: true, want: "unwritten"},
		"no container has run":         {result: vacated, hangs: true, neverRan: true, want: "vacated"},
		"only the volume is left":      {result: contained, want: "written"},
		"a killed process still waits": {result: contained, hasProcesses: true, want: "unwritten"},
	} {
		bubble(t, func(t *testing.T) {
			grant := in(core.PhaseReleasing, 5, 1)
			b := newTestNode(t, grant)
			b.state.Level = core.LevelSafeDefaults
			b.state.Spec.Services[0].Shares = []core.ShareSpec{{Path: "/data"}}
			b.here = LocalService{Record: &release.Record{Service: one, Epoch: 5, Run: 1}, Facts: release.Facts{HasProcesses: c.hasProcesses}}
			if !c.neverRan {
				b.here.Record.Init.PID = 100
			}
			shares := &fakeShares{}
			shares.hangs.Store(c.hangs)
			r := &runner{name: one, cfg: Config{Replica: b, Node: b, Shares: shares}}
			outcome := func() string {
				switch g := b.grant(); {
				case g == nil:
					return "vacated"
				case g.SharesWritten:
					return "written"
				case g.Phase == core.PhaseContained:
					return "unwritten"
				}
				return "not reported"
			}

			began := time.Now()
			r.reportStop(t.Context(), grant, c.result, "")
			if got := outcome(); got != c.want || time.Since(began) > shareWriteBackTimeout {
				t.Errorf("%s: %s after %s, want %s", name, got, time.Since(began), c.want)
			}
			if c.want != "unwritten" {
				return
			}
			shares.hangs.Store(false)
			b.here.Facts.HasProcesses = false
			r.reportSharesWritten(t.Context(), b.State(), *b.grant())
			if got := outcome(); got != "written" {
				t.Errorf("%s: %s when the share is back", name, got)
			}
		})
	}
}
