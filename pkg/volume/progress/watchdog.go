// Package progress reports how a long job on a volume advances, and cancels one that does not. Such a job has no deadline,
// because its duration depends on the size of the volume and on the speed of the storage.
package progress

import (
	"context"
	"errors"
	"sync"
	"time"
)

// ErrStalled is the cause of a context that its watchdog has canceled.
var ErrStalled = errors.New("no progress")

type watchdogKey struct{}

type watchdog struct {
	timeout time.Duration

	mu       sync.Mutex
	timer    *time.Timer
	isPaused bool
}

// WithWatchdog returns a context that is canceled when Advance has not been called for the timeout.
func WithWatchdog(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	w := &watchdog{timeout: timeout, timer: time.AfterFunc(timeout, func() { cancel(ErrStalled) })}
	return context.WithValue(ctx, watchdogKey{}, w), func() {
		w.timer.Stop()
		cancel(nil)
	}
}

// Advance restarts the timeout of the context's watchdog, if it has one.
func Advance(ctx context.Context) {
	w, isWatched := ctx.Value(watchdogKey{}).(*watchdog)
	if !isWatched {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.isPaused {
		w.timer.Reset(w.timeout)
	}
}

// Unwatched calls work while the context's watchdog is paused. It is for work whose progress can't be measured, and that
// has a timeout of its own.
func Unwatched(ctx context.Context, work func() error) error {
	if w, isWatched := ctx.Value(watchdogKey{}).(*watchdog); isWatched {
		w.setPaused(true)
		defer w.setPaused(false)
	}
	return work()
}

func (w *watchdog) setPaused(isPaused bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isPaused = isPaused
	if isPaused {
		w.timer.Stop()
	} else {
		w.timer.Reset(w.timeout)
	}
}
