package availability

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// step is an event of the service front, at a time in seconds.
type step struct {
	at     float64
	kind   core.EventKind
	reason string
	took   time.Duration
}

func eventsOf(steps ...step) []core.Event {
	var all []core.Event
	for i, s := range append([]step{{0, core.EventStarted, "", 0}}, steps...) {
		e := core.Event{Kind: s.kind, Service: "front", Reason: s.reason}
		if s.kind == core.EventBlackout {
			e.Service = ""
		}
		if s.took > 0 {
			e.Phases = &core.Phases{Detect: s.took}
		}
		all = append(all, statustest.Event(uint64(i+1), s.at, e))
	}
	return all
}

func TestAvailability(t *testing.T) {
	const s = time.Second
	type result struct {
		outages       int
		down, planned float64
	}
	for name, c := range map[string]struct {
		steps []step
		want  result
	}{
		"a failover counts from the last heartbeat": {[]step{{103, core.EventGrant, "failover", 0}, {105, core.EventFailover, "", 5 * s}}, result{1, 5, 0}},
		"a switchover":   {[]step{{100, core.EventRelease, "switchover to b", 0}, {101, core.EventGrant, "switchover", 0}, {102, core.EventSwitchover, "", 2 * s}}, result{0, 0, 2}},
		"a drill":        {[]step{{99, core.EventRequest, "failover requested by anna" + core.DrillSuffix, 0}, {103, core.EventGrant, "failover", 0}, {105, core.EventFailover, "", 5 * s}}, result{0, 0, 5}},
		"restarts":       {[]step{{100, core.EventFailed, "", 0}, {101, core.EventRestart, "", 0}, {110, core.EventFailed, "", 0}, {130, core.EventStarted, "", s}}, result{1, 30, 0}},
		"a start fails":  {[]step{{100, core.EventRelease, "switchover to b", 0}, {500, core.EventFailed, "", 0}, {520, core.EventStarted, "", s}}, result{1, 20, 400}},
		"it is down now": {[]step{{900, core.EventFailed, "", 0}}, result{1, 100, 0}},
		"no quorum":      {[]step{{185, core.EventFailed, "", 0}, {187, core.EventStarted, "", s}, {187, core.EventOutage, "", 87 * s}}, result{1, 87, 0}},
		"a blackout":     {[]step{{399, core.EventGrant, "failover", 0}, {400, core.EventBlackout, "", 300 * s}, {410, core.EventFailover, "", 11 * s}}, result{1, 310, 0}},
		"no network": {
			[]step{{100, core.EventProblem, "its network is lost there: no carrier", 0}, {160, core.EventResolved, "its network is back there", 0}}, result{1, 60, 0},
		},
	} {
		state := core.State{History: eventsOf(c.steps...)}
		a := ledgerOf(&state, history.DecodeAll(state.History), "front").availability(status.Service{}, statustest.StartTime.Add(1000*s))
		if got := (result{a.Outages, a.Down, a.Planned}); got != c.want || a.Percent != 100-c.want.down/10 {
			t.Errorf("%s: %+v, want %+v", name, a, c.want)
		}
	}
}

// apply has the recorder commit what is due.
func apply(t *testing.T, s *core.State, v core.View, now time.Time) (commands int) {
	t.Helper()
	for ; commands < 10; commands++ {
		c, err := next(s, func() core.View { return v }, time.Time{}, now)
		if err != nil || c == nil {
			break
		}
		if *s, err = core.Apply(*s, core.Entry{At: s.Now, Wall: now, Command: c}); err != nil {
			t.Fatal(err)
		}
	}
	return commands
}

func cluster() (core.State, core.View) {
	s := statustest.Healthy()
	s.State.Level, s.Facts.View.Settled, s.Facts.View.Voters = core.Level, true, []core.NodeName{"a", "b", "w"}
	front := s.State.Services["front"]
	front.LastHolder = "a"
	s.State.Services["front"] = front
	return s.State, s.Facts.View
}

