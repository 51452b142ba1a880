package power

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
	"github.com/keepone-ha/keepone/pkg/volume"
)

// upgradeSite is a cluster in the step start-services, with an unfinished upgrade of the service one.
type upgradeSite struct {
	*requeststest.Led
	t          *testing.T
	controller *Controller
	shutdown   *plan.Shutdown
	leads      bool
	rollbacks  []volume.RollbackRequest
	refusal    error // of rollbacks
}

func newUpgradeSite(t *testing.T, row volume.UnfinishedUpgrade) *upgradeSite {
	s := &upgradeSite{Led: requeststest.NewLed(t, core.Level), t: t, leads: true}
	s.shutdown = &plan.Shutdown{Began: time.Now(), Step: plan.StepServices}
	server := &requests.Server{Node: "a", Cluster: s.Led, Log: slog.New(slog.DiscardHandler)}
	requests.Handle(server, volume.MethodRollback, rpc.AccessChange,
		func(_ context.Context, _ requests.Caller, ask volume.RollbackRequest, _ func(any) error) (volume.RolledBack, error) {
			s.rollbacks = append(s.rollbacks, ask)
			if s.refusal == nil {
				s.requestRollback()
			}
			return volume.RolledBack{}, s.refusal
		})
	s.controller = &Controller{Daemon: &step.Daemon{Server: server, Leads: func() bool { return s.leads }}}
	row.Operation = "token"
	row.Snapshot = "before"
	s.record(row)
	return s
}

func (s *upgradeSite) record(row volume.UnfinishedUpgrade) {
	state := s.State()
	put, err := volume.UnfinishedUpgrades.Put(&state, "one", row)
	if err != nil {
		s.t.Fatal(err)
	}
	s.Apply(put)
}

func (s *upgradeSite) edit(change func(*core.Service)) {
	svc := s.Has.Services["one"]
	change(&svc)
	s.Has.Services["one"] = svc
}

// stop does what the shutdown has done to the service.
func (s *upgradeSite) stop() {
	s.edit(func(svc *core.Service) { svc.Stopped, svc.Grant = true, nil })
	s.shutdown.Services = []core.ServiceName{"one"}
}

func (s *upgradeSite) attend() {
	s.Apply(core.BeginOperation{OperationKind: core.OperationUpgrade, Service: "one", Node: "c", Token: "token"})
}

func (s *upgradeSite) requestRollback() {
	s.Apply(core.AddRequest{RequestKind: core.RequestRollback, Service: "one"})
}

func (s *upgradeSite) answerRollback(answer core.RequestState) {
	s.Apply(core.AnswerRequest{Request: s.Has.Services["one"].Move.Request, State: answer})
}

// failStarts lets the service fail at these times, relative to now.
func (s *upgradeSite) failStarts(times ...time.Duration) {
	s.edit(func(svc *core.Service) {
		svc.Grant.Phase = core.PhaseFailed
		for _, at := range times {
			svc.Failures = append(svc.Failures, core.Failure{Node: "b", At: s.Has.Now.Add(at)})
		}
	})
}

// poll polls until the step has no more to record.
func (s *upgradeSite) poll() step.Result {
	for range 3 {
		state := s.State()
		if result := s.controller.finishUpgrades(s.t.Context(), poll{state: &state, shutdown: s.shutdown}); result.Outcome != step.Recorded {
			return result
		}
	}
	s.t.Fatal("the step records without end")
	return step.Result{}
}

func (s *upgradeSite) hasRow() bool {
	state := s.State()
	return len(unfinishedUpgrades(&state)) > 0
}

func (s *upgradeSite) newestEvent() string { return s.Has.History[len(s.Has.History)-1].Reason }

