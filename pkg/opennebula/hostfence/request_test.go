package hostfence

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// TestHundredRequestsOneOrder: equal requests at the same time are one committed request and one
// order, also for a host that does not run keepone.
func TestHundredRequestsOneOrder(t *testing.T) {
	for _, host := range []string{"c", "kvm7.example.org"} {
		synctest.Test(t, func(t *testing.T) {
			l := accesstest.NewLed(t, core.Level)
			l.Silent["c"] = true
			s := front(l, "b", true, nil)
			l.Run(func(ctx context.Context) {
				var all sync.WaitGroup
				for range 100 {
					all.Go(func() {
						answer, err := s.FenceHost(ctx, "one", host, requeststest.Silently)
						if err != nil || answer.State != core.RequestDone || !strings.Contains(answer.Text, "off twice") {
							t.Errorf("%s: %+v, %v", host, answer, err)
						}
					})
				}
				all.Wait()
				for range 100 {
					if answer, err := s.FenceHost(ctx, "one", host, requeststest.Silently); err != nil || answer.State != core.RequestDone {
						t.Errorf("%s once more: %+v, %v", host, answer, err)
					}
				}
			})
			if state := l.State(); len(state.Requests) != 1 || len(state.Fences) != 1 || state.Fences[0].Attempt != 1 || l.Refusals[core.RequestHostFence] != 0 {
				t.Errorf("%s: %d requests, %d refused, fences %+v", host, len(state.Requests), l.Refusals[core.RequestHostFence], state.Fences)
			}
		})
	}
}

// TestFenceHostAnswers: the answer is what the log of the hook shows.
func TestFenceHostAnswers(t *testing.T) {
	for name, c := range map[string]struct {
		host    string
		prepare func(*accesstest.Led)
		want    core.RequestState // empty: refused before it was committed
		says    string
	}{
		"healthy":              {"c.example.org", nil, core.RequestRefused, "c is not fenced: keepone receives its heartbeats"},
		"dead":                 {"c", func(l *accesstest.Led) { l.Silent["c"] = true }, core.RequestDone, "c is fenced: off twice"},
		"dead with its BMC":    {"c", func(l *accesstest.Led) { l.Silent["c"], l.DeadBMCs = true, true }, core.RequestFailed, "c is not fenced: bmc: no answer. Its virtual machines stay as they are. Fix the cause, or make sure that c is off"},
		"outside, dead BMC":    {"kvm7.example.org", func(l *accesstest.Led) { l.DeadBMCs = true }, core.RequestFailed, "kvm7 is not fenced: bmc: no answer. Its virtual machines stay as they are. Fix the cause, then"},
		"outside":              {"kvm7.example.org", nil, core.RequestDone, "kvm7 is fenced: off twice"},
		"unknown":              {"kvm8", nil, "", `does not know the host "kvm8"`},
		"the front-end's node": {"b", func(l *accesstest.Led) { l.Silent["b"] = true }, "", "b is not fenced, because it runs the front-end that requested the fence"},
		"in maintenance mode": {"c", func(l *accesstest.Led) {
			l.Apply(core.AddRequest{RequestKind: core.RequestMaintenance, For: time.Hour})
		}, "", "maintenance mode"},
		"the service has left": {"c", func(l *accesstest.Led) { g := *l.Has.Services["one"].Grant; g.Node = "a"; l.Grant(&g) }, "", "one is leaving b"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := accesstest.NewLed(t, core.Level)
				if c.prepare != nil {
					c.prepare(l)
				}
				l.Run(func(ctx context.Context) {
					answer, err := front(l, "b", true, nil).FenceHost(ctx, "one", c.host, requeststest.Silently)
					if err != nil {
						answer.Text = err.Error()
					}
					if answer.State != c.want || !strings.Contains(answer.Text, c.says) {
						t.Errorf("%s %q", answer.State, answer.Text)
					}
				})
			})
		})
	}
}

// TestFenceHostAfterFailover: the front-end's next holder follows the request of the last one.
func TestFenceHostAfterFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := accesstest.NewLed(t, core.Level)
		l.Silent["c"] = true
		l.Apply(core.AddRequest{RequestKind: core.RequestHostFence, Service: "one", Node: "c", Token: "of the last holder", By: "front-end one"})
		l.Run(func(ctx context.Context) {
			if answer, err := front(l, "b", true, nil).FenceHost(ctx, "one", "c", requeststest.Silently); err != nil || answer.State != core.RequestDone {
				t.Errorf("%+v, %v", answer, err)
			}
		})
		if n := len(l.State().Requests); n != 1 {
			t.Errorf("%d requests", n)
		}
	})
}

// TestLeaderLostAfterCommit: the leader commits the request, and is lost before it can confirm that. The
// caller follows this request.
func TestLeaderLostAfterCommit(t *testing.T) {
	for _, host := range []string{"c", "kvm7.example.org"} {
		synctest.Test(t, func(t *testing.T) {
			l := accesstest.NewLed(t, core.Level)
			l.Silent["c"], l.LosesAnswer = true, true
			l.Run(func(ctx context.Context) {
				if answer, err := front(l, "b", true, nil).FenceHost(ctx, "one", host, func(text string) {
					if strings.Contains(text, "not fenced yet") {
						t.Errorf("%s: said %q", host, text)
					}
				}); err != nil || answer.State != core.RequestDone {
					t.Errorf("%s: %+v, %v", host, answer, err)
				}
			})
			if state := l.State(); len(state.Requests) != 1 || len(state.Fences) != 1 {
				t.Errorf("%s: %d requests, %d fences", host, len(state.Requests), len(state.Fences))
			}
		})
	}
}

