package doctor

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// problems returns the problem of each check, empty if there is none, by node and name of the check.
func problems(e examination) map[string]string {
	all := map[string]string{}
	for _, c := range e.checks {
		problem := ""
		if !c.OK {
			problem = c.Text
		}
		all[string(c.Node)+" "+c.What] = problem
	}
	return all
}

// wantProblem compares the problem of a single check: want must be a part of it, or both are empty.
func wantProblem(t *testing.T, name string, e examination, check, want string) {
	t.Helper()
	got, ok := problems(e)[check]
	if !ok || (got == "") != (want == "") || !strings.Contains(got, want) {
		t.Errorf("%s: %s: %q, want %q", name, check, got, want)
	}
}

// examined returns an examination of a healthy cluster after a change, with its status.
func examined(change func(*api.Snapshot), features ...status.Feature) examination {
	snapshot := statustest.Healthy()
	change(&snapshot)
	e := examination{state: snapshot.State, facts: snapshot.Facts}
	e.takeStatus(features, api.Ceph{Problem: "not surveyed"})
	return e
}

func drainB(s *api.Snapshot) {
	b := s.State.Nodes["b"]
	b.Standby = true
	s.State.Nodes["b"] = b
}

// TestDoctorNextHolders: a service that runs must be able to run on another node too.
func TestDoctorNextHolders(t *testing.T) {
	e := examined(func(*api.Snapshot) {})
	e.nextHolders()
	wantProblem(t, "one candidate", e, " next holder of front", "")

	e = examined(drainB)
	e.nextHolders()
	wantProblem(t, "drained", e, " next holder of front", "no other node can run it now: b is drained")
	wantProblem(t, "drained", e, " next holder of front", "b: standby")

	e = examined(func(s *api.Snapshot) { s.State.Maintenance.On = true })
	e.nextHolders()
	wantProblem(t, "in maintenance mode", e, " maintenance", "`keepone maintenance off`")

	e = examined(func(s *api.Snapshot) { s.Facts.FromFollower = true })
	e.nextHolders()
	if len(e.checks) > 0 {
		t.Errorf("only the leader knows the candidates: %+v", e.checks)
	}
}

// TestDoctorHears: a node that does not hear another one becomes a problem when it leads.
func TestDoctorHears(t *testing.T) {
	online := func(hears ...core.NodeName) core.NodeView {
		return core.NodeView{Live: core.LiveOnline, Report: &core.Report{HeartbeatsFrom: hears}}
	}
	for name, row := range map[string]struct {
		b, c core.NodeView
		want string // of b's problem
	}{
		"b hears all":             {online("a", "b", "c"), online("a", "b", "c"), ""},
		"b does not hear c":       {online("a", "b"), online("a", "b", "c"), "no heartbeats from c"},
		"no node hears c":         {online("a", "b"), core.NodeView{Live: core.LiveDown}, ""},
		"b does not hear its own": {online("a", "c"), online("a", "b", "c"), "no heartbeats from b"},
	} {
		e := examination{
			state: core.State{Nodes: map[core.NodeName]core.Node{"a": {}, "b": {}, "c": {}}},
			facts: api.Facts{View: core.View{Nodes: map[core.NodeName]core.NodeView{"a": online("a", "b", "c"), "b": row.b, "c": row.c}}},
		}
		e.hears("b")
		wantProblem(t, name, e, "b receives heartbeats from the others", row.want)
	}
}

func TestDoctorHeartbeats(t *testing.T) {
	e := examination{
		state: statustest.Healthy().State,
		facts: api.Facts{
			View: core.View{Nodes: map[core.NodeName]core.NodeView{
				"a": {Live: core.LiveOnline}, "b": {Live: core.LiveDown, Silent: 5 * time.Second}, "c": {Live: core.LiveSuspect, OnlyReports: true},
			}},
			Links: map[core.NodeName]map[int]time.Duration{"a": {0: time.Millisecond, 1: 7 * time.Second}},
		},
	}
	for _, name := range []core.NodeName{"a", "b", "c"} {
		e.links(name)
	}
	for check, want := range map[string]string{
		"a heartbeats": "", "a link 1": "", "a link 2": "no heartbeat on its link 10.0.1.1 for 7.0 s",
		"b heartbeats": "no heartbeat for 5.0 s. Check its power", "c heartbeats": "UDP port 7481",
	} {
		wantProblem(t, "", e, check, want)
	}
}

func TestDoctorClock(t *testing.T) {
	e := examination{facts: api.Facts{Clocks: map[core.NodeName]time.Duration{"a": -900 * time.Millisecond, "b": 3 * time.Second, "c": -2 * time.Hour}}}
	for _, name := range []core.NodeName{"a", "b", "c", "silent"} {
		e.clock(name)
	}
	if len(e.checks) != 3 {
		t.Errorf("%+v", e.checks)
	}
	wantProblem(t, "", e, "a clock", "")
	wantProblem(t, "", e, "b clock", "3s ahead of the leader's")
	wantProblem(t, "", e, "c clock", "2h0m0s behind the leader's")
}

