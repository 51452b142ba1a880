package core

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// managedTestState returns testState under Pacemaker. Service one is vacated.
func managedTestState(t *testing.T, more ...Command) State {
	t.Helper()
	s := testState(t, vacate)
	s.Spec.Manager = ManagerPacemaker
	return apply(t, s, more...)
}

// claims returns the View in which the nodes claim service one up to the stage.
func claims(v View, stage Stage, nodes ...NodeName) View {
	for _, name := range nodes {
		v.Nodes[name].Report.Claims = map[ServiceName]Stage{"one": stage}
	}
	return v
}

// TestManagedRequests: requests that Pacemaker has to carry out are refused.
func TestManagedRequests(t *testing.T) {
	run := []Command{grantToC, Started{Service: "one", Epoch: 2, BootID: "c1", Run: 1}}
	for name, c := range map[string]struct {
		ask     AddRequest
		refused bool
	}{
		"switchover": {switchover, true},
		"restart":    {AddRequest{RequestKind: RequestRestart, Service: "one"}, true},
		"failover":   {AddRequest{RequestKind: RequestFailover, Service: "one"}, false},
		"stop":       {stopOne, false},
		"drain":      {AddRequest{RequestKind: RequestDrain, Node: "c"}, false},
	} {
		s := managedTestState(t, run...)
		_, err := Apply(s, Entry{At: s.Now, Command: c.ask})
		if c.refused != errors.Is(err, ErrRefused) || !c.refused && err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if c.refused && !strings.Contains(err.Error(), "cluster manager") {
			t.Errorf("%s does not name the cluster manager: %v", name, err)
		}
	}
}

// TestManagedStartAnswered: a start request is complete once the stop is revoked, because Pacemaker
// starts the service.
func TestManagedStartAnswered(t *testing.T) {
	s := managedTestState(t, stopOne, AddRequest{RequestKind: RequestStart, Service: "one", Token: "s"})
	for _, a := range decided[AnswerRequest](s, online(s, "a")) {
		if a.State == RequestDone && strings.Contains(a.Answer, "cluster manager") {
			return
		}
	}
	t.Errorf("answers: %+v", decided[AnswerRequest](s, online(s, "a")))
}

// TestManagedDrainAnswer: the answer says that Pacemaker has to move the services.
func TestManagedDrainAnswer(t *testing.T) {
	s := managedTestState(t, grantToC, Started{Service: "one", Epoch: 2, BootID: "c1", Run: 1}, AddRequest{RequestKind: RequestDrain, Node: "c"})
	got := decided[AnswerRequest](s, online(s, "a"))
	if len(got) != 1 || got[0].State != RequestOpen || !strings.Contains(got[0].Answer, "cluster manager") {
		t.Errorf("answers: %+v", got)
	}
	if len(decided[Release](s, online(s, "a"))) != 0 {
		t.Error("released under the cluster manager's feet")
	}
}

// deadDaemon returns the View in which the node's guard is up and its daemon is not.
func deadDaemon(v View, node NodeName) View {
	n := v.Nodes[node]
	n.Daemon, n.Report = false, nil
	v.Nodes[node] = n
	return v
}

// TestClaimedElsewhere: a holder with a dead daemon is cut off after the service is started on
// another node. The node is not powered off, and its other services continue, also in a second
// attempt.
func TestClaimedElsewhere(t *testing.T) {
	held := []Command{grantToC, GrantService{Service: "two", Node: "c", BootID: "c1"}}
	s := managedTestState(t, held...)
	if got := decided[OrderFence](s, claims(online(s, "a"), "", "b")); len(got) != 0 {
		t.Errorf("fenced although its daemon reports for itself: %+v", got)
	}
	if got := decided[OrderFence](s, deadDaemon(online(s, "a"), "c")); len(got) != 0 {
		t.Errorf("fenced although no node claims it: %+v", got)
	}
	v := claims(deadDaemon(online(s, "a"), "c"), "", "b")
	unfit := v.Nodes["b"].Report
	unfit.Ready = map[ServiceName]Ready{"one": {Reason: "no"}}
	if got := decided[OrderFence](s, v); len(got) != 0 {
		t.Errorf("fenced for one that can't take it: %+v", got)
	}
	unfit.Ready = map[ServiceName]Ready{"one": {OK: true}}
	orders := decided[OrderFence](s, v)
	if len(orders) != 1 || orders[0].MayPowerOff || len(orders[0].Targets) != 1 || orders[0].Targets[0].Service != "one" {
		t.Fatalf("orders: %+v", orders)
	}
	s = apply(t, s, orders[0])
	if left := s.Leases("c1"); len(left) != 1 || left[0].Service != "two" {
		t.Errorf("leases: %+v", left)
	}
	s = apply(t, s, EndAttempt{Fence: lastFenceID(s), Attempt: 1})
	s.Now = s.Now.Add(time.Minute)
	again := decided[AssignFence](s, v)
	if len(again) != 1 || len(again[0].Targets) != 1 {
		t.Errorf("assigned again: %+v", again)
	}
}