// A leader that has just started continues cluster time at the last commit, however long ago that was.
func TestOldResponseIsNotRepeatedWhenClusterTimeGoesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := accesstest.NewLed(t, core.Level)
		closed, began := l.Now(), time.Now()
		l.Has.Requests = []core.Request{{Token: "1", State: core.RequestDone, Closed: closed}}
		l.Has.History = []core.Event{{Kind: core.EventRequest, At: closed, Wall: began}}
		fence := &hostFence{token: "1", ended: make(chan struct{}), at: began}
		close(fence.ended)

		if fence.isOver(l, "kvm7", began.Add(answerValid)) {
			t.Error("a fresh response is not repeated")
		}
		if !fence.isOver(l, "kvm7", began.Add(time.Minute)) {
			t.Error("a response is repeated after a minute")
		}
	})
}

// TestRefusalIsRepeated: a container that repeats a request in a loop writes little to the log. The request is
// made again when it could succeed.
func TestRefusalIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := accesstest.NewLed(t, core.Level)
		l.Apply(core.AddRequest{RequestKind: core.RequestMaintenance, For: time.Hour})
		s := front(l, "b", true, nil)
		l.Run(func(ctx context.Context) {
			var all sync.WaitGroup
			for range 100 {
				all.Go(func() {
					if answer, err := s.FenceHost(ctx, "one", "kvm7.example.org", requeststest.Silently); err == nil {
						t.Errorf("%+v", answer)
					}
				})
			}
			all.Wait()
			if n := l.Refusals[core.RequestHostFence]; n != 1 {
				t.Errorf("%d requests", n)
			}
			l.Apply(core.AddRequest{RequestKind: core.RequestMaintenanceOff})
			time.Sleep(answerValid)
			if answer, err := s.FenceHost(ctx, "one", "kvm7.example.org", requeststest.Silently); err != nil || answer.State != core.RequestDone {
				t.Errorf("after maintenance mode: %+v, %v", answer, err)
			}
		})
	})
}

// TestAnswerExpires: an answer is repeated only for a moment. The host may have been switched on since.
func TestAnswerExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := accesstest.NewLed(t, core.Level)
		s := front(l, "b", true, nil)
		l.Run(func(ctx context.Context) {
			for range 2 {
				if answer, err := s.FenceHost(ctx, "one", "kvm7.example.org", requeststest.Silently); err != nil || answer.State != core.RequestDone {
					t.Errorf("%+v, %v", answer, err)
				}
				time.Sleep(answerValid + time.Second)
			}
		})
		if state := l.State(); len(state.Fences) != 2 {
			t.Errorf("%d fences", len(state.Fences))
		}
	})
}

// TestHostStateWithoutLeader: only a leader knows whether a fenced node runs again.
func TestHostStateWithoutLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := accesstest.NewLed(t, core.Level)
		l.NoLeader = true
		s := front(l, "b", true, nil)
		if is, err := s.HostState(t.Context(), "one", "c"); err == nil {
			t.Errorf("%+v", is)
		}
		if all, err := s.HostStates(t.Context()); err == nil {
			t.Errorf("%+v", all)
		}
	})
}

// TestFenceHostWithoutLeader: the request waits for a leader until its time limit.
func TestFenceHostWithoutLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := accesstest.NewLed(t, core.Level)
		l.Silent["c"], l.NoLeader = true, true
		s := front(l, "b", true, nil)
		began := time.Now()
		if answer, err := s.FenceHost(t.Context(), "one", "c", requeststest.Silently); err == nil || time.Since(began) > hostFenceTimeout+10*time.Second {
			t.Errorf("%+v after %s", answer, time.Since(began))
		}
		time.AfterFunc(10*time.Second, func() { l.Lock(); defer l.Unlock(); l.NoLeader = false })
		l.Run(func(ctx context.Context) {
			if answer, err := s.FenceHost(ctx, "one", "c", requeststest.Silently); err != nil || answer.State != core.RequestDone {
				t.Errorf("%+v, %v", answer, err)
			}
		})
	})
}

// TestHostStates: a host without keepone counts as fenced only while its BMC reports off.
func TestHostStates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := accesstest.NewLed(t, core.Level)
		l.Silent["c"] = true
		l.Run(func(ctx context.Context) {
			for _, host := range []string{"c", "kvm7.example.org"} {
				if is, err := front(l, "b", true, nil).HostState(ctx, "one", host); err != nil || is.Fenced {
					t.Errorf("%s before its fence: %+v, %v", host, is, err)
				}
				if answer, err := front(l, "b", true, nil).FenceHost(ctx, "one", host, requeststest.Silently); err != nil || answer.State != core.RequestDone {
					t.Fatalf("%s: %+v, %v", host, answer, err)
				}
			}
			for name, c := range map[string]struct {
				server *Server
				fenced string
			}{
				"both off":              {front(l, "b", true, nil), "c kvm7"},
				"switched on since":     {front(l, "b", false, nil), ""},
				"the BMC has no answer": {front(l, "b", false, errors.New("no answer")), "c"},
			} {
				var fenced []string
				states, err := c.server.HostStates(ctx)
				if err != nil {
					t.Fatal(err)
				}
				for _, is := range states {
					if is.Fenced {
						fenced = append(fenced, string(is.Name))
					}
				}
				if got := strings.Join(fenced, " "); got != c.fenced {
					t.Errorf("%s: %q are fenced", name, got)
				}
			}
			l.Lock()
			l.Silent["c"] = false
			l.Unlock()
			if is, err := front(l, "b", true, nil).HostState(ctx, "one", "c"); err != nil || is.Fenced {
				t.Errorf("heard again: %+v, %v", is, err)
			}
		})
	})
}
