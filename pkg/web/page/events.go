package page

import (
	"cmp"
	"slices"

	"github.com/keepone-ha/keepone/pkg/status/report"
)

const (
	maxEvents   = 60
	shownEvents = 20
)

// day contains the events of one day, the newest first.
type day struct {
	Date   string
	Events []dayEvent
}

type dayEvent struct {
	report.Event
	Time string
}

// Newest returns the newest events, whether they belong to an incident or not.
func (v View) Newest() []day { return v.days(0, shownEvents) }

// Older returns the events that follow those of Newest.
func (v View) Older() []day { return v.days(shownEvents, maxEvents) }

// days returns events, counted from the newest one.
func (v View) days(from, to int) []day {
	var list []day
	n := len(v.History.Events)
	for _, e := range slices.Backward(v.History.Events[max(0, n-to):max(0, n-from)]) {
		if date := v.date(e.Stored.Wall); len(list) == 0 || list[len(list)-1].Date != date {
			list = append(list, day{Date: date})
		}
		last := &list[len(list)-1]
		last.Events = append(last.Events, v.dayEvent(e))
	}
	return list
}

func (v View) dayEvent(e report.Event) dayEvent {
	return dayEvent{e, e.Stored.Wall.In(v.Now.Location()).Format("15:04:05")}
}

// eventWithID returns an event of the history. It returns false if there is none.
func (v View) eventWithID(id uint64) (report.Event, bool) {
	at, found := slices.BinarySearchFunc(v.History.Events, id, func(e report.Event, id uint64) int { return cmp.Compare(e.ID, id) })
	if !found {
		return report.Event{}, false
	}
	return v.History.Events[at], true
}
