package requests

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
	"github.com/keepone-ha/keepone/pkg/core"
)

// MethodHolder is the method of the node protocol by which any node runs work on a service's holder.
const MethodHolder = "holder"

const (
	// CallTimeout is the timeout of one call to the holder. The holder responds after holderNews at the latest.
	CallTimeout = 5 * time.Second
	holderNews  = time.Second
	// holderSilence is how long the holder may be unreachable before the caller gives up.
	holderSilence = 30 * time.Second
	// holderKeeps is how long the holder keeps a result for a caller that has lost its connection.
	holderKeeps = 10 * time.Minute
)

// holderWork is work that only the holder of a service can do, such as growing its volume. by names the requester,
// for the history. The work continues if the caller hangs up, and is cancelled when the daemon exits.
type holderWork func(ctx context.Context, by string, body json.RawMessage, say func(string)) (any, error)

// onHolder decodes the request before it calls work.
func onHolder[In, Out any](work func(ctx context.Context, by string, in In, say func(string)) (Out, error)) holderWork {
	return func(ctx context.Context, by string, body json.RawMessage, say func(string)) (any, error) {
		var in In
		if err := format1.Unmarshal(body, &in); err != nil {
			return nil, rpc.Refuse("read request: %v", err)
		}
		return work(ctx, by, in, say)
	}
}

// HandleWork registers work that other nodes may request with Ask or AskCancellable. It must be called before the
// first request. The name is sent between nodes of different versions. It panics if the name is already registered.
func HandleWork[In, Out any](s *Server, name string, work func(ctx context.Context, by string, in In, say func(string)) (Out, error)) {
	if s.works[name] != nil {
		panic("two handlers for the work " + name)
	}
	if s.works == nil {
		s.works = map[string]holderWork{}
	}
	s.works[name] = onHolder(work)
}

// HolderAsk starts work on the holder, or polls its progress.
type HolderAsk struct {
	Token  string // identifies the work, so that a repeated call does not start it twice
	Start  bool   // false once the holder has confirmed the start
	Method string
	By     string
	Body   json.RawMessage
	Seen   int // number of progress messages that the caller has received
	// Left means that the caller has disconnected, which cancels cancellable work. See Attend.
	Left bool `json:",omitempty"`
}

// HolderAnswer reports the progress and the result of the work.
type HolderAnswer struct {
	Said   []string // progress messages since HolderAsk.Seen
	Ended  bool
	Result json.RawMessage
	Error  *rpc.Error
}

// job is work that runs on this node, or has finished.
type job struct {
	mu     sync.Mutex
	said   []string
	news   chan struct{} // closed and replaced with each update
	ended  time.Time
	result json.RawMessage
	err    *rpc.Error
	caller callerState
}

// jobs contains the work of this node by token.
type jobs struct {
	mu  sync.Mutex
	all map[string]*job
}

// Ask runs work on the holder of a service, and returns the result. The holder continues if the caller hangs up.
func Ask[Out any](ctx context.Context, s *Server, c Caller, holder core.NodeName, method string, in any, say func(string)) (Out, error) {
	var out Out
	body, err := format1.Marshal(in)
	if err != nil {
		return out, fmt.Errorf("encode request: %w", err)
	}
	ask := HolderAsk{Token: s.Token(), Start: true, Method: method, By: c.Name + " on " + string(s.Node), Body: body}
	return followHolder[Out](ctx, s, holder, ask, say)
}

// followHolder starts the work, and returns its result.
func followHolder[Out any](ctx context.Context, s *Server, holder core.NodeName, ask HolderAsk, say func(string)) (Out, error) {
	var out Out
	for heard := clock.Now(ctx); ; {
		answer, err := s.callHolder(ctx, holder, ask)
		var refusal *rpc.Error
		switch {
		case ctx.Err() != nil:
			return out, fmt.Errorf("the work continues on %s: %w", holder, context.Cause(ctx))
		case rpc.IsRefused(err) && errors.As(err, &refusal):
			return out, refusal
		case err != nil && clock.Since(ctx, heard) >= holderSilence:
			return out, &rpc.Error{Code: rpc.CodeUnknown, Message: fmt.Sprintf(
				"%s has not responded for %s, and may have done it: see `keepone status` and `keepone history`: %v", holder, holderSilence, err)}
		case err != nil:
			if err := clock.Pause(ctx, holderNews); err != nil {
				return out, fmt.Errorf("the work may continue on %s: %w", holder, err)
			}
			continue
		}
		heard = clock.Now(ctx)
		ask.Start = false
		ask.Seen += len(answer.Said)
		for _, text := range answer.Said {
			say(text)
		}
		if answer.Error != nil {
			return out, answer.Error
		}
		if answer.Ended {
			if err := format1.Unmarshal(answer.Result, &out); err != nil {
				return out, fmt.Errorf("read the response of %s: %w", holder, err)
			}
			return out, nil
		}
	}
}

