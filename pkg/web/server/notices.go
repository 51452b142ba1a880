package server

import (
	"maps"
	"sync"
	"time"
)

const (
	// maxForms limits the forms that are remembered for noticeLife. Beyond it, keeponed's own check refuses a repetition.
	maxForms = 1000
	// doubleClick is the time after a result in which a repeated form gets that result without a remark.
	doubleClick = 10 * time.Second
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

// submission is one form that a visitor has sent, however often.
type submission struct {
	notice   notice        // guarded by actions.mu
	finished chan struct{} // is closed when the notice is final
}

// formKey identifies a form.
type formKey struct{ token, form string }

// actions contains the actions of all visitors.
type actions struct {
	mu      sync.Mutex
	newest  map[string]*notice // by token
	forms   map[formKey]*submission
	running int
	wait    sync.WaitGroup
}

func (a *actions) of(token string, seen clusterView) notice {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.newest, func(_ string, n *notice) bool { return n.isOver(seen) })
	if n := a.newest[token]; n != nil {
		return *n
	}
	return notice{}
}

// put replaces what the visitor sees.
func (a *actions) put(token string, n notice) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.newest[token] = &n
}

// submit shows the visitor the notice of a form. It returns false if the form was sent before, so that its action must not be
// started again. A form without an ID is always new.
func (a *actions) submit(key formKey, first notice) (s *submission, isNew bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.forms, func(_ formKey, s *submission) bool { return s.endedBefore(noticeLife) })
	s, isRepeated := a.forms[key]
	if !isRepeated {
		s = &submission{notice: first, finished: make(chan struct{})}
	}
	if key.form != "" && len(a.forms) < maxForms {
		a.forms[key] = s
	}
	a.newest[key.token] = &s.notice
	if s.endedBefore(doubleClick) { // the state may have changed since
		a.newest[key.token] = &notice{text: "Nothing was done, because this form was sent before. The result then: " + s.notice.text, refused: true, ended: time.Now()}
	}
	return s, !isRepeated
}

func (s *submission) endedBefore(age time.Duration) bool {
	return !s.notice.ended.IsZero() && time.Since(s.notice.ended) > age
}

func (a *actions) change(s *submission, to notice) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s.notice = to
}

// finish records the result of a form.
func (a *actions) finish(s *submission, result notice) {
	result.ended = time.Now()
	a.change(s, result)
	close(s.finished)
}

// start runs the action of a form in the background, unless too many are in progress.
func (a *actions) start(s *submission, work func(say func(string)) notice) {
	if !a.takeSlot() {
		a.finish(s, notice{text: "Refused: too many actions are in progress on this node.", refused: true})
		return
	}
	a.wait.Go(func() {
		result := work(func(text string) { a.change(s, notice{text: text}) })
		a.mu.Lock()
		a.running--
		a.mu.Unlock()
		a.finish(s, result)
	})
}

func (a *actions) takeSlot() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.running >= maxActions {
		return false
	}
	a.running++
	return true
}
