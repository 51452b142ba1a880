package availability

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/history/outage"
)

const (
	window = 30 * 24 * time.Hour
	// maxGaps keeps the rows of 32 services within the size limit of tables.
	maxGaps = 128
)

// ledgerTable has a row for each service that has responded at least once.
var ledgerTable = table.Table[ledger]{Name: "availability"}

// ledger is the record of one service's downtime, up to an event. It is stored. Times are Unix milliseconds.
type ledger struct {
	Event uint64
	First int64 `json:",omitempty"` // the first response of the service; nothing before that counts
	Gaps  []gap `json:",omitempty"`
	Open  *gap  `json:",omitempty"` // the gap that has not ended
	Drill bool  `json:",omitempty"` // a drill is in progress
	// Unplugged is set if the service runs during Open, and has only lost its network.
	Unplugged bool `json:",omitempty"`
}

// gap is a time in which a service did not respond.
type gap struct {
	From, To int64
	Planned  bool `json:",omitempty"`
	Joined   int  `json:",omitempty"` // number of older gaps that were merged into this one
}

func (g gap) length() time.Duration { return time.Duration(g.To-g.From) * time.Millisecond }

// ledgerOf returns the stored ledger of a service, brought up to date. records is the decoded history of s.
func ledgerOf(s *core.State, records []history.Record, service core.ServiceName) ledger {
	row, _ := ledgerTable.Get(s, string(service))
	l := row.Value
	counted := l.Event // periods that ended up to this event are in Gaps already, or do not count
	for _, r := range records {
		if r.ID <= l.Event || !concerns(r.Event, service) {
			continue
		}
		l.Event = r.ID
		if l.First == 0 && history.Answers(r.Event) {
			l.First = r.Wall.UnixMilli()
			counted = r.ID
		}
	}
	if l.First == 0 {
		return l
	}

	history := outage.Derive(s, records, l.earlier(service)...)
	l.Open = nil
	l.Unplugged = false
	l.Drill = history.InDrill(service)
	for _, p := range history.Periods(service) {
		switch {
		case p.EndEvent == 0:
			l.setOpen(p)
		case p.EndEvent > counted:
			l.Gaps = append(l.Gaps, gap{From: p.From.UnixMilli(), To: p.To.UnixMilli(), Planned: p.Planned})
		}
	}
	return l
}

// concerns reports whether an event may change the ledger of a service.
func concerns(e core.Event, service core.ServiceName) bool {
	switch e.Kind {
	case core.EventVMs, core.EventCrash:
		return false
	case core.EventBlackout:
		return true
	case core.EventPower:
		return e.Phases != nil
	}
	return e.Service == service
}

// earlier returns the open gap, whose first event may have left the history.
func (l ledger) earlier(service core.ServiceName) []outage.Earlier {
	if l.Open == nil {
		return nil
	}
	return []outage.Earlier{{Service: service, Since: time.UnixMilli(l.Open.From), Planned: l.Open.Planned, Drill: l.Drill, NoNetwork: l.Unplugged}}
}

// setOpen records a period that has not ended. If there are several, the oldest unplanned one is kept.
func (l *ledger) setOpen(p outage.Period) {
	if l.Open != nil && (!l.Open.Planned || p.Planned) {
		return
	}
	l.Open = &gap{From: p.From.UnixMilli(), Planned: p.Planned}
	l.Unplugged = p.Kind == outage.NoNetwork
}

// trimmed returns the ledger without the gaps that have left the window. If too many remain, neighbours of the
// same kind are merged, which preserves their sum.
func (l ledger) trimmed(now time.Time) ledger {
	l.Gaps = slices.Concat(union(l.Gaps, false, now), union(l.Gaps, true, now))
	for len(l.Gaps) > maxGaps {
		i := leastMergedPair(l.Gaps)
		older := l.Gaps[i]
		newer := &l.Gaps[i+1]
		newer.From -= older.To - older.From
		newer.Joined += older.Joined + 1
		l.Gaps = slices.Delete(l.Gaps, i, i+1)
	}
	return l
}

// leastMergedPair returns the index of the first of two neighbours of the same kind that include the fewest older gaps.
func leastMergedPair(gaps []gap) int {
	best, fewest := 0, math.MaxInt
	for i := range len(gaps) - 1 {
		joined := gaps[i].Joined + gaps[i+1].Joined
		if joined < fewest && gaps[i].Planned == gaps[i+1].Planned {
			best, fewest = i, joined
		}
	}
	return best
}

// union returns either the planned or the unplanned gaps within the window, in order and without overlaps.
func union(gaps []gap, planned bool, now time.Time) []gap {
	var all []gap
	oldest := now.Add(-window).UnixMilli()
	for _, g := range slices.SortedFunc(slices.Values(gaps), func(a, b gap) int { return cmp.Compare(a.From, b.From) }) {
		g.From = max(g.From, oldest)
		if g.Planned != planned || g.To <= g.From {
			continue
		}
		last := len(all) - 1
		if last < 0 || g.From > all[last].To {
			all = append(all, g)
			continue
		}
		all[last].To = max(all[last].To, g.To)
		all[last].Joined += g.Joined
	}
	return all
}