func TestEligibilities(t *testing.T) {
	for name, c := range map[string]struct {
		first  []Command
		view   func(View)
		able   map[NodeName]int    // scores of the nodes that may run it
		reason map[NodeName]string // part of the reason for the others
	}{
		"free, where it ran last first": {nil, nil, map[NodeName]int{"b": 100, "c": 90, "a": 80}, map[NodeName]string{"w": "not eligible"}},
		"coming up":                     {[]Command{grantToC}, nil, map[NodeName]int{"c": 100, "b": 90, "a": 80}, nil},
		"held":                          {[]Command{grantToC, cAnswers}, nil, map[NodeName]int{"c": 1000, "b": 100, "a": 90}, nil},
		"held, daemon dead":             {[]Command{grantToC, cAnswers}, func(v View) { deadDaemon(v, "c") }, map[NodeName]int{"c": 1000, "b": 100, "a": 90}, nil},
		"one that is not ready":         {nil, func(v View) { v.Nodes["b"].Report.Ready["one"] = Ready{Reason: "no cap"} }, map[NodeName]int{"c": 100, "a": 90}, map[NodeName]string{"b": "no cap"}},
		"contained": {
			[]Command{grantToC, Contained{Service: "one", Epoch: 2, BootID: "c1"}},
			nil,
			map[NodeName]int{"b": 100, "a": 80},
			map[NodeName]string{"c": "contained"},
		},
		"being fenced": {
			[]Command{grantToC, OrderFence{Node: "c", BootID: "c1", Targets: []Target{{Service: "one", Epoch: 2}}}},
			nil,
			map[NodeName]int{"b": 100, "a": 90},
			map[NodeName]string{"c": "being fenced"},
		},
		"holder rebooted":        {[]Command{grantToC, Boot{Node: "c", BootID: "c2"}}, nil, map[NodeName]int{"c": 90, "b": 100, "a": 80}, nil},
		"stopped by an operator": {[]Command{stopOne}, nil, nil, map[NodeName]string{"a": "service start one", "b": "service start one"}},
		"maintenance":            {[]Command{maintain}, nil, nil, map[NodeName]string{"b": "maintenance"}},
		"held in maintenance":    {[]Command{grantToC, cAnswers, maintain}, nil, map[NodeName]int{"c": 1000}, map[NodeName]string{"b": "maintenance"}},
		"holder drained": {
			[]Command{grantToC, AddRequest{RequestKind: RequestDrain, Node: "c"}}, nil, map[NodeName]int{"c": 1, "b": 100, "a": 90}, nil,
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := managedTestState(t, c.first...)
			v := online(s, "a")
			if c.view != nil {
				c.view(v)
			}
			for node, able := range Eligibilities(s, v, s.Now)["one"] {
				score, ok := c.able[node]
				if able.OK != ok || able.Score != score || able.OK == (able.Reason != "") || !strings.Contains(able.Reason, c.reason[node]) {
					t.Errorf("%s: %+v", node, able)
				}
			}
		})
	}
}

