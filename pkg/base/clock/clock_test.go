package clock_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
)

// steps is a clock whose time passes only in waits, at once.
type steps struct{ now time.Duration }

func (s *steps) Now() time.Time { return time.Unix(0, 0).Add(s.now) }

func (s *steps) Await(ctx context.Context, d time.Duration, until func() bool) error {
	if until == nil || !until() {
		s.now += d
	}
	return ctx.Err()
}

func (s *steps) Within(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithValue(ctx, within{}, d), func() {}
}

type within struct{}

func (s *steps) Go(ctx context.Context, f func(context.Context)) func() {
	f(ctx)
	return func() { s.now += time.Minute }
}

func TestCarried(t *testing.T) {
	s := &steps{}
	ctx := clock.With(t.Context(), s)
	if err := clock.Pause(ctx, time.Hour); err != nil || clock.Since(ctx, time.Unix(0, 0)) != time.Hour {
		t.Errorf("paused until %s: %v", clock.Now(ctx), err)
	}
	for d, make := range map[time.Duration]func(context.Context) (context.Context, context.CancelFunc){
		time.Hour: func(ctx context.Context) (context.Context, context.CancelFunc) {
			return clock.WithTimeout(ctx, time.Hour)
		},
		clock.Ever: clock.WithCancel,
	} {
		bounded, cancel := make(ctx)
		if bounded.Value(within{}) != d {
			t.Errorf("within %v, want %s", bounded.Value(within{}), d)
		}
		cancel()
	}
	ran := false
	if clock.Go(ctx, func(context.Context) { ran = true })(); !ran || s.now != time.Hour+time.Minute {
		t.Errorf("ran %t, joined at %s", ran, s.now)
	}
	waits(t, ctx)
}

func TestReal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := clock.Now(t.Context())
		if err := clock.Pause(t.Context(), time.Minute); err != nil || time.Since(began) != time.Minute {
			t.Errorf("paused for %s: %v", time.Since(began), err)
		}
		ctx, cancel := clock.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := clock.Pause(ctx, time.Minute); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the pause did not end with its context: %v", err)
		}
		if _, _, err := clock.Receive(ctx, make(chan int)); err == nil {
			t.Error("Receive returned without a value and without an error")
		}
		ctx, cancel = clock.WithCancel(t.Context())
		join := clock.Go(ctx, func(ctx context.Context) { _, _ = clock.Wait(ctx, clock.Ever) })
		cancel()
		join()
		waits(t, t.Context())
	})
}

// waits tests what both kinds of clock do in the same way.
func waits(t *testing.T, ctx context.Context) {
	t.Helper()
	news, closed, none := make(chan struct{}, 1), make(chan struct{}), make(chan struct{})
	close(closed)
	news <- struct{}{}
	for _, want := range []int{1, clock.None} { // the first call received it
		if which, err := clock.Wait(ctx, time.Second, none, news, nil); which != want || err != nil {
			t.Errorf("received from %d, want %d: %v", which, want, err)
		}
	}
	if which, err := clock.Wait(ctx, clock.Ever, nil, none, closed); which != 2 || err != nil {
		t.Errorf("received from %d, want the closed one: %v", which, err)
	}
	values := make(chan int, 1)
	values <- 7
	close(values)
	for _, want := range []int{7, 0} {
		if v, open, err := clock.Receive(ctx, values); v != want || open != (want == 7) || err != nil {
			t.Errorf("%d %t %v", v, open, err)
		}
	}
}

func TestGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g clock.Group
		g.Wait() // nothing runs
		var ended atomic.Int32
		began := time.Now()
		for i := range 3 {
			g.Go(t.Context(), func(ctx context.Context) {
				_ = clock.Pause(ctx, time.Duration(3-i)*time.Minute)
				ended.Add(1)
			})
			synctest.Wait()
		}
		g.Wait()
		if took := time.Since(began); ended.Load() != 3 || took != 3*time.Minute {
			t.Errorf("%d ended after %s", ended.Load(), took)
		}
	})
}
