package clock

import (
	"context"
	"sync"
	"time"
)

// Limit is a deadline that work extends while it makes progress.
type Limit struct {
	Cancel context.CancelFunc // cancels the context at once
	join   func()

	mu    sync.Mutex
	until time.Time
}

// WithLimit returns a copy of ctx that is cancelled after d, unless the deadline is extended. The caller must call End.
func WithLimit(ctx context.Context, d time.Duration) (context.Context, *Limit) {
	ctx, cancel := WithCancel(ctx)
	l := &Limit{Cancel: cancel, until: Now(ctx).Add(d)}
	l.join = Go(ctx, func(ctx context.Context) {
		defer cancel()
		for left := d; left > 0 && Pause(ctx, left) == nil; {
			left = l.left(ctx)
		}
	})
	return ctx, l
}

func (l *Limit) left(ctx context.Context) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.until.Sub(Now(ctx))
}

// Extend makes the context last for at least d from now on.
func (l *Limit) Extend(ctx context.Context, d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if until := Now(ctx).Add(d); until.After(l.until) {
		l.until = until
	}
}

// End cancels the context, and waits for the goroutine that watches the deadline.
func (l *Limit) End() {
	l.Cancel()
	l.join()
}
