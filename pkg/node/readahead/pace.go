package readahead

import (
	"context"
	"sync"
)

// usualLead is by how many files the reading is ahead of the container. Without a limit,
// the files of the last programs would take the storage and the processors from the first ones.
const usualLead = 96

// pacer keeps the reading of a list a little ahead of the container.
type pacer struct {
	lead    int
	indexOf map[string]int // by path

	mu       sync.Mutex
	position int           // the index of the file that the container has opened last
	moved    chan struct{} // is closed and replaced when position changes
}

func newPacer(files list, lead int) *pacer {
	p := &pacer{lead: lead, indexOf: map[string]int{}, moved: make(chan struct{})}
	for i, f := range files {
		p.indexOf[f.Path] = i
	}
	return p
}

// opened notes that the container has opened a file for the first time. The position may move back, so a file that is
// opened out of order has no lasting effect.
func (p *pacer) opened(path string) {
	index, isListed := p.indexOf[path]
	if !isListed {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.position = index
	close(p.moved)
	p.moved = make(chan struct{})
}

// awaitTurn returns when the container is close to the file with this index.
func (p *pacer) awaitTurn(ctx context.Context, index int) error {
	for {
		p.mu.Lock()
		isClose := index <= p.position+p.lead
		moved := p.moved
		p.mu.Unlock()
		if isClose {
			return nil
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