func TestPlaceForManager(t *testing.T) {
	for name, c := range map[string]struct {
		first []Command
		view  func(View)
		want  GrantService
		block string
	}{
		"no node claims it":      {nil, func(View) {}, GrantService{}, ""},
		"claimed":                {nil, func(v View) { claims(v, "", "c") }, GrantService{Node: "c"}, ""},
		"claimed to be promoted": {nil, func(v View) { claims(v, StagePromoted, "c") }, GrantService{Node: "c", Stage: StagePromoted}, ""},
		"claimed twice":          {nil, func(v View) { claims(v, "", "c", "b") }, GrantService{Node: "b"}, ""},
		"one of two can't":       {nil, func(v View) { claims(v, "", "c", "b").Nodes["b"].Report.Ready["one"] = Ready{Reason: "no"} }, GrantService{Node: "c"}, ""},
		"it can't":               {nil, func(v View) { claims(v, "", "b").Nodes["b"].Report.Ready["one"] = Ready{Reason: "no cap"} }, GrantService{}, "b: no cap"},
		"stopped by an operator": {[]Command{stopOne}, func(v View) { claims(v, "", "b") }, GrantService{}, "b: an operator stopped it"},
		"on standby":             {[]Command{AddRequest{RequestKind: RequestDrain, Node: "b"}}, func(v View) { claims(v, "", "b") }, GrantService{}, "b: standby"},
		"in maintenance":         {[]Command{maintain}, func(v View) { claims(v, "", "b") }, GrantService{}, ""},
		"what is left is in the way": {nil, func(v View) {
			claims(v, "", "b").Nodes["b"].Report.Holds = []Target{{Service: "one", Epoch: 1}}
		}, GrantService{}, "b: an earlier start"},
		"a claim of another boot": {nil, func(v View) { claims(v, "", "b").Nodes["b"].Report.BootID = "b0" }, GrantService{}, "b: its daemon"},
	} {
		t.Run(name, func(t *testing.T) {
			s := managedTestState(t, c.first...)
			v := online(s, "a")
			c.view(v)
			var got GrantService
			for _, give := range decided[GrantService](s, v) {
				got = give
			}
			if got.Node != c.want.Node || got.Stage != c.want.Stage {
				t.Errorf("%+v, want %+v", got, c.want)
			}
			var block string
			for _, b := range decided[BlockService](s, v) {
				block = b.Reason
			}
			if (block == "") != (c.block == "") || !strings.HasPrefix(block, c.block) {
				t.Errorf("blocked %q, want %q", block, c.block)
			}
		})
	}
}

// staged grants one to c and maps its volume.
var staged = []Command{
	GrantService{Service: "one", Node: "c", BootID: "c1", Expect: 1, Stage: StagePromoted},
	CommitClient{Service: "one", Epoch: 2, BootID: "c1", Address: "c:1"},
	Promoted{Service: "one", Epoch: 2, BootID: "c1", Run: 1},
}

var (
	promote        = Promoted{Service: "one", Epoch: 2, BootID: "c1", Run: 1}
	startContainer = StartContainer{Service: "one", Epoch: 2, Run: 1}
	started        = Started{Service: "one", Epoch: 2, BootID: "c1", Run: 2}
	failedRun      = RunFailed{Service: "one", Epoch: 2, BootID: "c1", Run: 2}
)

func TestStages(t *testing.T) {
	s := managedTestState(t, staged...)
	want := func(phase Phase, stage Stage, run int) {
		t.Helper()
		if g := s.Services["one"].Grant; g == nil || g.Phase != phase || g.Stage != stage || g.Run != run || !g.Staged {
			t.Errorf("%+v, want %s %q run %d", g, phase, stage, run)
		}
	}
	want(PhasePromoted, StagePromoted, 1)
	s = apply(t, s, startContainer)
	want(PhaseStarting, StageRunning, 2)
	s = apply(t, s, started)
	want(PhaseRunning, StageRunning, 2)
	s = apply(t, s, failedRun)
	want(PhaseFailed, StageRunning, 2)
	s = apply(t, s, StartContainer{Service: "one", Epoch: 2, Run: 2})
	want(PhaseStarting, StageRunning, 3)
	s = apply(t, s, Promoted{Service: "one", Epoch: 2, BootID: "c1", Run: 3})
	want(PhasePromoted, StagePromoted, 3)
	s = apply(t, s, Vacated{Service: "one", Epoch: 2, BootID: "c1"})
	if svc := s.Services["one"]; svc.Grant != nil || len(svc.Failures) != 1 {
		t.Errorf("vacated: %+v", svc)
	}
}

