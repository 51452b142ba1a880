package report

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

func TestRecoveryAfterABlackoutIsMarkedAsALowerBound(t *testing.T) {
	failover := core.Event{Kind: core.EventFailover, Service: "front", From: "a", To: "b", Phases: &core.Phases{Fence: 4 * time.Second}}
	restart := core.Event{Kind: core.EventVMs, Service: "front", Node: "a", Phases: &core.Phases{Start: 9 * time.Second}}
	blackout := core.Event{Kind: core.EventBlackout, Phases: &core.Phases{Detect: 24 * time.Second}}
	events := []core.Event{
		statustest.Event(1, 100, failover),
		statustest.Event(2, 1000, blackout),
		statustest.Event(3, 1004, failover),
		statustest.Event(4, 1009, restart),
		statustest.Event(5, 2000, failover),
	}
	for _, e := range NewHistory(events, "front", 0).Events {
		want := e.ID == 3 || e.ID == 4
		if e.AtLeast != want || strings.HasSuffix(e.Line(), "see event 2") != want {
			t.Errorf("event %d: got atLeast=%t and %q, want a mark: %t", e.ID, e.AtLeast, e.Line(), want)
		}
	}
}
