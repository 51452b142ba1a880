package guard

import (
	"context"
	"sync"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// containments run beside the guard's loop, at most one for each service. One that hangs delays
// neither the others nor the heartbeats.
type containments struct {
	joins map[core.ServiceName]func() // used by the loop alone

	mu    sync.Mutex
	ended []containment
}

type containment struct {
	record release.Record
	result release.ContainResult
}

// start contains a service in the background and then wakes the loop.
func (c *containments) start(ctx context.Context, n Node, r release.Record) {
	if c.joins == nil {
		c.joins = map[core.ServiceName]func(){}
	}
	c.joins[r.Service] = clock.Go(ctx, func(ctx context.Context) {
		result := n.Contain(ctx, r, release.LeaseEnded)
		c.mu.Lock()
		c.ended = append(c.ended, containment{r, result})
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
