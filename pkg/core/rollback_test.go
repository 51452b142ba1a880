package core

import (
	"errors"
	"strings"
	"testing"
)

var rollback = AddRequest{RequestKind: RequestRollback, Service: "one", Token: "back"}

// TestRollback: the holder releases the service and gets it again. The request is done when the
// service answers under the new grant.
func TestRollback(t *testing.T) {
	s := testState(t, rollback)
	released := decided[Release](s, online(s, "a"))
	if len(released) != 1 || released[0].To != "b" || released[0].Cause != CauseStart {
		t.Fatalf("released %+v", released)
	}
	s = apply(t, s, released[0])
	s = apply(t, s, vacate)
	granted := decided[GrantService](s, online(s, "a"))
	if len(granted) == 0 || granted[0].Node != "b" {
		t.Fatalf("granted %+v", granted)
	}
	s = apply(t, s, granted[0])
	if answers := decided[AnswerRequest](s, online(s, "a")); len(answers) > 0 || !s.RollsBack("one") {
		t.Errorf("answered before the service does: %+v", answers)
	}
	s = apply(t, s, Started{Service: "one", Epoch: 2, BootID: "b1", Run: 1})
	answers := decided[AnswerRequest](s, online(s, "a"))
	if len(answers) != 1 || answers[0].State != RequestDone || !strings.Contains(answers[0].Answer, "responds on b") {
		t.Fatalf("answered %+v", answers)
	}
	if s = apply(t, s, answers[0]); s.RollsBack("one") {
		t.Error("it is not over")
	}
}

// TestRollbackEnds: a stop replaces the rollback, and only one request at a time moves a service.
func TestRollbackEnds(t *testing.T) {
	s := testState(t, rollback)
	if _, err := Apply(s, Entry{At: s.Now, Command: switchover}); !errors.Is(err, ErrRefused) {
		t.Errorf("a switchover meanwhile: %v", err)
	}
	s = apply(t, s, AddRequest{RequestKind: RequestStop, Service: "one"})
	if s.RollsBack("one") {
		t.Error("a stopped service is still rolled back")
	}
	if answers := decided[AnswerRequest](s, online(s, "a")); len(answers) == 0 || answers[0].State != RequestFailed {
		t.Errorf("answered %+v", answers)
	}
}

// TestRollbackHasTimeWhileItMakesProgress: neither the start nor the request ends while the holder
// reports progress, however long that takes. Without progress the usual limits apply. That is so with
// and without a request, because any start may have to complete a rollback.
func TestRollbackHasTimeWhileItMakesProgress(t *testing.T) {
	for _, requested := range []bool{true, false} {
		s := testState(t)
		if requested {
			s = testState(t, rollback, Release{Service: "one", Epoch: 1, Cause: CauseStart, To: "b"}, vacate,
				GrantService{Service: "one", Node: "b", BootID: "b1", Expect: 1, Cause: CauseStart})
		}
		g := *s.Services["one"].Grant
		s.Services["one"].Grant.Phase, s.Services["one"].Grant.Since = PhaseStarting, s.Now
		spec := s.Spec.Service("one")
		note := NoteRollback{Service: "one", Epoch: g.Epoch, BootID: g.BootID}
		for note.Percent = range 99 {
			s.Now = s.Now.Add(spec.StartLimit)
			if ended := endings(s); len(ended) > 0 {
				t.Fatalf("requested %t: at %d %%: %+v", requested, note.Percent, ended)
			}
			s = apply(t, s, note)
		}
		if !s.Services["one"].Rollback.Unfinished() {
			t.Errorf("requested %t: the rollback counts as complete", requested)
		}
		s.Now = s.Now.Add(spec.startTimeout(1) + 1)
		if ended := endings(s); len(ended) != 1 {
			t.Errorf("requested %t: without progress: %+v", requested, ended)
		}
		s.Now = s.Now.Add(spec.StopLimit + releaseMargin + moveMargin)
		if answers := decided[AnswerRequest](s, online(s, "a")); requested != (len(answers) == 1 && answers[0].State == RequestFailed) {
			t.Errorf("requested %t: without progress the answers are %+v", requested, answers)
		}
		s = apply(t, s, Started{Service: "one", Epoch: g.Epoch, BootID: g.BootID, Run: 1})
		if s.Services["one"].Rollback.Unfinished() {
			t.Errorf("requested %t: the rollback does not count as complete", requested)
		}
		if _, err := Apply(s, Entry{Command: note}); !errors.Is(err, ErrStale) {
			t.Errorf("progress after the start: %v", err)
		}
	}
	s := testState(t)
	s.Level = levelOperations - 1
	if _, err := Apply(s, Entry{Command: NoteRollback{Service: "one", Epoch: 1, BootID: "a1"}}); !errors.Is(err, ErrLevel) {
		t.Errorf("below its level: %v", err)
	}
}

// endings returns what would end the start of a service or its request.
func endings(s State) (all []Command) {
	for _, c := range decided[Release](s, online(s, "a")) {
		all = append(all, c)
	}
	for _, c := range decided[AnswerRequest](s, online(s, "a")) {
		all = append(all, c)
	}
	return all
}
