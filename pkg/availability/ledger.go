package availability

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/event"
)

const (
	window = 30 * 24 * time.Hour
	// maxGaps keeps the rows of 32 services within the room that tables have.
	maxGaps = 128
)

// ledgerTable has a row for each service that has answered.
var ledgerTable = table.Table[ledger]{Name: "availability"}

// ledger is what the history has said about one service, up to an event. Times are Unix milliseconds.
type ledger struct {
	Event uint64
	First int64 `json:",omitempty"` // its first answer. Nothing before that counts
	Gaps  []gap `json:",omitempty"`
	Open  *gap  `json:",omitempty"` // it has not answered since
	Drill bool  `json:",omitempty"` // a failover was requested as a drill
	// Unplugged: the service runs during Open, and has only lost its network.
	Unplugged bool `json:",omitempty"`
}

// gap is a time in which a service did not answer.
type gap struct {
	From, To int64
	Planned  bool `json:",omitempty"`
	Joined   int  `json:",omitempty"` // number of older ones whose time it includes
}

// ledgerOf returns the ledger of a service with all events of the history.
func ledgerOf(s *core.State, service core.ServiceName) ledger {
	row, _ := ledgerTable.Get(s, string(service))
	l := row.Value
	for _, e := range s.History {
		if e.ID > l.Event && concerns(e, service) {
			l.add(e)
		}
	}
	return l
}

func concerns(e core.Event, service core.ServiceName) bool {
	return e.Service == service && e.Kind != core.EventGuests || e.Kind == core.EventBlackout || e.Kind == core.EventPower && e.Phases != nil
}

func (l *ledger) add(e core.Event) {
	l.Event = e.ID
	at, began := e.Wall.UnixMilli(), e.Wall.UnixMilli()
	if e.Phases != nil {
		began -= e.Phases.Total().Milliseconds()
	}
	kind, _, asked := event.Requested(e)
	switch {
	case l.First == 0:
		if event.Answers(e) {
			l.First = at
		}
	case asked:
		l.Drill = l.Drill || e.IsDrill() && kind == core.RequestFailover
	case event.Answers(e):
		l.answer(e, began, at)
	case e.Kind == core.EventOutage, e.Kind == core.EventPower, e.Kind == core.EventBlackout && (l.Open == nil || !l.Open.Planned):
		l.Gaps = append(l.Gaps, gap{From: began, To: at})
	case e.IsNetworkProblem() && e.Kind == core.EventResolved:
		if l.Open != nil && l.Unplugged {
			l.Gaps, l.Open, l.Unplugged = append(l.Gaps, gap{From: l.Open.From, To: at}), nil, false
		}
	case e.IsNetworkProblem() && l.Open == nil:
		l.Open, l.Unplugged = &gap{From: at}, true
	case event.Interrupts(e):
		l.interrupt(e, at)
	}
}

// interrupt begins a gap. A planned one becomes an outage with the first failure.
func (l *ledger) interrupt(e core.Event, at int64) {
	failed := e.Kind == core.EventFailed || e.Kind == core.EventContained || e.Kind == core.EventBlocked ||
		e.Kind == core.EventGrant && e.Reason == string(core.CauseFailover) || strings.Contains(e.Reason, "network is lost")
	failed, l.Unplugged = failed && !l.Drill, false
	switch {
	case l.Open == nil:
		l.Open = &gap{From: at, Planned: !failed}
	case l.Open.Planned && failed:
		l.Gaps, l.Open = append(l.Gaps, gap{From: l.Open.From, To: at, Planned: true}), &gap{From: at}
	}
}

// answer ends a gap. The phases of a failover reach back to the last heartbeat.
func (l *ledger) answer(e core.Event, began, at int64) {
	g := gap{From: began, To: at, Planned: e.Kind != core.EventFailover || l.Drill}
	if l.Open != nil {
		g.From, g.Planned = min(began, l.Open.From), g.Planned && l.Open.Planned
	}
	l.Gaps, l.Open, l.Drill, l.Unplugged = append(l.Gaps, g), nil, false, false
}

// trimmed returns the ledger without gaps that have left the window. If too many are left, neighbours
// of a kind are joined, so that their sum stays.
func (l ledger) trimmed(now time.Time) ledger {
	l.Gaps = slices.Concat(union(l.Gaps, false, now), union(l.Gaps, true, now))
	for len(l.Gaps) > maxGaps {
		at, least := 0, math.MaxInt
		for i, g := range l.Gaps[1:] {
			if joined := l.Gaps[i].Joined + g.Joined; joined < least && g.Planned == l.Gaps[i].Planned {
				at, least = i, joined
			}
		}
		older, newer := l.Gaps[at], &l.Gaps[at+1]
		newer.From, newer.Joined = newer.From-(older.To-older.From), newer.Joined+older.Joined+1
		l.Gaps = slices.Delete(l.Gaps, at, at+1)
	}
	return l
}

// union returns the planned gaps or the others, in order, within the window and without overlaps.
func union(gaps []gap, planned bool, now time.Time) []gap {
	var all []gap
	oldest := now.Add(-window).UnixMilli()
	for _, g := range slices.SortedFunc(slices.Values(gaps), func(a, b gap) int { return int(a.From - b.From) }) {
		g.From = max(g.From, oldest)
		switch last := len(all) - 1; {
		case g.Planned != planned || g.To <= g.From:
		case last >= 0 && g.From <= all[last].To:
			all[last].To, all[last].Joined = max(all[last].To, g.To), all[last].Joined+g.Joined
		default:
			all = append(all, g)
		}
	}
	return all
}
