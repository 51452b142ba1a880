package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
)

// sinceLayouts are the forms of a time for --since. Without a zone it is UTC, as in the history itself.
var sinceLayouts = []string{time.RFC3339, time.DateTime, "2006-01-02 15:04", "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly}

// parseSince returns the time that the value of --since means, or the zero time if it is empty.
func parseSince(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if age, err := terminal.ParseDuration(text); err == nil && age >= 0 {
		return now.Add(-age), nil
	}
	for _, layout := range sinceLayouts {
		if at, err := time.Parse(layout, text); err == nil {
			return at, nil
		}
	}
	return time.Time{}, console.WrongUsage(fmt.Errorf(`--since %q: write an age such as 90m or 3d, or a time in UTC such as 2027-01-04 or "2027-01-04 03:15"`, text))
}

// newestSince returns the entries that are not older than since, and of them at most the newest limit. 0 means no limit.
func newestSince[T any](entries []T, since time.Time, limit int, timeOf func(T) time.Time) []T {
	entries = slices.DeleteFunc(entries, func(entry T) bool { return timeOf(entry).Before(since) })
	if limit > 0 && len(entries) > limit {
		return entries[len(entries)-limit:]
	}
	return entries
}
