package status

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

func TestClockThatIsBehindTheHistory(t *testing.T) {
	const year = 365 * 24 * time.Hour
	wall := time.Date(2027, time.January, 8, 3, 0, 0, 0, time.UTC)
	for name, c := range map[string]struct {
		ahead     time.Duration // the node's clock, and the clock that wrote the first event
		eventAt   time.Duration
		nextEvent time.Duration // the age of a later event with the right time; 0: there is none
		isSynced  bool
		isProblem bool
	}{
		"it is right":                      {},
		"it is a minute behind":            {ahead: -time.Minute},
		"its battery was empty":            {ahead: -year, isProblem: true},
		"NTP has set it":                   {eventAt: year, isSynced: true},
		"a recent event is in the future":  {eventAt: year, nextEvent: time.Hour, isProblem: true},
		"an old event had the wrong clock": {eventAt: year, nextEvent: 48 * time.Hour},
	} {
		snapshot := statustest.Healthy()
		facts := &snapshot.Facts
		facts.At, facts.Now = wall, core.Time(1000*time.Hour)
		facts.Clocks = map[core.NodeName]time.Duration{"a": c.ahead}
		facts.Own = map[core.NodeName]api.Own{"a": {ClockSynced: &c.isSynced}}
		history := []core.Event{{At: facts.Now.Add(-72 * time.Hour), Wall: wall.Add(c.eventAt)}}
		if c.nextEvent > 0 {
			history = append(history, core.Event{At: facts.Now.Add(-c.nextEvent), Wall: wall.Add(-c.nextEvent)})
		}
		snapshot.State.History = history
		if found := (builder{state: snapshot.State, facts: *facts}).clockProblems("a"); (len(found) > 0) != c.isProblem {
			t.Errorf("%s: %+v", name, found)
		}
	}
}