// TestStagedPhases: the time from the grant to the start of the container counts as storage. After
// a failover that includes the time that Pacemaker took to mount the volume. After a normal start
// it does not, because no user waited.
func TestStagedPhases(t *testing.T) {
	for cause, want := range map[Cause]time.Duration{
		CauseStart: 2 * time.Second, CauseFailover: 5 * time.Second, CauseSwitchover: 5 * time.Second, CauseRelocate: 5 * time.Second,
	} {
		s := managedTestState(t)
		began := s.Now
		give := staged[0].(GrantService)
		give.Cause = cause
		for _, step := range []struct {
			after time.Duration
			do    Command
		}{
			{0, give},
			{time.Second, staged[1]},
			{2 * time.Second, staged[2]},
			{5 * time.Second, startContainer},
			{6 * time.Second, Started{Service: "one", Epoch: 2, BootID: "c1", Run: 2, Start: 700 * time.Millisecond}},
		} {
			var err error
			if s, err = Apply(s, Entry{At: began.Add(step.after), Command: step.do}); err != nil {
				t.Fatal(err)
			}
		}
		if e := s.History[len(s.History)-1]; e.Phases == nil || e.Phases.Storage != want || e.Phases.Start != 700*time.Millisecond {
			t.Errorf("%s: %s with %+v, want storage %s", cause, e.Kind, e.Phases, want)
		}
	}
}

func TestRefusedStages(t *testing.T) {
	plain := []Command{grantToC, Started{Service: "one", Epoch: 2, BootID: "c1", Run: 1}}
	stopped := Release{Service: "one", Epoch: 2, Cause: CauseStart}
	contain := Contained{Service: "one", Epoch: 2, BootID: "c1"}
	for name, c := range map[string]struct {
		first []Command
		then  Command
	}{
		"promoted: not staged":           {plain, promote},
		"promoted: twice":                {staged, promote},
		"promoted: another run":          {append(staged[:3:3], startContainer), promote},
		"promoted: another boot":         {staged[:2], Promoted{Service: "one", Epoch: 2, BootID: "c0", Run: 1}},
		"promoted: another epoch":        {staged[:2], Promoted{Service: "one", Epoch: 1, BootID: "c1", Run: 1}},
		"promoted: releasing":            {append(staged[:2:2], stopped), promote},
		"promoted: contained":            {append(staged[:2:2], contain), promote},
		"promoted: no grant":             {nil, Promoted{Service: "one", Epoch: 1, BootID: "b1", Run: 1}},
		"start container: not staged":    {plain, startContainer},
		"start container: another run":   {staged, StartContainer{Service: "one", Epoch: 2}},
		"start container: another epoch": {staged, StartContainer{Service: "one", Epoch: 1, Run: 1}},
		"start container: starting":      {staged[:2], startContainer},
		"start container: running":       {append(staged[:3:3], startContainer, started), StartContainer{Service: "one", Epoch: 2, Run: 2}},
		"start container: releasing":     {append(staged[:3:3], stopped), startContainer},
		"start container: contained":     {append(staged[:3:3], contain), startContainer},
		"started: promoted, nothing up":  {staged, Started{Service: "one", Epoch: 2, BootID: "c1", Run: 1}},
		"client: promoted":               {staged, CommitClient{Service: "one", Epoch: 2, BootID: "c1", Address: "c:2"}},
		"failed: promoted":               {staged, RunFailed{Service: "one", Epoch: 2, BootID: "c1", Run: 1}},
		"restart: promoted":              {staged, Restart{Service: "one", Epoch: 2, Run: 1}},
		"grant: promoted elsewhere":      {staged, GrantService{Service: "one", Node: "a", BootID: "a1", Expect: 2}},
	} {
		s := managedTestState(t, c.first...)
		if is, err := Apply(s, Entry{At: s.Now, Command: c.then}); !errors.Is(err, ErrStale) && !errors.Is(err, ErrHeld) {
			t.Errorf("%s: %v, then %+v", name, err, is.Services["one"].Grant)
		}
	}
}

