package ipmi

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// longest is how many times Limit a call may take if the BMC answers slowly, but does: a login has four answers, a
// command one, and one more may be lost.
const longest = 6

// Steps of a call, in their order.
const (
	stepOpen = 1 + iota
	stepName
	stepProof
	stepCommand
)

// pace is how long a BMC may take for an answer. It learns that from the answers.
type pace struct {
	try   time.Duration // the first wait for a BMC that is not known to be slow
	limit time.Duration // a BMC that is silent for so long does not answer

	slow   time.Duration // the slowest answer of earlier calls; each quicker call halves it
	slower time.Duration // the slowest one since
	missed time.Duration // the longest wait in vain for a BMC that answered the question before
	step   int           // the furthest step since a command was answered

	born time.Time
	last atomic.Int64 // when an answer last brought a call forward, since born
}

func newPace(try, limit time.Duration) *pace { return &pace{try: try, limit: limit, born: time.Now()} }

// wait is how long to wait for an answer before the question counts as lost.
func (p *pace) wait() time.Duration {
	return min(max(p.try, 2*p.slow, 2*p.slower, 2*p.missed), p.limit)
}

// recordResponse notes an answer. Only a step that no earlier login reached gives the BMC more time: one that always stops at
// the same step is given up like a silent one.
func (p *pace) recordResponse(step int, took time.Duration) {
	p.slower = max(p.slower, took)
	if step > p.step {
		p.step = step
		p.last.Store(int64(time.Since(p.born)))
	}
}

// done notes the end of a call that succeeded. One that needed no answer teaches nothing.
func (p *pace) done() {
	if p.slower == 0 {
		return
	}
	p.slow = max(p.slower, p.slow/2)
	p.slower = 0
	p.missed = 0
	p.step = 0
}

// within returns a context that ends with ErrUnreachable as its cause once no answer has brought a call forward for
// limit.
func (p *pace) within(ctx context.Context) (context.Context, context.CancelFunc) {
	began := time.Since(p.born)
	ctx, cancel := context.WithCancelCause(ctx)
	var timer *time.Timer
	set := make(chan struct{})
	timer = time.AfterFunc(p.limit, func() {
		<-set
		left := max(began, time.Duration(p.last.Load())) + p.limit - time.Since(p.born)
		if ctx.Err() == nil && left > 0 && time.Since(p.born)-began < longest*p.limit {
			timer.Reset(left)
			return
		}
		cancel(ErrUnreachable)
	})
	close(set)
	return ctx, func() { timer.Stop(); cancel(nil) }
}

// silent reports whether ctx ended because the BMC was silent, and not because its owner ended it.
func silent(ctx context.Context) bool { return errors.Is(context.Cause(ctx), ErrUnreachable) }