// TestDoctorNTP: a clock without NTP is a problem, however near it is to the leader's.
func TestDoctorNTP(t *testing.T) {
	e := examination{
		state: core.State{Nodes: map[core.NodeName]core.Node{"a": {}, "b": {}, "unknown": {}}},
		facts: api.Facts{Own: map[core.NodeName]api.Own{
			"a":       {ClockSynced: clockSynced(unix.Timex{Maxerror: 16_000_000, Status: unix.STA_UNSYNC})},
			"b":       {ClockSynced: clockSynced(unix.Timex{Maxerror: 120_000})},
			"removed": {ClockSynced: clockSynced(unix.Timex{Maxerror: 16_000_000})},
		}},
	}
	e.ntp()
	if len(e.checks) != 2 {
		t.Errorf("%+v", e.checks)
	}
	wantProblem(t, "", e, "a NTP", "timedatectl")
	wantProblem(t, "", e, "b NTP", "")
}

// TestDoctorAddresses: with a wrong address in the document, heartbeats arrive in one direction only.
func TestDoctorAddresses(t *testing.T) {
	right, wrong := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.9")
	e := examination{
		state: core.State{
			Spec:  core.Spec{Nodes: []core.NodeSpec{{Name: "a", Links: []netip.Addr{right}}, {Name: "b", Links: []netip.Addr{wrong}}}},
			Nodes: map[core.NodeName]core.Node{"a": {}, "b": {}},
		},
		facts: api.Facts{Own: map[core.NodeName]api.Own{"a": {Links: []netip.Addr{right}}, "b": {Links: []netip.Addr{right}}}},
	}
	e.addresses()
	wantProblem(t, "", e, "a link addresses", "")
	wantProblem(t, "", e, "b link addresses", "the cluster document has 10.0.0.9")
}

