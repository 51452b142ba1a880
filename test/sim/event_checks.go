package sim

import (
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

// eventFacts checks that each new event means the same with and without its facts. It finds a writer that gives no facts or
// wrong ones, and one whose sentence a cluster of a lower level would misread.
func (c *checks) eventFacts(was, is core.State) {
	if c.ignoresSentences {
		return
	}
	for _, e := range slices.Backward(is.History) {
		if e.ID <= was.NextID {
			return
		}
		if e.Facts == nil || e.Facts.Alert != "" { // lower levels have no alerts
			continue
		}
		typed := meaningOf(history.Decode(e))
		e.Facts = nil
		if read := meaningOf(history.Decode(e)); typed != read {
			c.breaks("the event %q has the facts %s, but reads as %s", e.Reason, typed, read)
		}
	}
}

func meaningOf(r history.Record) string {
	return fmt.Sprintf("%q", []any{r.What, r.State, r.Cause, r.RequestKind, r.RequestState, fmt.Sprint(r.Drill, r.Incomplete, r.Plan), r.Text("one")})
}
