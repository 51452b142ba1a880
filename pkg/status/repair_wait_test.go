package status

import (
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

func TestStatusSaysWhatTheWaitIsFor(t *testing.T) {
	for wait, want := range map[core.RepairWait][]string{
		{Work: core.Work{Kind: core.WorkProgram, Name: "dpkg"}}:                   {"dpkg runs in its container", "at most 2 h"},
		{Work: core.Work{Kind: core.WorkStoppedUnit, Name: "opennebula.service"}}: {"opennebula.service was stopped", "at most 15 min"},
		{StartTimedOut: true}: {"timed out on a and b", "tries again 15 min"},
	} {
		snapshot := statustest.Healthy()
		svc := snapshot.State.Services["front"]
		svc.Grant.Phase, svc.Grant.Wait, svc.StartTimeouts = core.PhaseFailed, wait, []core.NodeName{"b", "a", "b"}
		svc.Failures = []core.Failure{{At: snapshot.State.Now + 1, Node: "a", Reason: "connection refused"}}
		snapshot.State.Services["front"] = svc
		b := builder{state: snapshot.State, facts: snapshot.Facts, clock: NewWallClock(snapshot.State.History)}
		found := b.serviceProblems(b.service(svc))
		if len(found) != 1 {
			t.Fatalf("%+v: got %+v", wait, found)
		}
		for _, words := range append(want, "connection refused") {
			if text := found[0].Text(); !strings.Contains(text, words) {
				t.Errorf("%q is missing in %q", words, text)
			}
		}
	}
}
