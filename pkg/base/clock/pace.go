package clock

import (
	"context"
	"sync"
	"time"
)

// This file adapts timeouts to the speed of this node. A fixed timeout that suits a fast node would keep a slow one from ever
// completing a step, because each attempt would be cancelled at the same point. It must not be used for a lease.

// margin is how many times as long as the last one a step may take.
const margin = 4

// Pace sets the timeout of one kind of step. The timeout is the usual one, or longer if the last step
// took long. It doubles after each step that timed out, up to a maximum.
type Pace struct {
	usual, most time.Duration

	mu    sync.Mutex
	limit time.Duration
}

// NewPace returns a Pace that starts with the usual limit.
func NewPace(usual, most time.Duration) *Pace { return &Pace{usual: usual, most: most, limit: usual} }

// Limit returns the timeout of the next step.
func (p *Pace) Limit() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.limit
}

// Took sets the next limit after a step that was completed.
func (p *Pace) Took(took time.Duration) { p.set(margin * took) }

// Expired doubles the limit that a step has used up. Steps that ran at the same time count once.
func (p *Pace) Expired(limit time.Duration) { p.set(max(p.Limit(), 2*limit)) }

func (p *Pace) set(limit time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.limit = min(max(limit, p.usual), p.most)
}

// Run runs a step with the current timeout, and adapts the timeout to the result. It uses the clock of ctx.
func (p *Pace) Run(ctx context.Context, step func(ctx context.Context, limit time.Duration) error) error {
	limit, began := p.Limit(), Now(ctx)
	within, cancel := WithTimeout(ctx, limit)
	defer cancel()
	err := step(within, limit)
	took := Since(ctx, began)
	switch {
	case err == nil:
		p.Took(took)
	case ctx.Err() == nil && took >= limit*9/10: // the step may have kept the limit by itself
		p.Expired(limit)
	}
	return err
}
