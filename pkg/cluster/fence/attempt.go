package fence

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
)

// Attempt carries out an order. It reads the BMC and cuts off the storage clients of the targets at
// the same time. It orders power-off only for a target whose policy storage can't satisfy, or did
// not within Patience. It ends as soon as each target's policy accepts the proofs, and with
// WholeNode also has a proof of node scope. It also ends when no level can bring a proof any more,
// at Limit, and when ctx ends. All that it started has returned then. Parts.Proved runs in the
// caller's goroutine.
func Attempt(ctx context.Context, order Order, parts Parts) Result {
	now := clock.Now(ctx)
	course := NewCourse(order, parts.BMC != nil, parts.Storage != nil, now)
	a := &attempt{
		course: course, order: order, parts: parts, began: now, end: course.End(),
		news: make(chan struct{}, 1), permitted: make(chan struct{}),
	}
	return a.run(ctx)
}

// attempt is one Attempt as it runs. Only the caller's goroutine uses the course. The levels report
// to it through events.
type attempt struct {
	course    *Course
	order     Order
	parts     Parts
	began     time.Time
	permitted chan struct{} // closed once power-off may be ordered
	news      chan struct{} // 1: there are events

	mu     sync.Mutex
	events []Event
	end    time.Time // of the attempt
}

func (a *attempt) run(parent context.Context) Result {
	if a.course.Confirmed() {
		return Result{Confirmed: true, Note: "proven already"}
	}
	ctx, cancel := clock.WithCancel(parent)
	var levels clock.Group
	defer levels.Wait()
	defer cancel()
	levels.Go(ctx, func(ctx context.Context) { a.expire(ctx, cancel) })
	a.start(ctx, &levels)
	for a.course.Live() {
		now := clock.Now(ctx)
		if a.course.Permit(now) {
			close(a.permitted)
		}
		if _, err := clock.Wait(ctx, a.course.NextPermit(now), a.news); err != nil {
			break
		}
		for _, e := range a.take() {
			if ctx.Err() != nil {
				break // too late: the leader may have ordered another attempt
			}
			if a.prove(ctx, e) {
				return Result{Confirmed: true, Note: a.course.Note()}
			}
		}
	}
	switch {
	case parent.Err() != nil:
		return Result{Note: a.course.Note("given up: " + parent.Err().Error())}
	case ctx.Err() != nil:
		return Result{Note: a.course.Note(fmt.Sprintf("not confirmed in %s", clock.Since(parent, a.began).Round(time.Second)))}
	}
	return Result{Note: a.course.Note("nothing is left to try")}
}

func (a *attempt) start(ctx context.Context, levels *clock.Group) {
	if a.course.TriesPower() {
		bmc := timedBMC{bmc: a.parts.BMC, attempt: a}
		levels.Go(ctx, func(ctx context.Context) { Power(ctx, a.order, bmc, a) })
	}
	for i := range a.order.Targets {
		if a.course.TriesStorage(i) {
			levels.Go(ctx, func(ctx context.Context) { CutOff(ctx, a.order, i, a.parts.Storage, a) })
		}
	}
}

// expire ends the levels at the end of the attempt, also while a proof is being committed.
func (a *attempt) expire(ctx context.Context, cancel func()) {
	for {
		a.mu.Lock()
		left := a.end.Sub(clock.Now(ctx))
		a.mu.Unlock()
		if left <= 0 {
			cancel()
			return
		}
		if clock.Pause(ctx, left) != nil {
			return
		}
	}
}

// take returns the events that no one has handled.
func (a *attempt) take() []Event {
	a.mu.Lock()
	defer a.mu.Unlock()
	events := a.events
	a.events = nil
	return events
}

// prove reports the proof of an event, and returns whether the order is fulfilled.
func (a *attempt) prove(ctx context.Context, e Event) bool {
	proof, ok := a.course.Take(e, clock.Now(ctx))
	a.mu.Lock()
	a.end = a.course.End()
	a.mu.Unlock()
	if !ok {
		return false
	}
	proof.At = a.parts.Now()
	a.parts.Proved(proof)
	return a.course.Confirmed()
}

// Tell implements Ground.
func (a *attempt) Tell(_ context.Context, e Event) {
	a.mu.Lock()
	a.events = append(a.events, e)
	a.mu.Unlock()
	select {
	case a.news <- struct{}{}:
	default:
	}
}

// Permitted implements Ground.
func (a *attempt) Permitted() bool { return isClosed(a.permitted) }

// AwaitPermit implements Ground.
func (a *attempt) AwaitPermit(ctx context.Context, most time.Duration) {
	_, _ = clock.Wait(ctx, most, a.permitted)
}

// LeaseEnded implements Ground.
func (a *attempt) LeaseEnded() bool { return isClosed(a.order.LeaseEnded) }

// AwaitLease implements Ground.
func (a *attempt) AwaitLease(ctx context.Context) bool {
	_, err := clock.Wait(ctx, clock.Ever, a.order.LeaseEnded)
	return err == nil
}

// isClosed returns false for a nil channel.
func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