func (s *Server) callHolder(ctx context.Context, holder core.NodeName, ask HolderAsk) (HolderAnswer, error) {
	ctx, cancel := clock.WithTimeout(ctx, CallTimeout)
	defer cancel()
	var answer HolderAnswer
	err := s.Call(ctx, holder, MethodHolder, ask, &answer)
	return answer, err
}

// ServeHolder handles MethodHolder for all nodes, including this one. It starts the work if it is new, and returns
// when there is an update.
func (s *Server) ServeHolder(ctx context.Context, _ core.NodeName, body json.RawMessage) (any, error) {
	var ask HolderAsk
	if err := format1.Unmarshal(body, &ask); err != nil {
		return nil, rpc.Refuse("read request: %v", err)
	}
	return s.answerWith(ctx, ask, s.works)
}

func (s *Server) answerWith(ctx context.Context, ask HolderAsk, works map[string]holderWork) (any, error) {
	j, err := s.jobOf(ctx, ask, works[ask.Method])
	if err != nil {
		return nil, err
	}
	if j == nil {
		return HolderAnswer{Ended: true, Error: &rpc.Error{Code: rpc.CodeUnknown, Message: fmt.Sprintf(
			"keeponed on %s has restarted, and may have done it: see `keepone status` and `keepone history`", s.Node)}}, nil
	}
	j.asked(clock.Now(ctx), ask)
	for began := clock.Now(ctx); ; {
		answer, news := j.answer(ask.Seen)
		left := holderNews - clock.Since(ctx, began)
		if len(answer.Said) > 0 || answer.Ended || left <= 0 {
			return answer, nil
		}
		if _, err := clock.Wait(ctx, left, news); err != nil {
			return nil, fmt.Errorf("wait for progress: %w", err)
		}
	}
}

// jobOf returns the requested job, and starts it if it is new. It returns nil if the job was lost in a restart of
// the daemon.
func (s *Server) jobOf(ctx context.Context, ask HolderAsk, work holderWork) (*job, error) {
	s.jobs.mu.Lock()
	defer s.jobs.mu.Unlock()
	if j := s.jobs.all[ask.Token]; j != nil {
		return j, nil
	}
	switch {
	case !ask.Start:
		return nil, nil
	case work == nil:
		return nil, rpc.Refuse("%s does not know the request %q: it runs another version", s.Node, ask.Method)
	}
	for token, j := range s.jobs.all {
		if j.over(clock.Now(ctx)) {
			delete(s.jobs.all, token)
		}
	}
	if s.jobs.all == nil {
		s.jobs.all = map[string]*job{}
	}
	j := &job{news: make(chan struct{})}
	s.jobs.all[ask.Token] = j
	s.Go(func(daemon context.Context) {
		s.AwaitCurrent(daemon)
		result, err := work(context.WithValue(daemon, jobKey{}, j), ask.By, ask.Body, j.say)
		j.end(clock.Now(daemon), result, err)
	})
	return j, nil
}

func (j *job) tell(change func()) {
	j.mu.Lock()
	defer j.mu.Unlock()
	change()
	close(j.news)
	j.news = make(chan struct{})
}

func (j *job) say(text string) { j.tell(func() { j.said = append(j.said, text) }) }

func (j *job) end(now time.Time, result any, err error) {
	text, encodeErr := format1.Marshal(result)
	err = errors.Join(err, encodeErr)
	j.tell(func() {
		j.ended, j.result = now, text
		if err != nil {
			j.err = &rpc.Error{Code: rpc.CodeOf(err), Message: err.Error()}
		}
	})
}

// over reports whether the result has been kept long enough to be dropped.
func (j *job) over(now time.Time) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return !j.ended.IsZero() && now.Sub(j.ended) > holderKeeps
}

// answer returns the updates after the first `seen` messages, and a channel that is closed at the next update.
func (j *job) answer(seen int) (HolderAnswer, <-chan struct{}) {
	j.mu.Lock()
	defer j.mu.Unlock()
	a := HolderAnswer{Said: j.said[min(seen, len(j.said)):], Ended: !j.ended.IsZero(), Error: j.err}
	if a.Ended && a.Error == nil {
		a.Result = j.result
	}
	return a, j.news
}

// HolderOf returns the node that holds a service, or "" if none does. It returns an error if the holder is down,
// because that node may still write to the volume.
func (s *Server) HolderOf(service core.ServiceName) (core.NodeName, error) {
	state := s.Cluster.State()
	if state.Spec.Service(service) == nil {
		return "", NoService(service)
	}
	g := state.Services[service].Grant
	switch {
	case g == nil:
		return "", nil
	case state.Nodes[g.Node].State == core.NodeDown:
		return "", rpc.Refuse("service %q is held by %[2]s, which sends no heartbeats: `keepone fence %[2]s` first", service, g.Node)
	}
	return g.Node, nil
}