// TestFollowManager: the container starts only when it is claimed. keepone neither restarts nor
// moves the service.
func TestFollowManager(t *testing.T) {
	failed := append(staged[:3:3], startContainer, failedRun)
	for name, c := range map[string]struct {
		first          []Command
		stage          Stage
		nodes          []NodeName
		startContainer bool
	}{
		"promoted, no node claims it":     {staged, "", nil, false},
		"promoted, claimed":               {staged, "", []NodeName{"c"}, true},
		"promoted, claimed as it is":      {staged, StagePromoted, []NodeName{"c"}, false},
		"failed, no node claims it":       {failed, "", nil, false},
		"failed, claimed":                 {failed, "", []NodeName{"c"}, true},
		"starting, claimed":               {staged[:2], "", []NodeName{"c"}, false},
		"stopped by an operator, claimed": {append(staged[:3:3], stopOne), "", []NodeName{"c"}, false},
		"in maintenance, claimed":         {append(staged[:3:3], AddRequest{RequestKind: RequestMaintenance, For: 24 * time.Hour}), "", []NodeName{"c"}, false},
		"contained, claimed":              {append(staged[:3:3], Contained{Service: "one", Epoch: 2, BootID: "c1"}), "", []NodeName{"c"}, false},
	} {
		s := managedTestState(t, c.first...)
		s.Now = s.Now.Add(time.Hour) // later than keepone's own timeouts and restarts
		v := claims(online(s, "a"), c.stage, c.nodes...)
		if got := len(decided[StartContainer](s, v)) > 0; got != c.startContainer {
			t.Errorf("%s: container started %t", name, got)
		}
		if got := decided[Restart](s, v); len(got) > 0 {
			t.Errorf("%s: %+v", name, got)
		}
		if svc := s.Services["one"]; !svc.Stopped && len(decided[Release](s, v)) > 0 {
			t.Errorf("%s: released", name)
		}
	}
}

// TestForgottenByManager: a holder without a container releases its volume if Pacemaker promotes
// the service on another node. It does not if the container runs, if Pacemaker may be starting it,
// or if the holder's report may still arrive.
func TestForgottenByManager(t *testing.T) {
	failed := append(staged[:3:3], startContainer, failedRun)
	for name, c := range map[string]struct {
		first  []Command
		claims []NodeName
		passed time.Duration
		silent bool // the holder's daemon sends no report
		want   int
	}{
		"promoted":                       {first: staged, claims: []NodeName{"b"}, passed: time.Minute, want: 1},
		"failed":                         {first: failed, claims: []NodeName{"b"}, passed: time.Minute, want: 1},
		"no node claims it":              {first: staged, passed: time.Minute},
		"claimed on the holder too":      {first: staged, claims: []NodeName{"b", "c"}, passed: time.Minute},
		"demoted a moment ago":           {first: staged, claims: []NodeName{"b"}, passed: demoteDelay},
		"its daemon is not heard":        {first: staged, claims: []NodeName{"b"}, passed: time.Minute, silent: true},
		"its container is being started": {first: append(staged[:3:3], startContainer), claims: []NodeName{"b"}, passed: time.Minute},
		"its container runs":             {first: []Command{grantToC, Started{Service: "one", Epoch: 2, BootID: "c1", Run: 1}}, claims: []NodeName{"b"}, passed: time.Minute},
	} {
		s := managedTestState(t, c.first...)
		s.Now = s.Now.Add(c.passed)
		v := claims(online(s, "a"), StagePromoted, c.claims...)
		if c.silent {
			v = deadDaemon(v, "c")
		}
		if got := decided[Release](s, v); len(got) != c.want {
			t.Errorf("%s: released %+v", name, got)
		}
	}
}

// TestPromotedIsFenced: a holder that has only mapped the volume can write to it too (I3).
func TestPromotedIsFenced(t *testing.T) {
	s := managedTestState(t, staged...)
	if left := s.Leases("c1"); len(left) != 1 {
		t.Errorf("leases: %+v", left)
	}
	v := claims(online(s, "a"), "", "b")
	v.Nodes["c"] = NodeView{Live: LiveDown, Silent: 4 * time.Second, BootID: "c1"}
	if got := decided[GrantService](s, v); len(got) != 0 {
		t.Errorf("granted: %+v", got)
	}
	orders := decided[OrderFence](s, v)
	if len(orders) != 1 || len(orders[0].Targets) != 1 {
		t.Fatalf("orders: %+v", orders)
	}
	s = apply(t, s, SetNodeState{Node: "c", BootID: "c1", State: NodeDown}, orders[0])
	s = apply(t, s, ConfirmLeaseEnd{Fence: lastFenceID(s), Services: []ServiceName{"one"}}, storageProof(lastFenceID(s), "c1", "one", 2), EndLostGrant{Service: "one", Epoch: 2})
	if svc := s.Services["one"]; len(svc.LostClients) != 1 || svc.LostClients[0].Addresses[0] != "c:1" {
		t.Errorf("uncut: %+v", svc.LostClients)
	}
}
