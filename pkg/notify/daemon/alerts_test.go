package daemon

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/notify"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

var kindFan = status.Declare(status.Kind{ID: "fan", Title: "A fan has stopped", Rank: status.RankAtRisk, After: time.Minute})

// site is a cluster with a check of the fan of node a.
type site struct {
	t        *testing.T
	snapshot api.Snapshot
	recorder AlertRecorder
	received uint64

	rank     status.Rank
	isBroken bool
	isSilent bool
}

func newSite(t *testing.T) *site {
	s := &site{t: t, snapshot: statustest.Healthy(), rank: status.RankAtRisk, received: 1}
	s.snapshot.State.Level, s.snapshot.State.NextID = core.OldestLevel, 1
	s.snapshot.Facts.View.Settled = true
	s.snapshot.Facts.View.Voters = s.snapshot.State.NodeNames()
	s.recorder.Features = []status.Feature{{Problems: s.checkFan}}
	return s
}

func (s *site) checkFan(_ api.Snapshot, _ status.Status, list *status.Problems) {
	if s.isBroken && !s.isSilent {
		list.AddAs(s.rank, status.Finding{Kind: kindFan, Subject: status.AboutNode("a"), Title: status.Its("fan \u202e1 has stopped"), Steps: []string{"replace it"}})
	}
	if s.isSilent {
		list.CannotTell(kindFan)
	}
}

// wantAfter lets time pass, and checks the beginning of the next notification. An empty text means none.
func (s *site) wantAfter(d time.Duration, want string) {
	s.t.Helper()
	for range d / interval {
		s.snapshot.Facts.Now = s.snapshot.Facts.Now.Add(interval)
		commands, err := s.recorder.due(s.snapshot)
		for _, command := range commands {
			s.snapshot.State, err = core.Apply(s.snapshot.State, core.Entry{At: s.snapshot.Facts.Now, Command: command})
		}
		if err != nil {
			s.t.Fatal(err)
		}
	}
	view := func() core.View { return s.snapshot.Facts.View }
	m, _ := notify.Next(s.snapshot.State, view, s.snapshot.Facts.Now, core.NotifySpec{Severity: core.SeverityWarning}, notify.Delivery{Event: s.received})
	s.received = s.snapshot.State.NextID
	got := strings.TrimSpace(fmt.Sprintln(m.Severity, m.Title, m.Text))
	if !strings.HasPrefix(got, want) || (want == "") != (got == "") {
		s.t.Errorf("got %q, want %q", got, want)
	}
}

const (
	justOver = time.Minute + interval
	warning  = "warning demo: A fan has stopped a: its fan \ufffd1 has stopped. The front-end runs on a. Replace it."
	resolved = "info demo: Resolved: A fan has stopped"
)

func TestOneDeclarationGivesTheCardAndBothNotifications(t *testing.T) {
	s := newSite(t)
	s.isBroken = true
	if _, has := status.NewStatus(s.snapshot, s.recorder.Features).Card("fan/a"); !has {
		t.Error("the status has no card")
	}
	s.wantAfter(time.Minute, "")
	s.wantAfter(interval, warning)
	s.recorder.since = nil // another node leads
	s.wantAfter(3*time.Minute, "")
	s.rank = status.RankServiceDown
	s.wantAfter(justOver, "critical demo: A fan has stopped")
	s.isBroken = false
	s.wantAfter(justOver, resolved)
}

func TestMissingReportIsNoRecovery(t *testing.T) {
	s := newSite(t)
	s.isBroken = true
	s.wantAfter(justOver, warning)
	s.isSilent = true
	s.wantAfter(5*time.Minute, "")
}

func TestReturningProblemMustLastLonger(t *testing.T) {
	s := newSite(t)
	for _, extra := range []time.Duration{0, time.Minute, 3 * time.Minute} {
		s.isBroken = true
		s.wantAfter(time.Minute+extra, "")
		s.wantAfter(interval, warning)
		s.isBroken = false
		s.wantAfter(justOver, resolved)
	}
	s.snapshot.Facts.Now = s.snapshot.Facts.Now.Add(flapWindow)
	s.wantAfter(interval, "")
	s.isBroken = true
	s.wantAfter(justOver, warning)
}

// A kind needs no code of its own for a notification.
func TestLastingProblemOfAnyKindIsNotified(t *testing.T) {
	s := newSite(t)
	setDaemon := func(isUp bool) {
		view := s.snapshot.Facts.View.Nodes["w"]
		view.Daemon = isUp
		s.snapshot.Facts.View.Nodes["w"] = view
	}
	setDaemon(false)
	s.wantAfter(9*time.Minute, "")
	s.wantAfter(2*time.Minute, "warning demo: keeponed does not work on a node")
	setDaemon(true)
	s.wantAfter(11*time.Minute, "info demo: Resolved: keeponed does not work on a node")
}

func TestProblemOfALostNodeNeitherBeginsNorEnds(t *testing.T) {
	setState := func(s *site, state core.NodeState) {
		node := s.snapshot.State.Nodes["a"]
		node.State = state
		s.snapshot.State.Nodes["a"] = node
	}
	s := newSite(t)
	s.isBroken = true
	setState(s, core.NodeDown)
	s.wantAfter(2*time.Minute, "")
	setState(s, core.NodeOnline)
	s.wantAfter(2*time.Minute, "warning demo: A fan has stopped")
	s.isBroken = false
	setState(s, core.NodeDown)
	s.wantAfter(2*time.Minute, "")
}
