package doctor

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
)

// TestClockOffsets: the answer of a slow node says how exact the comparison is.
func TestClockOffsets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &Checker{Self: "a", Call: func(_ context.Context, member core.NodeName, _ string, _, out any) error {
			machine, _ := out.(*Machine)
			switch member {
			case "b":
				machine.Wall = time.Now().Add(3 * time.Minute)
				time.Sleep(20 * time.Millisecond)
			case "c":
				time.Sleep(900 * time.Millisecond)
				machine.Wall = time.Now().Add(time.Second)
			case "old":
			default:
				return errors.New("no answer")
			}
			return nil
		}}
		members := []core.NodeName{"a", "b", "c", "old", "silent"}
		offsets := c.clockOffsets(t.Context(), members)
		if len(offsets) != 2 {
			t.Errorf("%+v", offsets)
		}
		for name, ahead := range map[core.NodeName]time.Duration{"b": 3 * time.Minute, "c": time.Second} {
			if got := offsets[name]; (got.Ahead - ahead).Abs() > got.Precision {
				t.Errorf("%s is %s ahead, measured %+v", name, ahead, got)
			}
		}
		e := examination{self: "a", offsets: offsets, facts: api.Facts{Clocks: map[core.NodeName]time.Duration{"old": time.Hour}}}
		for _, name := range members {
			e.clock(name)
		}
		if len(e.checks) != 3 {
			t.Errorf("%+v", e.checks)
		}
		wantProblem(t, "", e, "b clock", "3m0s ahead of that of a (± 10ms)")
		wantProblem(t, "", e, "c clock", "") // it may be the way there
		wantProblem(t, "", e, "old clock", "ahead of the leader's")
	})
}
