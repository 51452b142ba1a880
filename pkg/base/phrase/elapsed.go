package phrase

import (
	"fmt"
	"time"
)

const day = 24 * time.Hour

// Scale lists the units in which a duration is rounded for people, from the smallest.
type Scale []unit

type unit struct {
	from   time.Duration // the shortest duration that is given in this unit
	size   time.Duration
	format string
}

var (
	// Short is for tables and the status: 0.4 s, 12 s, 5 min, 3 h, 2 d.
	Short = Scale{
		{0, time.Second, "%.1f s"},
		{10 * time.Second, time.Second, "%.0f s"},
		{2 * time.Minute, time.Minute, "%.0f min"},
		{2 * time.Hour, time.Hour, "%.0f h"},
		{2 * day, day, "%.0f d"},
	}
	// Spelled is for notifications: 0.4 s, 12 s, 5 minutes, 3 hours.
	Spelled = Scale{
		{0, time.Second, "%.1f s"},
		{10 * time.Second, time.Second, "%.0f s"},
		{2 * time.Minute, time.Minute, "%.0f minutes"},
		{2 * time.Hour, time.Hour, "%.0f hours"},
	}
	// Whole is for the stored events about VMs: 9 s, 5 min.
	Whole = Scale{
		{0, time.Second, "%.0f s"},
		{2 * time.Minute, time.Minute, "%.0f min"},
	}
)

// Format returns the duration in the largest unit that suits it.
func (s Scale) Format(d time.Duration) string {
	chosen := s[0]
	for _, larger := range s[1:] {
		if d >= larger.from {
			chosen = larger
		}
	}
	return fmt.Sprintf(chosen.format, float64(d)/float64(chosen.size))
}