func TestWhatTheStartDoesWithAnUpgrade(t *testing.T) {
	auto := volume.UnfinishedUpgrade{AutoRollback: true}
	applied := volume.UnfinishedUpgrade{AutoRollback: true, Applied: true}
	longAgo := func(s *upgradeSite) { s.shutdown.Began = time.Now().Add(-time.Hour) }
	const rollsBack, waits, goesOn = "rolls back", "waits", "goes on"
	for _, c := range []struct {
		name    string
		row     volume.UnfinishedUpgrade
		prepare func(*upgradeSite)
		want    string
		note    string // empty: the row stays
	}{
		{"interrupted", auto, func(s *upgradeSite) { s.stop(); longAgo(s) }, rollsBack, ""},
		{"no automatic rollback", volume.UnfinishedUpgrade{}, (*upgradeSite).stop, goesOn, "may be half upgraded. To return to the state before the upgrade: `keepone volume rollback one --to before`"},
		{"stopped by an operator", auto, func(s *upgradeSite) { s.stop(); s.shutdown.Services = nil }, goesOn, ""},
		{"its node has not given up", auto, func(s *upgradeSite) { s.attend(); s.stop() }, waits, ""},
		{"taken back, the command runs", auto, (*upgradeSite).attend, goesOn, ""},
		{"taken back, the command has failed", auto, func(*upgradeSite) {}, rollsBack, ""},
		{"taken back long ago", auto, longAgo, goesOn, "may be half upgraded"},
		{"taken back long ago, the service fails", auto, func(s *upgradeSite) { longAgo(s); s.failStarts() }, rollsBack, ""},
		{"still stopping, long ago", auto, func(s *upgradeSite) {
			longAgo(s)
			s.edit(func(svc *core.Service) { svc.Stopped = true })
			s.shutdown.Services = []core.ServiceName{"one"}
		}, rollsBack, ""},
		{"its rollback was begun", auto, func(s *upgradeSite) {
			s.stop()
			s.edit(func(svc *core.Service) { svc.Rollback = core.Rollback{At: 1, Percent: 40} })
		}, goesOn, "the start completes"},
		{"other requests are done", auto, func(s *upgradeSite) {
			s.requestRollback()
			s.answerRollback(core.RequestDone)
			s.record(volume.UnfinishedUpgrade{Operation: "token", Snapshot: "before", AutoRollback: true})
			later := s.Has.Now.Add(time.Second)
			s.Has.Requests = append(s.Has.Requests,
				core.Request{Kind: core.RequestStop, Service: "one", At: later, State: core.RequestDone},
				core.Request{Kind: core.RequestRollback, Service: "two", At: later, State: core.RequestDone})
			s.stop()
		}, rollsBack, ""},
		{"its node has reported the failure after the rollback", auto, func(s *upgradeSite) {
			began := s.Has.Now
			s.requestRollback()
			s.answerRollback(core.RequestDone)
			s.record(volume.UnfinishedUpgrade{Operation: "token", Snapshot: "before", AutoRollback: true, Began: began, Reported: true})
			s.stop()
		}, goesOn, "which is rolled back"},
		{"rolled back at the time of the row's change", auto, func(s *upgradeSite) {
			rollback := core.Request{Kind: core.RequestRollback, Service: "one", At: s.Has.Now, State: core.RequestDone}
			s.Has.Requests = append(s.Has.Requests, rollback)
			s.stop()
		}, goesOn, "which is rolled back"},
		{"applied, not started", applied, func(s *upgradeSite) { s.failStarts(time.Second, time.Second); s.stop() }, goesOn, ""},
		{"applied, starting", applied, func(s *upgradeSite) { s.failStarts(-time.Minute, time.Second) }, goesOn, ""},
		{"applied, between holders", applied, func(s *upgradeSite) { s.edit(func(svc *core.Service) { svc.Grant = nil }) }, goesOn, ""},
		{"applied, running", applied, func(*upgradeSite) {}, goesOn, "after its command had succeeded"},
		{"applied, fails to start", applied, func(s *upgradeSite) { s.failStarts(time.Second, time.Second) }, rollsBack, ""},
	} {
		s := newUpgradeSite(t, c.row)
		c.prepare(s)
		got := waits
		if s.poll().IsDone() {
			got = goesOn
		} else if slices.Equal(s.rollbacks, []volume.RollbackRequest{{Service: "one", To: "before", NoWait: true}}) {
			got = rollsBack
		}
		notes := strings.Join(s.shutdown.Notes, "\n")
		if got != c.want || s.hasRow() != (c.note == "") || (notes == "") != (c.note == "") || !strings.Contains(notes, c.note) {
			t.Errorf("%s: the start %s, expected: %s. Row: %t. Notes: %q", c.name, got, c.want, s.hasRow(), notes)
		}
		if c.note != "" && s.newestEvent() != notes {
			t.Errorf("%s: the history ends with %q", c.name, s.newestEvent())
		}
	}
}

func TestTheRollbackOfAnUpgradeIsRepeatedUntilItSucceeds(t *testing.T) {
	s := newUpgradeSite(t, volume.UnfinishedUpgrade{AutoRollback: true})
	s.stop()
	expect := func(when, reason string, rollbacks int) {
		t.Helper()
		if result := s.poll(); result.IsDone() != (reason == "") || !strings.Contains(result.Reason, reason) || len(s.rollbacks) != rollbacks {
			t.Fatalf("%s: %+v after %d rollbacks", when, result, len(s.rollbacks))
		}
	}
	s.refusal = errors.New("no such snapshot")
	expect("refused", "one is half upgraded, and its rollback to snapshot before fails: no such snapshot", 1)
	s.refusal = nil
	expect("accepted", "is being rolled back", 2)
	expect("running", "is being rolled back", 2)
	if len(s.shutdown.Services) > 0 {
		t.Error("an operator's stop would be undone")
	}
	s.answerRollback(core.RequestFailed)
	expect("failed", "is being rolled back", 3)
	s.answerRollback(core.RequestDone)
	expect("done", "", 3)
	if s.hasRow() || !strings.Contains(fmt.Sprint(s.shutdown.Notes), "rolled back to snapshot before") {
		t.Errorf("row: %t, notes: %q", s.hasRow(), s.shutdown.Notes)
	}
}

