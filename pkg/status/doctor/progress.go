package doctor

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
)

type progressKey struct{}

// progress tells the caller which checks have finished.
type progress struct {
	mu    sync.Mutex
	began time.Time
	send  func(any) error // nil: nobody listens any more
}

// WithProgress returns a context with which each check sends an api.Progress when it finishes. After stop the
// checks send nothing.
func WithProgress(ctx context.Context, send func(any) error) (_ context.Context, stop func()) {
	p := &progress{began: time.Now(), send: send}
	return context.WithValue(ctx, progressKey{}, p), func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.send = nil
	}
}

// ended reports that a check has finished. text says what was checked, and problem why there is no result.
func ended(ctx context.Context, what, problem string) {
	p, asked := ctx.Value(progressKey{}).(*progress)
	if !asked {
		return
	}
	text := what + " is checked"
	if problem != "" {
		text = fmt.Sprintf("%s can't be checked: %s", what, problem)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.send != nil {
		_ = p.send(api.Progress{After: time.Since(p.began), Text: text}) // an error means that the caller has gone
	}
}
