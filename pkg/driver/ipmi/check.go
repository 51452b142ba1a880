package ipmi

import (
	"context"
	"errors"
	"time"
)

// checkTries is how often a check waits for a free session, each time for Config.Limit. All nodes may check a BMC at once.
const checkTries = 3

// Check tests all that a fence needs except the power-off itself: login, the privilege to power off, the power
// state and the system GUID. A BMC without a GUID passes with an empty one. Check closes the session afterwards,
// unless other calls use it.
func (b *BMC) Check(ctx context.Context) (Report, error) {
	ctx, end := b.BeginCheck(ctx)
	defer end()
	guid, err := b.Identity(ctx)
	for range checkTries - 1 {
		isFull := errors.Is(err, ErrBusy) && !errors.Is(err, ErrGUID)
		if !isFull || ctx.Err() != nil {
			break
		}
		guid, err = b.Identity(ctx)
	}
	if err != nil && !errors.Is(err, ErrGUID) {
		return Report{}, err
	}
	power, err := b.Power(ctx)
	if err != nil {
		return Report{}, err
	}
	return Report{GUID: guid, Power: power}, nil
}

// checkKey marks the context of a check.
type checkKey struct{}

func isCheck(ctx context.Context) bool { return ctx.Value(checkKey{}) != nil }

// BeginCheck returns the context for the calls of a check, and a function that closes their session unless other calls use it.
func (b *BMC) BeginCheck(ctx context.Context) (_ context.Context, end func()) {
	return context.WithValue(ctx, checkKey{}, true), b.closeUnlessUsed
}

// noteUse records a call that is no check. More calls usually follow it, and a fence must not wait for another login.
func (b *BMC) noteUse(ctx context.Context) {
	if isCheck(ctx) {
		return
	}
	now := time.Now()
	b.used.Store(&now)
}

// closeUnlessUsed closes a session that only checks have used. A slow login continues, so that the next check can use it.
func (b *BMC) closeUnlessUsed() {
	select {
	case b.turn <- struct{}{}:
		defer func() { <-b.turn }()
	default:
		return
	}
	used := b.used.Load()
	isUsed := used != nil && time.Since(*used) < idleTimeout
	if !isUsed && b.login == nil {
		b.drop()
	}
}
