package server

import (
	"sync"
	"time"
)

// notice is what a visitor sees of their newest action.
type notice struct {
	text    string
	refused bool
	ended   time.Time // zero while the action is in progress
	outline string    // outline of the state when the action finished
}

// isOver reports whether a result is too old, or would be shown beside a newer state.
func (n notice) isOver(seen clusterView) bool {
	if n.ended.IsZero() {
		return false
	}
	age := time.Since(n.ended)
	changed := seen.at.After(n.ended) && seen.outline() != n.outline
	isRecentRefusal := n.refused && age <= refusalLife
	return age > noticeLife || (changed && !isRecentRefusal)
}

// actions contains the newest action of each visitor, by token.
type actions struct {
	mu      sync.Mutex
	newest  map[string]*notice
	running int
	wait    sync.WaitGroup
}

func (a *actions) of(token string, seen clusterView) notice {
	a.mu.Lock()
	defer a.mu.Unlock()
	for token, n := range a.newest {
		if n.isOver(seen) {
			delete(a.newest, token)
		}
	}
	if n := a.newest[token]; n != nil {
		return *n
	}
	return notice{}
}

// put replaces what the visitor sees.
func (a *actions) put(token string, n notice) *notice {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.newest == nil {
		a.newest = map[string]*notice{}
	}
	a.newest[token] = &n
	return &n
}

func (a *actions) change(n *notice, to notice) {
	a.mu.Lock()
	defer a.mu.Unlock()
	*n = to
}

// start runs an action in the background. It returns a channel that is closed when the action finishes, or false if
// too many are in progress.
func (a *actions) start(token string, n notice, work func(say func(string)) notice) (<-chan struct{}, bool) {
	a.mu.Lock()
	if a.running >= maxActions {
		a.mu.Unlock()
		return nil, false
	}
	a.running++
	a.mu.Unlock()
	shown, done := a.put(token, n), make(chan struct{})
	a.wait.Go(func() {
		defer close(done)
		end := work(func(text string) { a.change(shown, notice{text: text}) })
		end.ended = time.Now()
		a.change(shown, end)
		a.mu.Lock()
		defer a.mu.Unlock()
		a.running--
	})
	return done, true
}