func TestOtherServicesStartBeforeARollback(t *testing.T) {
	s := newUpgradeSite(t, volume.UnfinishedUpgrade{AutoRollback: true})
	s.stop()
	s.Has.Services["two"] = core.Service{Name: "two", Stopped: true}
	s.shutdown.Services = []core.ServiceName{"one", "two"}
	if !s.poll().IsDone() || !slices.Equal(s.shutdown.Services, []core.ServiceName{"two", "one"}) || len(s.rollbacks) > 0 {
		t.Errorf("order of the starts: %v, rollbacks: %v", s.shutdown.Services, s.rollbacks)
	}
	s.Has.Services["two"] = core.Service{Name: "two"}
	if s.poll().IsDone() || len(s.rollbacks) != 1 {
		t.Errorf("two is started, rollbacks: %v", s.rollbacks)
	}
}

func TestAbandonedUpgradesAreForgotten(t *testing.T) {
	inShutdown := func(s *upgradeSite) {
		state := s.State()
		put, _ := plan.PowerTable.Put(&state, plan.Key, plan.Power{Order: s.shutdown})
		s.Apply(put)
	}
	for _, c := range []struct {
		name    string
		row     volume.UnfinishedUpgrade
		prepare func(*upgradeSite)
		stays   bool
		event   string
	}{
		{name: "its node is lost", prepare: func(*upgradeSite) {}, event: "was interrupted"},
		{name: "its node is lost after the command", row: volume.UnfinishedUpgrade{Applied: true}, prepare: func(*upgradeSite) {}, event: "has succeeded"},
		{name: "its node has reported the failure", row: volume.UnfinishedUpgrade{Reported: true}, prepare: func(*upgradeSite) {}},
		{name: "rolled back", prepare: func(s *upgradeSite) { s.requestRollback(); s.answerRollback(core.RequestDone) }},
		{name: "being rolled back", prepare: (*upgradeSite).requestRollback, stays: true},
		{name: "running", prepare: (*upgradeSite).attend, stays: true},
		{name: "in a shutdown", prepare: inShutdown, stays: true},
		{name: "on a follower", prepare: func(s *upgradeSite) { s.leads = false }, stays: true},
	} {
		s := newUpgradeSite(t, c.row)
		c.prepare(s)
		events := len(s.Has.History)
		if state := s.State(); hasAbandonedUpgrade(&state) {
			s.controller.forgetUpgrades(t.Context(), &state)
		}
		if s.hasRow() != c.stays || (len(s.Has.History) > events) != (c.event != "") || !strings.Contains(s.newestEvent(), c.event) {
			t.Errorf("%s: row: %t, newest event: %q", c.name, s.hasRow(), s.newestEvent())
		}
	}
}

func TestLeaderRollsBackAnUpgradeThatHasLostItsNode(t *testing.T) {
	failed := volume.UnfinishedUpgrade{AutoRollback: true}
	for name, c := range map[string]struct {
		row       volume.UnfinishedUpgrade
		age       time.Duration
		prepare   func(*upgradeSite)
		rollbacks int
	}{
		"during its command":         {row: failed, age: time.Hour, rollbacks: 1},
		"with --keep-failed":         {},
		"after its command":          {row: volume.UnfinishedUpgrade{AutoRollback: true, Applied: true}},
		"its operator was told":      {row: volume.UnfinishedUpgrade{AutoRollback: true, Reported: true}},
		"long ago":                   {row: failed, age: 24 * time.Hour},
		"refused for too long":       {row: volume.UnfinishedUpgrade{AutoRollback: true, TakenOver: true}, age: time.Hour},
		"an operator has stopped it": {row: failed, prepare: (*upgradeSite).stop},
		"in maintenance mode":        {row: failed, prepare: func(s *upgradeSite) { s.Has.Maintenance.On = true }},
	} {
		s := newUpgradeSite(t, c.row)
		if c.prepare != nil {
			c.prepare(s)
		}
		for range 4 {
			row := s.Has.Tables[volume.UnfinishedUpgrades.Name]["one"]
			if s.hasRow() {
				row.Wall = time.Now().Add(-c.age)
				s.Has.Tables[volume.UnfinishedUpgrades.Name]["one"] = row
			}
			c.age = 0
			state := s.State()
			s.controller.forgetUpgrades(t.Context(), &state)
			if state = s.State(); state.RollsBack("one") {
				s.answerRollback(core.RequestFailed) // it must not be repeated
			}
		}
		if len(s.rollbacks) != c.rollbacks || s.hasRow() {
			t.Errorf("%s: rollbacks %v, row %t", name, s.rollbacks, s.hasRow())
		}
	}
}
