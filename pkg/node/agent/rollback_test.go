package agent

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
)

// TestRollbackMayTakeLong: the limit of a start counts from the last progress of the rollback. The
// leader is told about it, also without a request: each start completes a rollback that was begun.
func TestRollbackMayTakeLong(t *testing.T) {
	for name, test := range map[string]struct {
		silent time.Duration // after the last progress
		starts bool
	}{
		"makes progress": {time.Second, true},
		"stalls":         {helper.RollbackStall + starting + time.Second, false},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				b := newTestNode(t, starts(5))
				b.state.Level = core.Level
				rollback := []helper.Progress{{Step: helper.StepRollback, Address: "10.0.0.1:0/76"}}
				const steps = 30
				for range steps {
					rollback = append(rollback, helper.Progress{Step: helper.StepRollingBack, Took: starting})
				}
				b.progress = slices.Insert(b.progress, 1, rollback...)
				b.progress[len(rollback)+1].Took = test.silent
				events := b.run(steps*starting + helper.RollbackStall + 3*starting)
				if got := slices.Contains(events, "started 5/1"); got != test.starts {
					t.Errorf("started %t: %q", got, events)
				}
				noted := 0
				for _, e := range events {
					if strings.HasPrefix(e, "rolled back ") {
						noted++
					}
				}
				if noted != steps {
					t.Errorf("progress was committed %d times, want %d", noted, steps)
				}
				if test.starts {
					return
				}
				if last := events[len(events)-1]; !strings.Contains(last, "only partly rolled back") {
					t.Errorf("the reason is %q", last)
				}
			})
		})
	}
}
