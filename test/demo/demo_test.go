package demo

import (
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
)

// The demo must not list the events of the installation as a part of the failover.
func TestEventsSince(t *testing.T) {
	cut := time.Unix(1000, 0)
	history := []harness.Event{
		{ID: 4, At: cut.Add(time.Second), Kind: "failover"},
		{ID: 3, At: cut, Kind: "fence"},
		{ID: 2, At: cut.Add(-time.Millisecond), Kind: "started"},
		{ID: 1, At: cut.Add(-time.Second), Kind: "blocked"},
	}
	var got []string
	for _, e := range eventsSince(history, cut) {
		got = append(got, e.Kind)
	}
	if want := []string{"fence", "failover"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
