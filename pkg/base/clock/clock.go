// Package clock provides waits and timeouts, in real or in virtual time. Code that the simulator runs waits only
// through this package. It uses the clock that its context carries, or else the real one. The
// simulator's clock has virtual time.
package clock

import (
	"context"
	"math"
	"time"
)

// Clock replaces the real clock.
type Clock interface {
	Now() time.Time
	// Await returns nil once d has passed or until returns true, and the error of ctx if that ended
	// first. It calls until, which may be nil, whenever something has happened.
	Await(ctx context.Context, d time.Duration, until func() bool) error
	// Within returns a copy of ctx that is cancelled after d, or when the function is called.
	Within(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc)
	// Go runs f concurrently, with a context for it. join waits until f has returned.
	Go(ctx context.Context, f func(context.Context)) (join func())
}

// Ever is the duration of a wait without a timeout.
const Ever = time.Duration(math.MaxInt64)

type key struct{}

// With returns a copy of ctx that carries c.
func With(ctx context.Context, c Clock) context.Context { return context.WithValue(ctx, key{}, c) }

func carried(ctx context.Context) (Clock, bool) {
	c, ok := ctx.Value(key{}).(Clock)
	return c, ok
}

// Now returns the time of ctx's clock.
func Now(ctx context.Context) time.Time {
	if c, ok := carried(ctx); ok {
		return c.Now()
	}
	return time.Now()
}

// Since returns how long ago t was by ctx's clock.
func Since(ctx context.Context, t time.Time) time.Duration { return Now(ctx).Sub(t) }

// Pause waits for d. It returns the error of ctx if that ended first.
func Pause(ctx context.Context, d time.Duration) error {
	_, err := Wait(ctx, d)
	return err
}

// WithTimeout is context.WithTimeout by ctx's clock.
func WithTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if c, ok := carried(ctx); ok {
		return c.Within(ctx, d)
	}
	return context.WithTimeout(ctx, d)
}

// WithCancel is context.WithCancel by ctx's clock.
func WithCancel(ctx context.Context) (context.Context, context.CancelFunc) {
	if c, ok := carried(ctx); ok {
		return c.Within(ctx, Ever)
	}
	return context.WithCancel(ctx)
}

// WithCancelCause is context.WithCancelCause by ctx's clock.
func WithCancelCause(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	caused, because := context.WithCancelCause(ctx)
	ended, end := WithCancel(caused)
	return ended, func(cause error) { because(cause); end() }
}

// detacher is a Clock whose contexts end by other means than those of package context.
type detacher interface {
	Detach(ctx context.Context) context.Context
}

// WithoutCancel is context.WithoutCancel by ctx's clock.
func WithoutCancel(ctx context.Context) context.Context {
	c, _ := carried(ctx)
	if d, ok := c.(detacher); ok {
		return d.Detach(ctx)
	}
	return context.WithoutCancel(ctx)
}

// Go runs f concurrently. f must do all its waiting with the context that it gets. join waits until f has returned.
func Go(ctx context.Context, f func(context.Context)) (join func()) {
	if c, ok := carried(ctx); ok {
		return c.Go(ctx, f)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		f(ctx)
	}()
	return func() { <-ended }
}
