package requests

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

// holderTest is an asking node and a holder. fault is called before each call reaches the holder; its
// error replaces the answer, and the call arrives all the same if arrives is true.
type holderTest struct {
	asks, holds *Server
	works       map[string]holderWork
	calls       int
	fault       func(call int) (arrives bool, err error)
}

func newHolderTest(t *testing.T, work holderWork) *holderTest {
	h := &holderTest{works: map[string]holderWork{"work": work}, fault: func(int) (bool, error) { return true, nil }}
	daemon := t.Context()
	start := func(f func(context.Context)) { go f(daemon) }
	h.holds = &Server{Node: "n1", Go: start}
	h.asks = &Server{Node: "n2", Token: func() string { return "t" }, Call: func(ctx context.Context, _ core.NodeName, _ string, req, resp any) error {
		h.calls++
		arrives, fault := h.fault(h.calls)
		if !arrives {
			return fault
		}
		answer, err := h.holds.answerWith(ctx, req.(HolderAsk), h.works)
		if err := errors.Join(fault, err); err != nil {
			return err
		}
		text, err := json.Marshal(answer)
		if err != nil {
			return err
		}
		return json.Unmarshal(text, resp)
	}}
	return h
}

func (h *holderTest) ask(ctx context.Context) (said []string, result int, err error) {
	result, err = Ask[int](ctx, h.asks, Caller{Name: "root"}, "n1", "work", 20, func(text string) { said = append(said, text) })
	return said, result, err
}

// TestAskHolder: the work is done once, also if answers are lost, and the caller gets each progress
// text once.
func TestAskHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := 0
		h := newHolderTest(t, onHolder(func(ctx context.Context, by string, in int, say func(string)) (int, error) {
			began++
			for _, text := range []string{"one", "two", "three"} {
				say(text + " for " + by)
				_ = clock.Pause(ctx, 10*time.Second)
			}
			return in + 1, nil
		}))
		h.fault = func(call int) (bool, error) {
			if call%3 == 1 {
				return true, &rpc.Error{Code: rpc.CodeUnknown, Message: "connection lost"}
			}
			return true, nil
		}
		said, result, err := h.ask(t.Context())
		if err != nil || result != 21 || began != 1 || strings.Join(said, ", ") != "one for root on n2, two for root on n2, three for root on n2" {
			t.Errorf("%q, %d, %v; began %d times", said, result, err, began)
		}
	})
}

// TestAskHolderFails: each failure ends the request in a bounded time with its reason.
func TestAskHolderFails(t *testing.T) {
	unreachable := &rpc.UnreachableError{Node: "n1", Err: errors.New("no route")}
	for name, c := range map[string]struct {
		fault func(h *holderTest, call int) (bool, error)
		want  string
		code  rpc.Code
	}{
		"the work fails":   {func(*holderTest, int) (bool, error) { return true, nil }, "no space", rpc.CodeRefused},
		"never reached":    {func(*holderTest, int) (bool, error) { return false, unreachable }, "n1 has not responded for 30s", rpc.CodeUnknown},
		"another version":  {func(h *holderTest, _ int) (bool, error) { h.works = nil; return true, nil }, `does not know the request "work"`, rpc.CodeRefused},
		"daemon restarted": {func(h *holderTest, _ int) (bool, error) { h.holds.jobs.all = nil; return true, nil }, "has restarted", rpc.CodeUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHolderTest(t, func(ctx context.Context, _ string, _ json.RawMessage, _ func(string)) (any, error) {
					_ = clock.Pause(ctx, 5*time.Second)
					return nil, rpc.Refuse("no space")
				})
				h.fault = func(call int) (bool, error) { return c.fault(h, call) }
				began := time.Now()
				_, _, err := h.ask(t.Context())
				if err == nil || !strings.Contains(err.Error(), c.want) || rpc.CodeOf(err) != c.code || time.Since(began) > time.Minute {
					t.Errorf("after %s: %v", time.Since(began), err)
				}
			})
		})
	}
}

// TestHolderKeepsResult: a result is forgotten once no caller can ask for it.
func TestHolderKeepsResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHolderTest(t, func(context.Context, string, json.RawMessage, func(string)) (any, error) { return 1, nil })
		tokens := []string{"c", "b", "a"}
		h.asks.Token = func() string {
			token := tokens[len(tokens)-1]
			tokens = tokens[:len(tokens)-1]
			return token
		}
		for _, c := range []struct {
			after time.Duration
			kept  int
		}{{0, 1}, {time.Minute, 2}, {holderKeeps, 2}} {
			time.Sleep(c.after)
			if _, _, err := h.ask(t.Context()); err != nil || len(h.holds.jobs.all) != c.kept {
				t.Errorf("after %s: %d results, %v", c.after, len(h.holds.jobs.all), err)
			}
		}
	})
}

// TestHolderOf: only a node that certainly can't write is passed over.
func TestHolderOf(t *testing.T) {
	state := core.State{
		Spec:  core.Spec{Services: []core.ServiceSpec{{Name: "one"}, {Name: "two"}, {Name: "free"}}},
		Nodes: map[core.NodeName]core.Node{"n1": {}, "n2": {State: core.NodeDown}},
		Services: map[core.ServiceName]core.Service{
			"one": {Grant: &core.Grant{Node: "n1"}}, "two": {Grant: &core.Grant{Node: "n2"}}, "free": {},
		},
	}
	s := &Server{Cluster: requeststest.Fixed{Has: state}}
	for service, want := range map[core.ServiceName]string{"one": "n1", "free": "", "two": "keepone fence n2", "typo": "no service"} {
		holder, err := s.HolderOf(service)
		if got := string(holder); err == nil && got != want || err != nil && (want == "" || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %q, %v, want %q", service, got, err, want)
		}
	}
}
