package app

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestShared: only one call runs at a time, however many callers come and go.
func TestShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s shared[string, int]
		var now, begun atomic.Int32
		work := func(ctx context.Context) int {
			if now.Add(1) > 1 {
				t.Error("two run at once")
			}
			defer now.Add(-1)
			n := int(begun.Add(1))
			select {
			case <-time.After(time.Second):
			case <-ctx.Done():
				time.Sleep(time.Second) // it takes its time to end
			}
			return n
		}
		first, leave := context.WithCancel(t.Context())
		var all sync.WaitGroup
		all.Go(func() {
			if _, err := s.do(first, "", work); !errors.Is(err, context.Canceled) {
				t.Errorf("a caller that left got %v", err)
			}
		})
		synctest.Wait()
		for range 100 {
			all.Go(func() {
				if n, err := s.do(t.Context(), "", work); n != 1 || err != nil {
					t.Errorf("answer %d, %v", n, err)
				}
			})
		}
		synctest.Wait()
		leave()
		all.Wait()

		gone, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		all.Go(func() { _, _ = s.do(gone, "", work) })
		time.Sleep(2 * time.Millisecond)
		if n, err := s.do(t.Context(), "", work); n != 3 || err != nil {
			t.Errorf("after one that was given up: answer %d, %v", n, err)
		}
		all.Wait()
	})
}
