package requests

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

// Progress sends the progress of one request to the caller.
type Progress struct {
	send    func(text string, request uint64)
	seen    uint64 // newest event that was sent
	last    string // the last message that was sent
	waiting string // the last reason for waiting that was sent
}

// NewProgress returns a progress that counts time from now.
func NewProgress(ctx context.Context, send func(any) error) *Progress {
	began := clock.Now(ctx)
	return &Progress{send: func(text string, request uint64) {
		// An error means that the caller has hung up, and the request continues.
		_ = send(api.Progress{Request: request, After: clock.Since(ctx, began), Text: text})
	}}
}

// ProgressTo returns a progress that passes its messages to say.
func ProgressTo(say func(string)) *Progress {
	return &Progress{send: func(text string, _ uint64) { say(text) }}
}

// Say sends a message, unless it repeats the previous one.
func (p *Progress) Say(text string) { p.say(0, text) }

func (p *Progress) say(request uint64, text string) {
	if text != p.last {
		p.last = text
		p.send(text, request)
	}
}

// Look returns the request with the token, and sends any updates about it. It returns false while State does not
// contain the request.
func (p *Progress) Look(state core.State, token string) (core.Request, bool) {
	for _, r := range state.Requests {
		if r.Token == token {
			p.events(state, r)
			if r.State == core.RequestOpen && r.Answer != "" && r.Answer != p.waiting {
				p.waiting = r.Answer
				p.say(r.ID, r.Answer)
			}
			return r, true
		}
	}
	return core.Request{}, false
}

// events sends the new events about a request, its service and its node.
func (p *Progress) events(state core.State, r core.Request) {
	p.seen = max(p.seen, r.ID)
	for _, e := range state.History {
		concerns := e.Request == r.ID || (r.Service != "" && e.Service == r.Service) || (r.Node != "" && e.Node == r.Node)
		if e.ID <= p.seen || !concerns {
			continue
		}
		p.seen = e.ID
		if answer := e.Kind == core.EventRequest && e.At == r.Closed; !answer { // the result is returned at the end
			p.say(r.ID, history.Line(e))
		}
	}
}

// TimedFrom returns a send function that makes the progress of several steps count time from now.
func TimedFrom(ctx context.Context, send func(any) error) func(any) error {
	began := clock.Now(ctx)
	return func(v any) error {
		if p, ok := v.(api.Progress); ok {
			p.After = clock.Since(ctx, began)
			v = p
		}
		return send(v)
	}
}
