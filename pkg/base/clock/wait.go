package clock

import (
	"context"
	"time"
)

// None is the index that Wait returns if no channel was ready.
const None = -1

// Wait receives from the first of up to three channels that is ready, and returns the index of that
// channel. It returns None once d has passed, and the error of ctx if that ended first. A nil
// channel is never ready.
func Wait(ctx context.Context, d time.Duration, channels ...<-chan struct{}) (int, error) {
	var on [3]<-chan struct{}
	if copy(on[:], channels) < len(channels) {
		panic("clock: more channels than Wait can take")
	}
	if c, ok := carried(ctx); ok {
		which := None
		err := c.Await(ctx, d, func() bool {
			if which == None {
				which = ready(on)
			}
			return which != None
		})
		return which, err
	}
	var passed <-chan time.Time
	if d != Ever {
		timer := time.NewTimer(d)
		defer timer.Stop()
		passed = timer.C
	}
	select {
	case <-on[0]:
		return 0, nil
	case <-on[1]:
		return 1, nil
	case <-on[2]:
		return 2, nil
	case <-passed:
		return None, nil
	case <-ctx.Done():
		return None, ctx.Err()
	}
}

// ready receives without waiting.
func ready(on [3]<-chan struct{}) int {
	for i, c := range on {
		select {
		case <-c:
			return i
		default:
		}
	}
	return None
}

// Receive returns the next value of a channel. open is false once the channel is closed. Receive
// returns the error of ctx if that ended first.
func Receive[T any](ctx context.Context, from <-chan T) (v T, open bool, err error) {
	if c, ok := carried(ctx); ok {
		got := false
		err = c.Await(ctx, Ever, func() bool {
			if !got {
				select {
				case v, open = <-from:
					got = true
				default:
				}
			}
			return got
		})
		return v, open, err
	}
	select {
	case v, open = <-from:
		return v, open, nil
	case <-ctx.Done():
		return v, false, ctx.Err()
	}
}
