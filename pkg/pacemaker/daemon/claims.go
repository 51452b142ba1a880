package daemon

import (
	"slices"
	"sync"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Claims are the open claims of this node's resource agents. A claim lasts until its agent hangs
// up.
type Claims struct {
	mu      sync.Mutex
	waiting map[core.ServiceName][]core.Stage
	changed chan struct{}
}

// NewClaims returns an empty set.
func NewClaims() *Claims {
	return &Claims{waiting: map[core.ServiceName][]core.Stage{}, changed: make(chan struct{})}
}

// Add adds a claim. The function that it returns removes it.
func (c *Claims) Add(service core.ServiceName, stage core.Stage) (remove func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting[service] = append(c.waiting[service], stage)
	c.notify()
	return func() { c.remove(service, stage) }
}

func (c *Claims) remove(service core.ServiceName, stage core.Stage) {
	c.mu.Lock()
	defer c.mu.Unlock()
	left := c.waiting[service]
	if i := slices.Index(left, stage); i >= 0 {
		left = slices.Delete(slices.Clone(left), i, i+1)
	}
	c.waiting[service] = left
	if len(left) == 0 {
		delete(c.waiting, service)
	}
	c.notify()
}

// During holds a claim while f runs: no service starts for an agent that has hung up (I4).
func (c *Claims) During(service core.ServiceName, stage core.Stage, f func() error) error {
	defer c.Add(service, stage)()
	return f()
}

func (c *Claims) notify() {
	close(c.changed)
	c.changed = make(chan struct{})
}

// Claimed implements agent.Claims.
func (c *Claims) Claimed(service core.ServiceName) (bool, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.waiting[service]) > 0, c.changed
}

// All returns the furthest stage that each service is claimed to.
func (c *Claims) All() map[core.ServiceName]core.Stage {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.waiting) == 0 {
		return nil
	}
	all := map[core.ServiceName]core.Stage{}
	for service, stages := range c.waiting {
		all[service] = stages[0]
		if slices.Contains(stages, core.StageRunning) {
			all[service] = core.StageRunning
		}
	}
	return all
}
