package clock

import (
	"context"
	"sync"
)

// Group waits for the functions that it started. It is a sync.WaitGroup for either kind of clock.
// Its zero value is ready.
type Group struct {
	mu    sync.Mutex
	last  int
	joins map[int]func()
}

// Go runs f concurrently. It may be called while another goroutine is in Wait.
func (g *Group) Go(ctx context.Context, f func(context.Context)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.last++
	id := g.last
	if g.joins == nil {
		g.joins = map[int]func(){}
	}
	g.joins[id] = Go(ctx, func(ctx context.Context) {
		defer g.returned(id)
		f(ctx)
	})
}

func (g *Group) returned(id int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.joins, id)
}

// Wait returns once every function has returned.
func (g *Group) Wait() {
	for {
		join := g.first()
		if join == nil {
			return
		}
		join()
	}
}

// first returns the join of the function that was started first; nil: none runs.
func (g *Group) first() func() {
	g.mu.Lock()
	defer g.mu.Unlock()
	first := 0
	for id := range g.joins {
		if first == 0 || id < first {
			first = id
		}
	}
	return g.joins[first]
}