// TestDoctorReboots: the unit is checked on every node, not only on the one that is asked.
func TestDoctorReboots(t *testing.T) {
	fine, problem := "", "not active"
	e := examination{found: map[core.NodeName]Findings{"a": {Reboot: &fine}, "b": {Reboot: &problem}, "older": {}}}
	e.reboots()
	if got, want := problems(e), map[string]string{"a clean reboot": "", "b clean reboot": problem}; !maps.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestDoctorVersions(t *testing.T) {
	nodes := map[core.NodeName]core.NodeView{"a": {Report: &core.Report{Version: "1"}}, "b": {Report: &core.Report{Version: "1"}}}
	check := func(name, want string) {
		t.Helper()
		e := examination{
			state: core.State{Nodes: map[core.NodeName]core.Node{"a": {Name: "a"}, "b": {Name: "b"}}},
			facts: api.Facts{View: core.View{Nodes: nodes}},
		}
		e.takeStatus(nil, api.Ceph{})
		e.versions()
		wantProblem(t, name, e, " versions", want)
	}
	check("one version", "")
	for _, node := range nodes {
		node.Report.Level = core.Level
	}
	check("not finalized", "`keepone upgrade finalize`")
	nodes["b"].Report.GuardVersion = "0"
	check("an old guard", "0 on the guard of b; 1 on a, b: finish the upgrade")
	nodes["b"] = core.NodeView{Report: &core.Report{Version: "2"}}
	check("two versions", "1 on a; 2 on b: finish the upgrade")
	nodes["a"].Report.Version = "2 (0123abcd)"
	check("a member that reports no commit", "2 (0123abcd) on a; 2 on b: finish the upgrade")
	nodes["b"].Report.Version = "2 (4567cdef)"
	check("two commits", "2 (0123abcd) on a; 2 (4567cdef) on b: finish the upgrade")
}

// TestDoctorCaches: a node without the SSD is shown, but is no problem.
func TestDoctorCaches(t *testing.T) {
	state := core.State{Spec: core.Spec{
		Nodes:    []core.NodeSpec{{Name: "a"}, {Name: "w", Witness: true}},
		Services: []core.ServiceSpec{{Name: "one", Volume: core.VolumeSpec{Cache: core.CacheSpec{Group: "ssd", Size: 1}}}, {Name: "two"}},
	}}
	for _, row := range []struct {
		node core.NodeName
		err  error
		want string
	}{
		{"a", nil, "volume group ssd exists"},
		{"a", errors.New("no such group"), "none on this node, the service would be slower here: no such group"},
		{"w", nil, ""},
	} {
		e := examination{state: state}
		e.caches(t.Context(), row.node, func(context.Context, string) error { return row.err })
		got := ""
		for _, check := range e.checks {
			if got += check.Text; !check.OK {
				t.Errorf("a problem: %+v", check)
			}
		}
		if got != row.want {
			t.Errorf("%s, %v: %q", row.node, row.err, got)
		}
	}
}

func TestDoctorFenceDevices(t *testing.T) {
	found := &core.Report{BMCIdentities: map[core.NodeName]core.Identity{
		"b": {Warning: core.DeviceWarning{Text: "it is slow", Next: "replace it"}}, "kvm7": {Degraded: "an outlet is off"},
	}}
	e := examination{
		state: core.State{Nodes: map[core.NodeName]core.Node{"a": {}, "b": {}}},
		facts: api.Facts{View: core.View{Nodes: map[core.NodeName]core.NodeView{"a": {Report: found}}}},
	}
	e.devices(status.AboutNode("b"))
	e.devices(status.AboutHost("kvm7"))
	wantProblem(t, "a node", e, "b fence devices", "it is slow. Replace it")
	wantProblem(t, "a host", e, "kvm7 fence devices", "an outlet is off")
}

// TestDoctorGuard: the pause between two heartbeats is no problem, whatever the cluster's timing is.
func TestDoctorGuard(t *testing.T) {
	for _, c := range []struct {
		suspect, silent time.Duration
		ok              bool
	}{
		{suspect: time.Second, silent: 200 * time.Millisecond, ok: true},
		{suspect: time.Second, silent: 2 * time.Second},
		{suspect: 300 * time.Millisecond, silent: 500 * time.Millisecond, ok: true},
		{suspect: 6 * time.Second, silent: 2 * time.Second, ok: true},
		{suspect: 6 * time.Second, silent: 7 * time.Second},
	} {
		var e examination
		e.state.Spec.Timing.Suspect = c.suspect
		e.guard("a", c.silent)
		if got := e.checks[0]; got.OK != c.ok {
			t.Errorf("silent for %s with suspect = %s: %+v", c.silent, c.suspect, got)
		}
	}
}

// Doctor hides nothing that the status shows, and repeats nothing that a check has reported.
func TestDoctorNotesOtherProblems(t *testing.T) {
	kind := &status.Kind{ID: "fan", Rank: status.RankMinor}
	fan := status.Feature{Problems: func(_ api.Snapshot, _ status.Status, list *status.Problems) {
		list.Add(status.Finding{Kind: kind, Subject: status.AboutNode("a"), Title: status.Its("fan has stopped"), Steps: []string{"replace it"}})
	}}
	e := examined(func(s *api.Snapshot) { s.Facts.BMC = map[core.NodeName]string{"b": "wrong password"} }, fan)
	e.bmc("b")
	wantProblem(t, "", e, "b BMC", "its BMC can't be used to fence it: wrong password")
	e.otherProblems()
	want := api.Check{Node: "a", What: "fan/a", OK: true, Note: true, Text: "its fan has stopped. Replace it", Problem: "fan/a"}
	if len(e.checks) != 2 || e.checks[1] != want {
		t.Errorf("got %+v", e.checks)
	}
}

// The check of a node's BMC passes if one other node can use it. A node that can't is a problem all the same.
func TestDoctorNotesAProblemThatItsCheckDoesNotSee(t *testing.T) {
	e := examined(func(s *api.Snapshot) {
		s.Facts.View.Nodes["w"].Report.BMCs = map[core.NodeName]string{"a": "no route", "b": ""}
	})
	e.bmc("a")
	wantProblem(t, "", e, "a BMC", "")
	e.otherProblems()
	if last := e.checks[len(e.checks)-1]; !last.Note || !strings.Contains(last.Text, "w can't use its BMC") {
		t.Errorf("got %+v", e.checks)
	}
}

func TestDoctorChecksTheCertificatesOfAllNodes(t *testing.T) {
	e := examined(func(s *api.Snapshot) {
		ends := func(days time.Duration) api.Own {
			return api.Own{Certificate: api.Validity{Node: s.Facts.At.Add(days * 24 * time.Hour)}}
		}
		s.Facts.Own = map[core.NodeName]api.Own{"a": ends(400), "b": ends(10)}
	})
	e.certificates()
	wantProblem(t, "", e, "a certificates", "")
	wantProblem(t, "", e, "b certificates", "its certificate expires on 2026-03-24")
}

func TestDoctorSaysWhyANodeHasNotRunItsChecks(t *testing.T) {
	for want, view := range map[string]core.NodeView{
		"nothing was checked":        {Live: core.LiveDown},
		"keeponed is down":           {Live: core.LiveOnline},
		"sends the leader no report": {Live: core.LiveOnline, Daemon: true},
	} {
		e := examined(func(s *api.Snapshot) { s.Facts.View.Nodes["b"] = view })
		e.daemon("b")
		wantProblem(t, "", e, "b daemon", want)
	}
}
