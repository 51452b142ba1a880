package terminal

import (
	"errors"
	"fmt"
	"regexp"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
)

const day = 24 * time.Hour

// ErrDuration is returned for a string that is not a duration. Its text continues a sentence about the string.
var ErrDuration = errors.New("it must be a duration with a unit, such as 90m, 12h or 3d")

// leadingDays matches a duration that starts with a number of days. The groups are that number and the remainder.
var leadingDays = regexp.MustCompile(`^([0-9]+(?:\.[0-9]+)?)d(.*)$`)

// ParseDuration parses a duration that a person has typed. It accepts the syntax of time.ParseDuration, and a leading
// number of days: 90m, 3d, 1.5d, 1d12h. A day is always 24 hours. The caller checks the range, including the sign.
func ParseDuration(text string) (time.Duration, error) {
	parts := leadingDays.FindStringSubmatch(text)
	if parts == nil {
		d, err := time.ParseDuration(text)
		if err != nil {
			return 0, ErrDuration
		}
		return d, nil
	}

	const maxDays = 36500 // 100 years, well below the 292 that a time.Duration can hold
	hourPerDay, err := time.ParseDuration(parts[1] + "h")
	if err != nil || hourPerDay > maxDays*time.Hour {
		return 0, ErrDuration
	}
	days := 24 * hourPerDay
	if parts[2] == "" {
		return days, nil
	}
	rest, err := time.ParseDuration(parts[2])
	overflows := days+rest < days
	if err != nil || rest < 0 || overflows {
		return 0, ErrDuration
	}
	return days + rest, nil
}

// ExactDuration formats d without rounding, in the syntax of ParseDuration: 30m, 90d, 1d12h.
func ExactDuration(d time.Duration) string {
	if d >= day {
		text := fmt.Sprintf("%dd", d/day)
		if rest := d % day; rest != 0 {
			text += ExactDuration(rest)
		}
		return text
	}
	return phrase.DurationSetting(d)
}
