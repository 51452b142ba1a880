package app

import (
	"context"
	"sync"
)

// shared runs one call at a time for each key. Callers that come meanwhile get the result of the
// running call, so that many requests do not overload a BMC or Ceph. The zero value is ready for
// use.
type shared[K comparable, T any] struct {
	mu   sync.Mutex
	runs map[K]*sharedRun[T]
}

type sharedRun[T any] struct {
	callers int // number of callers that wait; 0 if they have all gone, and the run is about to end
	cancel  context.CancelFunc
	done    chan struct{}
	answer  T // set when done is closed
}

// do returns the result of f, or an error if ctx is done first. The context of f is canceled when all callers have
// gone, and the last of them waits for f. Callers share the result and must not change it.
func (s *shared[K, T]) do(ctx context.Context, key K, f func(context.Context) T) (answer T, err error) {
	for {
		run, joined := s.join(ctx, key, f)
		select {
		case <-run.done:
			if joined {
				return run.answer, nil
			}
		case <-ctx.Done():
			if joined {
				s.leave(run)
			}
			return answer, context.Cause(ctx)
		}
	}
}

// join joins the running call, or starts one. It returns false if that call has lost all its callers, in which
// case the next call starts after it has returned.
func (s *shared[K, T]) join(ctx context.Context, key K, f func(context.Context) T) (run *sharedRun[T], joined bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	run = s.runs[key]
	if run != nil {
		if run.callers == 0 {
			return run, false
		}
		run.callers++
		return run, true
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	run = &sharedRun[T]{callers: 1, cancel: cancel, done: make(chan struct{})}
	if s.runs == nil {
		s.runs = map[K]*sharedRun[T]{}
	}
	s.runs[key] = run
	go func() {
		defer cancel()
		run.answer = f(ctx)
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.runs, key)
		close(run.done)
	}()
	return run, true
}

// leave cancels the run if no other caller waits for it.
func (s *shared[K, T]) leave(run *sharedRun[T]) {
	s.mu.Lock()
	run.callers--
	last := run.callers == 0
	s.mu.Unlock()
	if last {
		run.cancel()
		<-run.done
	}
}
