package status

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// WallClock converts cluster time to wall time. It uses the events, which contain both.
type WallClock struct{ marks []clockMark }

type clockMark struct {
	at   core.Time
	wall time.Time
}

// NewWallClock returns the clock that the events of a history define.
func NewWallClock(history []core.Event) WallClock {
	var c WallClock
	for _, e := range history {
		if !e.Wall.IsZero() {
			c.marks = append(c.marks, clockMark{e.At, e.Wall})
		}
	}
	return c
}

// wall returns the wall time of t, or false if there is no event.
func (c WallClock) wall(t core.Time) (time.Time, bool) {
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

// Text returns the wall time of t as RFC 3339, or "" if it is not known.
func (c WallClock) Text(t core.Time) string {
	wall, ok := c.wall(t)
	if !ok || t == 0 {
		return ""
	}
	return wall.UTC().Format(time.RFC3339)
}
