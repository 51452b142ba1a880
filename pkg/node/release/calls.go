package release

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// pendingCalls makes calls that may hang in the kernel. The thread or process of a call that hangs can't be
// killed. So there is at most one call for each key, and a caller that repeats it waits for that one.
type pendingCalls struct {
	mu    sync.Mutex
	byKey map[string]*pendingCall
}

type pendingCall struct {
	returned chan struct{} // closed once err is set
	err      error
}

var errStillRunning = errors.New("the kernel has not responded yet")

// doOnce returns the result of f, or errStillRunning after limit. In that case the call continues.
// The next doOnce with the same key waits for it and returns its result, however late it is. So the
// key must name everything that the result depends on.
func (c *pendingCalls) doOnce(key string, limit time.Duration, f func() error) error {
	one, _ := c.start(key, f)
	late := time.NewTimer(limit)
	defer late.Stop()
	select {
	case <-one.returned:
	case <-late.C:
		select {
		case <-one.returned: // a busy machine gets here only after the timeout
		default:
			return fmt.Errorf("%s: %w", key, errStillRunning)
		}
	}
	c.remove(key, one)
	return one.err
}

// doFresh is like doOnce for a query whose result may have changed. It waits until an earlier call with the key
// has returned, and then makes its own. It returns when ctx is done, or shortly afterwards if that cancels the
// call.
func (c *pendingCalls) doFresh(ctx context.Context, key string, f func() error) error {
	for {
		one, ours := c.start(key, f)
		select {
		case <-one.returned:
		case <-ctx.Done():
			select {
			case <-one.returned:
			case <-time.After(killGrace):
				return fmt.Errorf("%s: %w", key, ctx.Err())
			}
		}
		c.remove(key, one)
		if ours {
			return one.err
		}
	}
}

// killGrace is how long doFresh waits for a killed child to exit, so that usually no call is left.
const killGrace = 50 * time.Millisecond

// start starts f, unless a call with the key is running.
func (c *pendingCalls) start(key string, f func() error) (one *pendingCall, ours bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if one := c.byKey[key]; one != nil {
		return one, false
	}
	one = &pendingCall{returned: make(chan struct{})}
	if c.byKey == nil {
		c.byKey = map[string]*pendingCall{}
	}
	c.byKey[key] = one
	go func() { // not joined: it may never return
		defer close(one.returned)
		one.err = f()
	}()
	return one, true
}

// isRunning reports whether a call with the key has not returned yet.
func (c *pendingCalls) isRunning(key string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	one := c.byKey[key]
	if one == nil {
		return false
	}
	select {
	case <-one.returned:
		return false
	default:
		return true
	}
}

// remove removes a call whose result was taken.
func (c *pendingCalls) remove(key string, one *pendingCall) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byKey[key] == one {
		delete(c.byKey, key)
	}
}
