package guard

import (
	"context"
	"sync"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// containments, pauses and their ends run beside the guard's loop, at most one for each service. One that hangs delays
// neither the others nor the heartbeats.
type containments struct {
	joins map[core.ServiceName]func() // used by the loop alone

	mu    sync.Mutex
	ended []containment
}

type containment struct {
	record release.Record
	goal   ServiceState
	err    error // why it could not be paused or resumed. It was then contained instead
	result release.ContainResult
}

// start contains a service in the background and then wakes the loop.
func (c *containments) start(ctx context.Context, n Node, r release.Record) {
	c.run(ctx, n, r, func(ctx context.Context) containment {
		return containment{record: r, goal: ServiceContained, result: n.Contain(ctx, r, release.LeaseEnded)}
	})
}

// try is start for a change that pauses or resumes the service. If the change fails, the service is contained (I5).
func (c *containments) try(ctx context.Context, n Node, r release.Record, goal ServiceState, change func(context.Context) error) {
	c.run(ctx, n, r, func(ctx context.Context) containment {
		done := containment{record: r, goal: goal, err: change(ctx)}
		if done.err != nil {
			done.result = n.Contain(ctx, r, release.LeaseEnded)
		}
		return done
	})
}

func (c *containments) run(ctx context.Context, n Node, r release.Record, work func(context.Context) containment) {
	if c.joins == nil {
		c.joins = map[core.ServiceName]func(){}
	}
	c.joins[r.Service] = clock.Go(ctx, func(ctx context.Context) {
		done := work(ctx)
		c.mu.Lock()
		c.ended = append(c.ended, done)
		c.mu.Unlock()
		n.Wake()
	})
}

// take returns the containments that have finished since the last call.
func (c *containments) take() []containment {
	c.mu.Lock()
	defer c.mu.Unlock()
	ended := c.ended
	c.ended = nil
	return ended
}

// wait returns when all containments have finished. Each has a timeout.
func (c *containments) wait() {
	for _, join := range c.joins {
		join()
	}
}
