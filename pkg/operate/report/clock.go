package report

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// wallClock converts cluster time to wall time. It uses the events, which contain both.
type wallClock struct{ marks []clockMark }

type clockMark struct {
	at   core.Time
	wall time.Time
}

func newWallClock(history []core.Event) wallClock {
	var c wallClock
	for _, e := range history {
		if !e.Wall.IsZero() {
			c.marks = append(c.marks, clockMark{e.At, e.Wall})
		}
	}
	return c
}

// wall returns the wall time of t, or false if there is no event.
func (c wallClock) wall(t core.Time) (time.Time, bool) {
	if len(c.marks) == 0 {
		return time.Time{}, false
	}
	best := c.marks[0]
	for _, m := range c.marks {
		if m.at <= t {
			best = m
		}
	}
	return best.wall.Add(t.Sub(best.at)), true
}

// text returns the wall time of t as RFC 3339, or "" if it is not known.
func (c wallClock) text(t core.Time) string {
	wall, ok := c.wall(t)
	if !ok || t == 0 {
		return ""
	}
	return wall.UTC().Format(time.RFC3339)
}
