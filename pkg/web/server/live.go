package server

import (
	"bytes"
	"context"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/web"
	"github.com/keepone-ha/keepone/pkg/web/page"
)

const (
	maxStreams     = 48 // open pages
	maxStreamsFrom = 24 // per address: people behind a router share one
	updateEvery    = time.Second
	minUpdateGap   = 200 * time.Millisecond // however many pages are opened
	eventTimeout   = 10 * time.Second       // for one event to a slow network
)

// reload makes an open page reload itself, because its version differs from the page's. A page whose token is no
// longer valid then shows the login.
const reload = `<main id="live"></main>`

// stream is one open page.
type stream struct {
	from   netip.Prefix
	query  page.Query
	states chan string // capacity 1: the newest state that has not been sent yet
	ended  bool        // nothing follows reload
}

// streams contains the open pages by token. They share one loop, which runs while any page is open.
type streams struct {
	server *Server
	slots  slots
	added  chan struct{} // capacity 1: a new page needs its first state at once, because its reader may be typing a search

	mu   sync.Mutex
	open map[string]map[*stream]bool
	stop context.CancelFunc // stops the loop; nil if it is not running
	wait sync.WaitGroup
}

// add registers an open page. It returns false if there are too many.
func (l *streams) add(token string, from netip.Prefix, query page.Query) (*stream, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.slots.take(from) {
		return nil, false
	}
	one := &stream{from: from, query: query, states: make(chan string, 1)}
	if l.open[token] == nil {
		l.open[token] = map[*stream]bool{}
	}
	l.open[token][one] = true
	if l.stop == nil {
		ctx, stop := context.WithCancel(l.server.ctx)
		l.stop = stop
		l.wait.Go(func() { l.run(ctx) })
	}
	select {
	case l.added <- struct{}{}:
	default:
	}
	return one, true
}

func (l *streams) remove(token string, one *stream) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.open[token], one)
	if len(l.open[token]) == 0 {
		delete(l.open, token)
	}
	l.slots.free(one.from)
	if len(l.open) == 0 {
		l.stop()
		l.stop = nil
	}
}

func (l *streams) tokens() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	list := make([]string, 0, len(l.open))
	for token := range l.open {
		list = append(list, token)
	}
	return list
}

// run updates all open pages until ctx is cancelled.
func (l *streams) run(ctx context.Context) {
	for {
		select {
		case <-l.added:
		default:
		}
		for _, token := range l.tokens() {
			l.update(ctx, token)
		}
		if clock.Pause(ctx, minUpdateGap) != nil {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-l.added:
		case <-time.After(updateEvery - minUpdateGap):
		}
	}
}

// queries returns the different selections of VMs that the pages of a token show.
func (l *streams) queries(token string) []page.Query {
	l.mu.Lock()
	defer l.mu.Unlock()
	var list []page.Query
	for one := range l.open[token] {
		if !slices.Contains(list, one.query) {
			list = append(list, one.query)
		}
	}
	return list
}

// update sends the changes to the pages of one token. It closes their streams if the token is no longer valid.
func (l *streams) update(ctx context.Context, token string) {
	limited, cancel := context.WithTimeout(ctx, userTimeout)
	defer cancel()
	var user web.User
	err := l.server.daemon.Call(limited, token, web.MethodUser, struct{}{}, nil, &user)
	if rpc.IsRefused(err) {
		l.send(token, reload)
		return
	}
	var seen clusterView
	if err == nil {
		seen, err = l.server.watcher.poll(ctx, token)
	}
	if err != nil { // the page shows how old it is
		l.server.log.Debug("no update for open pages", "err", err)
		return
	}
	v := l.server.viewFor(visitor{user, token}, seen)
	for _, v.Query = range l.queries(token) {
		var b bytes.Buffer
		if err := page.Live(&b, v); err != nil {
			l.server.log.Debug("no update for open pages", "err", err)
			return
		}
		l.sendIf(token, b.String(), func(one *stream) bool { return one.query == v.Query })
	}
}

// send passes a state to all pages of a token.
func (l *streams) send(token, state string) {
	l.sendIf(token, state, func(*stream) bool { return true })
}

// sendIf passes a state to some pages of a token. A slow page gets only the newest one.
func (l *streams) sendIf(token, state string, wants func(*stream) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for one := range l.open[token] {
		if one.ended || !wants(one) {
			continue
		}
		select {
		case <-one.states:
		default:
		}
		one.states <- state
		one.ended = state == reload
	}
}

// live serves an open page with updates.
func (s *Server) live(w http.ResponseWriter, r *http.Request) {
	from := addressOf(r)
	if !s.slots.take(from) { // only for the check of the token
		tooManyRequests(w)
		return
	}
	who, err := s.visitorOf(r)
	s.slots.free(from)
	control := http.NewResponseController(w)
	var has shownState
	send := func(state string) error {
		if err := control.SetWriteDeadline(time.Now().Add(eventTimeout)); err != nil {
			return err
		}
		if _, err := w.Write(has.next(state)); err != nil {
			return err
		}
		return control.Flush()
	}
	w.Header().Set("Content-Type", "text/event-stream")
	if _, out := err.(notLoggedInError); out { //nolint:errorlint // check returns it unwrapped
		_ = send(reload)
		return
	}
	if err != nil && s.watcher.startNotice(r.Context()) != nil { // the login page shows that notice
		_ = send(reload)
		return
	}
	if err != nil {
		http.Error(w, sentence(err.Error()), http.StatusServiceUnavailable)
		return
	}
	one, free := s.streams.add(who.token, from, page.ParseQuery(r.URL.Query()))
	if !free {
		http.Error(w, "Too many pages are open on this node. This one shows changes when you reload it.", http.StatusServiceUnavailable)
		return
	}
	defer s.streams.remove(who.token, one)
	if control.SetReadDeadline(time.Time{}) != nil { // otherwise the header's timeout would cancel the request
		return
	}
	for {
		select {
		case state := <-one.states:
			if send(state) != nil || state == reload {
				return
			}
		case <-r.Context().Done():
			return
		case <-s.ctx.Done():
			return
		}
	}
}
