package ipmi

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// longest is the maximum duration of a call to a slow BMC, in multiples of Limit. A login takes four responses, a
// command one, and one more may be lost.
const longest = 6

// Steps of a call, in their order.
const (
	stepOpen = 1 + iota
	stepName
	stepProof
	stepCommand
)

// pace estimates how long a BMC may take to respond, from its earlier responses.
type pace struct {
	try   time.Duration // the first wait for a BMC that is not known to be slow
	limit time.Duration // a BMC that is silent for so long does not respond

	slow   time.Duration // the slowest response of earlier calls; each quicker call halves it
	slower time.Duration // the slowest one since
	missed time.Duration // the longest wait in vain for a BMC that responded to the previous request
	step   int           // the furthest step since a command got a response

	born time.Time
	last atomic.Int64 // when a response last brought a call forward, since born
}

func newPace(try, limit time.Duration) *pace { return &pace{try: try, limit: limit, born: time.Now()} }

// wait returns how long to wait for a response before the request counts as lost.
func (p *pace) wait() time.Duration {
	return min(max(p.try, 2*p.slow, 2*p.slower, 2*p.missed), p.limit)
}

// recordResponse updates the estimate. Only a step that no earlier login has reached gives the BMC more time, so a
// BMC that always stops at the same step times out like a silent one.
func (p *pace) recordResponse(step int, took time.Duration) {
	p.slower = max(p.slower, took)
	if step > p.step {
		p.step = step
		p.last.Store(int64(time.Since(p.born)))
	}
}

// done notes the end of a call that succeeded. One that needed no response teaches nothing.
func (p *pace) done() {
	if p.slower == 0 {
		return
	}
	p.slow = max(p.slower, p.slow/2)
	p.slower = 0
	p.missed = 0
	p.step = 0
}

// within returns a context that is canceled with the cause ErrUnreachable once a call has made no progress for limit.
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

// silent reports whether ctx was canceled because the BMC did not respond, rather than by its owner.
func silent(ctx context.Context) bool { return errors.Is(context.Cause(ctx), ErrUnreachable) }
