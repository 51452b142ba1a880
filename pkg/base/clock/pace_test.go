package clock

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// TestSlowNode: a step that needs five times the usual limit is completed, and the next one at once.
func TestSlowNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPace(5*time.Second, time.Minute)
		needs := 25 * time.Second
		step := func(ctx context.Context, _ time.Duration) error {
			select {
			case <-time.After(needs):
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		tries := 1
		for p.Run(t.Context(), step) != nil {
			tries++
		}
		if tries != 4 { // 5, 10, 20 and 40 s
			t.Errorf("%d tries", tries)
		}
		if err := p.Run(t.Context(), step); err != nil || p.Limit() != time.Minute {
			t.Errorf("the next step: %v, limit %v", err, p.Limit())
		}
		needs = time.Second
		if err := p.Run(t.Context(), step); err != nil || p.Limit() != 5*time.Second {
			t.Errorf("a fast step: %v, limit %v", err, p.Limit())
		}
	})
}

func TestLimitIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPace(5*time.Second, 12*time.Second)
		for range 4 {
			_ = p.Run(t.Context(), func(ctx context.Context, _ time.Duration) error { <-ctx.Done(); return ctx.Err() })
		}
		if p.Limit() != 12*time.Second {
			t.Errorf("limit %v", p.Limit())
		}
	})
}

// TestOtherErrors: neither a refusal nor the caller's own end says anything about the node's speed.
func TestOtherErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPace(5*time.Second, time.Minute)
		_ = p.Run(t.Context(), func(context.Context, time.Duration) error { return errors.New("refused") })
		ctx, cancel := context.WithTimeout(t.Context(), 4900*time.Millisecond)
		defer cancel()
		_ = p.Run(ctx, func(ctx context.Context, _ time.Duration) error { <-ctx.Done(); return ctx.Err() })
		if p.Limit() != 5*time.Second {
			t.Errorf("limit %v", p.Limit())
		}
	})
}