// TestOutagesOutlastTheHistory: a service fails each hour for 40 days. The last 30 count, and its row stays small.
func TestOutagesOutlastTheHistory(t *testing.T) {
	s, v := cluster()
	var steps []step
	for hour := range 40 * 24 {
		at := float64(hour+1) * 3600
		steps = append(steps, step{at - 1800, core.EventFailed, "", 0}, step{at - 1790, core.EventStarted, "", 0})
	}
	s.History, s.NextID = nil, 0
	for _, e := range eventsOf(steps...) {
		e.ID = s.NextID + 1
		s.History, s.NextID = append(s.History[max(0, len(s.History)-500):], e), e.ID
		apply(t, &s, v, e.Wall)
	}
	l := ledgerOf(&s, history.DecodeAll(s.History), "front")
	a := l.availability(status.Service{}, statustest.StartTime.Add(40*24*time.Hour))
	if a.Outages < 720 || a.Outages > 730 || a.Down != float64(a.Outages)*10 {
		t.Errorf("%+v, want about 720 outages of 10 s", a)
	}
	if text, _ := json.Marshal(l.trimmed(statustest.StartTime.Add(40 * 24 * time.Hour))); len(text) > 8<<10 {
		t.Errorf("the row has %d bytes", len(text))
	}
}

func TestBlackout(t *testing.T) {
	for booted, want := range map[string]bool{"a b w": true, "a w": true, "w": false, "b w": false, "": false} {
		s, v := cluster()
		if n := apply(t, &s, v, statustest.StartTime) + apply(t, &s, v, statustest.StartTime.Add(time.Minute)); n != 1 {
			t.Fatalf("%d commands in the first minute", n)
		}
		for name := range strings.FieldsSeq(booted) {
			node, seen := s.Nodes[core.NodeName(name)], v.Nodes[core.NodeName(name)]
			node.BootID, seen.BootID = "next", "next"
			s.Nodes[node.Name], v.Nodes[node.Name] = node, seen
		}
		apply(t, &s, v, statustest.StartTime.Add(2*time.Hour))
		if last := s.History[len(s.History)-1]; (last.Kind == core.EventBlackout) != want || want && last.Phases.Total() != 2*time.Hour {
			t.Errorf("%q booted: %+v", booted, last)
		}
	}
}

// TestOpenGapOutlastsTheHistory drops the event that began a gap, after the ledger was stored.
func TestOpenGapOutlastsTheHistory(t *testing.T) {
	for name, c := range map[string]struct {
		first, last   step
		down, planned float64
	}{
		"failure": {step{100, core.EventFailed, "", 0}, step{700, core.EventStarted, "", 0}, 600, 0},
		"move":    {step{100, core.EventRelease, "switchover to b", 0}, step{700, core.EventSwitchover, "", 0}, 0, 600},
		"network": {step{100, core.EventProblem, "its network is lost there: no carrier", 0}, step{700, core.EventResolved, "its network is back there", 0}, 600, 0},
	} {
		events := eventsOf(c.first, c.last)
		s := core.State{Level: core.Level}
		put, err := ledgerTable.Put(&s, "front", ledgerOf(&s, history.DecodeAll(events[:2]), "front"))
		if err != nil {
			t.Fatal(err)
		}
		s.Tables = map[core.TableName]map[string]core.Row{put.Table: {put.Key: {Value: put.Value}}}
		a := ledgerOf(&s, history.DecodeAll(events[2:]), "front").availability(status.Service{}, statustest.StartTime.Add(1000*time.Second))
		if a.Down != c.down || a.Planned != c.planned {
			t.Errorf("%s: %+v", name, a)
		}
	}
}

func TestTimeBeforeARecoveryCountsAsABound(t *testing.T) {
	for lost, want := range map[string]bool{"a w": true, "a": false, "b w": false, "": false} {
		s, v := cluster()
		marked := statustest.StartTime.Add(time.Hour)
		apply(t, &s, v, marked)
		for name := range strings.FieldsSeq(lost) {
			delete(v.Nodes, core.NodeName(name))
		}
		command, err := next(&s, func() core.View { return v }, marked.Add(20*time.Second), marked.Add(24*time.Second))
		put, isMark := command.(core.SetRow)
		if !isMark || (put.EventKind == core.EventBlackout) != want || (want && put.Phases.Total() != 24*time.Second) {
			t.Errorf("without %q: %+v, %v", lost, command, err)
		}
	}
}
