package requests

import (
	"context"
	"fmt"
	"sync"

	"github.com/keepone-ha/keepone/pkg/base/clock"
)

// steps passes progress from work to the caller that waits for it.
type steps struct {
	mu    sync.Mutex
	texts []string
	news  chan struct{} // capacity 1
}

func (s *steps) add(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	const most = 100 // the caller may have disconnected
	if len(s.texts) < most {
		s.texts = append(s.texts, text)
	}
	select {
	case s.news <- struct{}{}:
	default:
	}
}

func (s *steps) take() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	texts := s.texts
	s.texts = nil
	return texts
}

// Detach runs work and returns its result, or an error if the caller hangs up first. The work then continues until
// it finishes or the daemon exits.
func Detach[T any](ctx context.Context, s *Server, say func(string), work func(ctx context.Context, say func(string)) (T, error)) (T, error) {
	var result T
	var failed error
	done, progress := make(chan struct{}), &steps{news: make(chan struct{}, 1)}
	s.Go(func(daemon context.Context) {
		defer close(done)
		result, failed = work(daemon, progress.add)
	})
	for {
		which, err := clock.Wait(ctx, FollowEvery, progress.news, done)
		for _, text := range progress.take() {
			say(text)
		}
		if err != nil {
			var none T
			return none, fmt.Errorf("the work continues: %w", err)
		}
		const doneIsSecond = 1
		if which == doneIsSecond {
			return result, failed
		}
	}
}

// DetachSending is Detach for work that sends more than progress. Anything sent after the caller has hung up is
// dropped.
func DetachSending[T any](ctx context.Context, s *Server, send func(any) error, work func(daemon context.Context, send func(any) error) (T, error)) (T, error) {
	var mu sync.Mutex
	gone := false
	toCaller := func(v any) error {
		mu.Lock()
		defer mu.Unlock()
		if gone {
			return errCallerGone
		}
		return send(v)
	}
	var result T
	var failed error
	done := make(chan struct{})
	s.Go(func(daemon context.Context) {
		defer close(done)
		result, failed = work(daemon, toCaller)
	})
	for {
		which, err := clock.Wait(ctx, FollowEvery, done)
		if err != nil {
			mu.Lock()
			defer mu.Unlock()
			gone = true
			var none T
			return none, fmt.Errorf("the work continues: %w", err)
		}
		if which == 0 {
			return result, failed
		}
	}
}
