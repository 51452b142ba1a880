package page

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/operate/event"
	"github.com/keepone-ha/keepone/pkg/operate/report"
)

const (
	maxMoves    = 8
	maxEvents   = 60
	shownEvents = 10
)

// move is a failover, a switchover or an outage with the timeline of its phases.
type move struct {
	report.Event
	Open   bool // expanded initially
	Title  string
	Why    string
	Phases []bar
}

// bar is a phase as a part of the timeline. Start and Length are percentages.
type bar struct {
	event.Phase
	Start  string
	Length string
}

// Moves returns the newest moves, the newest first.
func (v View) Moves() []move {
	var list []move
	for _, e := range slices.Backward(v.History.Events) {
		if len(list) == maxMoves {
			break
		}
		subject := "Service " + e.Service
		if s := v.Status.Services; len(s) == 1 && s[0].Name == e.Service {
			subject = s[0].Subject
		}
		if e.Drill {
			subject = "Drill: " + subject
		}
		if title := event.Headline(e.Stored, subject); title != "" && e.Phases != nil && e.Phases.Total > 0 {
			why := strings.TrimSpace(event.Why(e.Stored) + ". " + event.Proof(e.Stored))
			list = append(list, move{Event: e, Open: len(list) == 0, Title: title, Why: why, Phases: bars(e)})
		}
	}
	return list
}

func bars(e report.Event) []bar {
	var list []bar
	start := 0.0
	for _, phase := range event.Phases(e.Stored) {
		const visible = 0.8 // keeps a short phase visible
		length := 100 * phase.Took.Seconds() / e.Phases.Total
		list = append(list, bar{phase, fmt.Sprintf("%.1f", min(start, 100-visible)), fmt.Sprintf("%.1f", max(length, visible))})
		start += length
	}
	return list
}

// Recent returns the newest move if it was in the last day, or nil.
func (v View) Recent() *move {
	const recent = 24 * time.Hour
	if moves := v.Moves(); len(moves) > 0 {
		if at, known := parseTime(moves[0].At); known && v.Now.Sub(at) < recent {
			return &moves[0]
		}
	}
	return nil
}

// day contains the events of one day, the newest first.
type day struct {
	Date   string
	Events []dayEvent
}

type dayEvent struct {
	report.Event
	Time    string
	Urgency urgency
}

var toneUrgencies = map[event.Tone]urgency{event.Bad: urgencyNow, event.Notable: urgencyWait, event.Neutral: urgencyWait, event.Good: urgencyNone}

// Newest returns the events that are shown initially. The older ones are folded.
func (v View) Newest() []day { return v.days(0, shownEvents) }

// Older returns the events that follow those of Newest.
func (v View) Older() []day { return v.days(shownEvents, maxEvents) }

// days returns events, counted from the newest one.
func (v View) days(from, to int) []day {
	var list []day
	n := len(v.History.Events)
	for _, e := range slices.Backward(v.History.Events[max(0, n-to):max(0, n-from)]) {
		at := e.Stored.Wall.In(v.Now.Location())
		if date := at.Format("Monday, 2 January 2006"); len(list) == 0 || list[len(list)-1].Date != date {
			list = append(list, day{Date: date})
		}
		last := &list[len(list)-1]
		last.Events = append(last.Events, dayEvent{e, at.Format("15:04:05"), toneUrgencies[event.ToneOf(e.Stored.Kind)]})
	}
	return list
}
