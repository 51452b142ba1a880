package fence

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
)

// Attempt carries out an order, and returns once each target's policy accepts the proofs. With WholeNode it also
// needs a proof of node scope. It returns unconfirmed when no method can deliver a proof any more, after
// Order.Limit, or when ctx is done.
//
// It reads the BMC and cuts off the storage clients of the targets in parallel. It powers the node off only for a
// target whose policy a cut-off can't satisfy, or did not satisfy within Order.Patience. All goroutines that it
// started have exited when it returns. Parts.Proved runs in the caller's goroutine.
func Attempt(ctx context.Context, order Order, parts Parts) Result {
	now := clock.Now(ctx)
	state := NewAttemptState(order, parts.BMC != nil, parts.Storage != nil, now)
	a := &attempt{
		state: state, order: order, parts: parts, began: now, end: state.End(),
		wake: make(chan struct{}, 1), permitted: make(chan struct{}),
	}
	return a.run(ctx)
}

// attempt is a running Attempt. Only the caller's goroutine uses state. The methods run in goroutines of their
// own, and report through events.
type attempt struct {
	state     *AttemptState
	order     Order
	parts     Parts
	began     time.Time
	permitted chan struct{} // closed once power-off may be ordered
	wake      chan struct{} // capacity 1; signals that there are events

	mu     sync.Mutex
	events []Event
	end    time.Time // deadline of the attempt
}

func (a *attempt) run(parent context.Context) Result {
	if a.state.Confirmed() {
		return Result{Confirmed: true, Note: "already proven"}
	}
	ctx, cancel := clock.WithCancel(parent)
	var methods clock.Group
	defer methods.Wait()
	defer cancel()
	methods.Go(ctx, func(ctx context.Context) { a.expire(ctx, cancel) })
	a.start(ctx, &methods)
	for a.state.Live() {
		now := clock.Now(ctx)
		if a.state.Permit(now) {
			close(a.permitted)
		}
		if _, err := clock.Wait(ctx, a.state.NextPermit(now), a.wake); err != nil {
			break
		}
		for _, e := range a.take() {
			if ctx.Err() != nil {
				break // too late: the leader may have ordered another attempt
			}
			if a.prove(ctx, e) {
				return Result{Confirmed: true, Note: a.state.Note()}
			}
		}
	}
	switch {
	case parent.Err() != nil:
		return Result{Note: a.state.Note("given up: " + parent.Err().Error())}
	case ctx.Err() != nil:
		return Result{Note: a.state.Note(fmt.Sprintf("not confirmed in %s", clock.Since(parent, a.began).Round(time.Second)))}
	}
	return Result{Note: a.state.Note("nothing is left to try")}
}

func (a *attempt) start(ctx context.Context, methods *clock.Group) {
	if a.state.TriesPower() {
		bmc := timedBMC{bmc: a.parts.BMC, attempt: a}
		methods.Go(ctx, func(ctx context.Context) { Power(ctx, a.order, bmc, a) })
	}
	for i := range a.order.Targets {
		if a.state.TriesStorage(i) {
			methods.Go(ctx, func(ctx context.Context) { CutOff(ctx, a.order, i, a.parts.Storage, a) })
		}
	}
}

// expire cancels the methods at the deadline of the attempt, even while a proof is being committed.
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

// take removes and returns the pending events.
func (a *attempt) take() []Event {
	a.mu.Lock()
	defer a.mu.Unlock()
	events := a.events
	a.events = nil
	return events
}

// prove records an event, passes its proof on if it has one, and reports whether that confirms the order.
func (a *attempt) prove(ctx context.Context, e Event) bool {
	proof, ok := a.state.Take(e, clock.Now(ctx))
	a.mu.Lock()
	a.end = a.state.End()
	a.mu.Unlock()
	if !ok {
		return false
	}
	proof.At = a.parts.Now()
	a.parts.Proved(proof)
	return a.state.Confirmed()
}

// Tell implements Coordinator.
func (a *attempt) Tell(_ context.Context, e Event) {
	a.mu.Lock()
	a.events = append(a.events, e)
	a.mu.Unlock()
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

// Permitted implements Coordinator.
func (a *attempt) Permitted() bool { return isClosed(a.permitted) }

// AwaitPermit implements Coordinator.
func (a *attempt) AwaitPermit(ctx context.Context, most time.Duration) {
	_, _ = clock.Wait(ctx, most, a.permitted)
}

// LeaseEnded implements Coordinator.
func (a *attempt) LeaseEnded() bool { return isClosed(a.order.LeaseEnded) }

// AwaitLease implements Coordinator.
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
