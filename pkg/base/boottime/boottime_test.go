package boottime

import (
	"testing"
	"time"
)

// TestTogether: waits that begin at different moments end together after a few turns. None gets
// longer, because silence must be noticed in time.
func TestTogether(t *testing.T) {
	for began := range 50 {
		now := Time(began) * Time(10*time.Millisecond)
		for range 6 {
			wait := Together(now, 500*time.Millisecond)
			if wait < 400*time.Millisecond || wait > 500*time.Millisecond {
				t.Fatalf("at %d: waits for %s", now, wait)
			}
			now = now.Add(wait)
		}
		if time.Duration(now)%(500*time.Millisecond) != 0 {
			t.Errorf("began at %d: still apart, at %d", began, now)
		}
	}
	if wait := Together(7, 50*time.Millisecond); wait != 50*time.Millisecond {
		t.Errorf("a short wait is moved: %s", wait)
	}
}
