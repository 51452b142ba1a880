package terminal

import (
	"errors"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestParseDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0": 0, "0d": 0, "200ms": 200 * time.Millisecond, "90m": 90 * time.Minute, "1.5h": 90 * time.Minute, "+2h": 2 * time.Hour,
		"-1h": -time.Hour, "3d": 72 * time.Hour, "1.5d": 36 * time.Hour, "1d12h": 36 * time.Hour, "1d+2h": 26 * time.Hour,
		"007d": 7 * day, "36500d": 36500 * day,
	} {
		if got, err := ParseDuration(text); err != nil || got != want {
			t.Errorf("%q: %s, %v; want %s", text, got, err, want)
		}
	}
	for _, text := range []string{"", "3", "d", "3 d", "3days", "1w", "1h2d", "1d2d", "1d12", "-1d", "1d-1h", "36501d", "36500d2562047h", "3d\n"} {
		if got, err := ParseDuration(text); !errors.Is(err, ErrDuration) {
			t.Errorf("%q: %s, %v; want an error", text, got, err)
		}
	}
}

func TestExactDuration(t *testing.T) {
	for want, d := range map[string]time.Duration{
		"0s": 0, "30m": 30 * time.Minute, "1h": time.Hour, "1h0m5s": time.Hour + 5*time.Second, "1d": day, "1d12h": 36 * time.Hour, "-48h": -2 * day,
	} {
		if got := ExactDuration(d); got != want {
			t.Errorf("%s: %q, want %q", d, got, want)
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		want := time.Duration(rapid.Int64Range(int64(-36500*day), int64(36500*day)).Draw(t, "duration"))
		if got, err := ParseDuration(ExactDuration(want)); err != nil || got != want {
			t.Fatalf("%s is formatted as %q, and parsed as %s, %v", want, ExactDuration(want), got, err)
		}
	})
}
