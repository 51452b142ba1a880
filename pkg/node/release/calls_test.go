package release

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

// TestCallIsMadeOnce: there is one call at a time for each key. Its late result goes to the next
// caller, once.
func TestCallIsMadeOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c pendingCalls
		made := 0
		slow := func() error {
			made++
			time.Sleep(time.Minute)
			return unix.EIO
		}
		for range 10 {
			if err := c.doOnce("slow", time.Second, slow); !errors.Is(err, errStillRunning) {
				t.Errorf("got %v", err)
			}
		}
		if err := c.doOnce("other", time.Second, func() error { return nil }); err != nil {
			t.Errorf("a call with another key has waited too: %v", err)
		}
		time.Sleep(time.Hour)
		if err := c.doOnce("slow", 0, slow); !errors.Is(err, unix.EIO) || made != 1 {
			t.Errorf("late result %v of %d calls", err, made)
		}
		if err := c.doOnce("slow", time.Hour, slow); !errors.Is(err, unix.EIO) || made != 2 {
			t.Errorf("result %v of %d calls", err, made)
		}
	})
}

// TestFreshCallWaitsForEarlierOne: a call that hangs is not repeated, and its late answer is not
// used.
func TestFreshCallWaitsForEarlierOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c pendingCalls
		made, under, most := 0, 0, 0
		ask := func(ctx context.Context) error {
			return c.doFresh(ctx, "read", func() error {
				made++
				under++
				most = max(most, under)
				defer func() { under-- }()
				if made == 1 {
					time.Sleep(time.Minute)
					return unix.EIO
				}
				return nil
			})
		}
		for range 10 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if err := ask(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v", err)
			}
			cancel()
		}
		if err := ask(t.Context()); err != nil || made != 2 || most != 1 {
			t.Errorf("answer %v of %d calls, %d at once", err, made, most)
		}
	})
}

// TestPollIntervalGrows: a fact that takes long to change is checked less often, since a check may
// start a process. The change is still noticed soon.
func TestPollIntervalGrows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, after := range []time.Duration{0, 10 * time.Millisecond, 4 * time.Second} {
			began, checks := time.Now(), 0
			err := waitFor(t.Context(), 5*time.Second, func() (bool, error) {
				checks++
				return time.Since(began) >= after, nil
			})
			if late := time.Since(began) - after; err != nil || late > pollInterval+after/8 || checks > 60 {
				t.Errorf("change after %v: noticed %v later with %d checks, %v", after, late, checks, err)
			}
		}
	})
}
