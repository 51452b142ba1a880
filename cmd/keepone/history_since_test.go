package main

import (
	"slices"
	"testing"
	"time"
)

func TestSinceTakesAnAgeOrATime(t *testing.T) {
	now := time.Date(2027, 1, 4, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]string{
		"90m": "2027-01-04 10:30", "1d12h": "2027-01-03 00:00", "2027-01-02": "2027-01-02 00:00", "2027-01-02 03:15": "2027-01-02 03:15",
		"2027-01-02T03:15:00+02:00": "2027-01-02 01:15", "-1h": "", "yesterday": "", "4.1.2027": "",
	} {
		at, err := parseSince(text, now)
		if (err != nil) != (want == "") || (err == nil && at.UTC().Format("2006-01-02 15:04") != want) {
			t.Errorf("%s: %v, %v", text, at, err)
		}
	}
}

func TestSinceComesBeforeTheLimit(t *testing.T) {
	second := func(n int) time.Time { return time.Unix(int64(n), 0) }
	for limit, want := range map[int][]int{0: {3, 4, 5}, 2: {4, 5}} {
		if got := newestSince([]int{1, 3, 4, 2, 5}, second(3), limit, second); !slices.Equal(got, want) {
			t.Errorf("limit %d: %v", limit, got)
		}
	}
}
