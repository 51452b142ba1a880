package plan

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// upsSite is a cluster whose nodes a and b have checked one UPS.
type upsSite struct {
	power *core.PowerSpec
	ups   *core.UPSSpec
	a, b  UPSFacts
}

func fitSite() *upsSite {
	power := &core.PowerSpec{LowBelow: 25, StartAbove: 50, UPSes: []core.UPSSpec{{Name: "ups", Address: "nut:3493", User: "keepone"}}}
	fit := UPSFacts{OnMains: true, Charge: 100, Runtime: 600, ShutdownDelay: 60, CanCutAndReturn: true}
	s := &upsSite{power: power, ups: &power.UPSes[0], a: fit, b: fit}
	s.a.Source = netip.MustParseAddr("10.9.0.1")
	s.b.Source = netip.MustParseAddr("10.9.0.2")
	return s
}

func (s *upsSite) checks() map[core.NodeName]*UPSCheck {
	return map[core.NodeName]*UPSCheck{
		"a": {UPSes: map[string]UPSFacts{UPSName(*s.ups): s.a}},
		"b": {UPSes: map[string]UPSFacts{UPSName(*s.ups): s.b}},
		"w": {}, // it has not checked this UPS yet
	}
}

func (s *upsSite) snapshot() api.Snapshot {
	snapshot := statustest.Healthy()
	snapshot.State.Spec.Power = s.power
	snapshot.Facts.Own = map[core.NodeName]api.Own{}
	for node, check := range s.checks() {
		var own api.Own
		OwnUPSCheck.Set(&own.Extra, check)
		snapshot.Facts.Own[node] = own
	}
	return snapshot
}

func clients(addresses ...string) (list []netip.Addr) {
	for _, address := range addresses {
		addr, _ := netip.ParseAddr(address) // "" is an unknown address
		list = append(list, addr)
	}
	return list
}

func TestUPSFindings(t *testing.T) {
	for _, c := range []struct {
		name  string
		edit  func(*upsSite)
		want  string // kinds and severities
		words string
	}{
		{"fit", func(*upsSite) {}, "", ""},
		{"one node can't connect", func(s *upsSite) { s.a = UPSFacts{Problem: "no route"} }, "ups-unreachable warning", "a can't read the UPS ups@nut:3493"},
		{"no node can connect", func(s *upsSite) { s.a, s.b = UPSFacts{Problem: "stale"}, UPSFacts{Problem: "stale"} }, "ups warning", "stale"},
		{"upsd on a node", func(s *upsSite) { s.b.IsLocal = true }, "ups-on-node info", "runs on b"},

		{"no command", func(s *upsSite) { s.a.CanCutAndReturn, s.a.ShutdownDelay = false, 20 }, "ups-command info", "no node boots"},
		{"no user", func(s *upsSite) { s.ups.User, s.a.ShutdownDelay, s.a.LoginProblem = "", 20, "outdated" }, "ups-user info", "no node boots"},
		{"login refused", func(s *upsSite) { s.b.LoginProblem, s.b.LoginRefused = "refused", true }, "ups-login warning", "refuses the user keepone"},
		{"login fails", func(s *upsSite) { s.b.LoginProblem = "timeout" }, "ups-login warning", "b can't log in to the UPS ups@nut:3493: timeout"},
		{"short delay", func(s *upsSite) { s.a.ShutdownDelay = 59 }, "ups-delay warning", "59 s after"},
		{"no delay", func(s *upsSite) { s.a.ShutdownDelay = 0 }, "ups-delay warning", "0 s after"},
		{"unknown delay", func(s *upsSite) { s.a.ShutdownDelay = -1 }, "ups-delay info", "does not report"},

		{"empty", func(s *upsSite) { s.a.Charge = 0 }, "ups-charge warning", "stays at 0% although it has mains power. The next power cut"},
		{"empty, charging", func(s *upsSite) { s.a.Charge, s.a.Charging = 0, true }, "", ""},
		{"empty, on battery", func(s *upsSite) { s.a.Charge, s.a.OnMains = 0, false }, "", ""},
		{"empty, charge ignored", func(s *upsSite) { s.a.Charge, s.power.LowBelow, s.power.StartAbove = 0, 0, 0 }, "", ""},
		{"low for a while", func(s *upsSite) { s.a.Charge, s.a.WeakFor = 10, 59*time.Minute }, "", ""},
		{"low for long", func(s *upsSite) { s.b.Charge, s.b.WeakFor = 24, time.Hour }, "ups-charge warning", "shuts the cluster down immediately"},
		{"too low for a start", func(s *upsSite) { s.a.Charge, s.a.WeakFor = 25, time.Hour }, "ups-charge warning", "would wait for 50%"},
		{"enough for a start", func(s *upsSite) { s.a.Charge, s.a.WeakFor = 50, time.Hour }, "", ""},
		{"short runtime", func(s *upsSite) { s.power.LowRuntime, s.a.WeakFor = 11*time.Minute, time.Hour }, "ups-charge warning", "less runtime"},
		{"enough runtime", func(s *upsSite) { s.power.LowRuntime, s.a.WeakFor = 10*time.Minute, time.Hour }, "", ""},
		{"flag LB", func(s *upsSite) { s.a.LowFlag, s.a.WeakFor = true, time.Hour }, "ups-charge warning", "reports a low battery"},

		{"outlets off", func(s *upsSite) { s.a.OutletsOff = true }, "ups-outlets warning", "are off"},
		{"leftover FSD", func(s *upsSite) { s.a.ForcedShutdown = true }, "ups-fsd warning", "FSD"},
		{"FSD in an outage", func(s *upsSite) { s.a.ForcedShutdown, s.a.OnMains = true, false }, "", ""},
		{"old battery", func(s *upsSite) { s.a.ReplaceBattery = true }, "ups-battery warning", "new battery"},

		{"no charge", func(s *upsSite) { s.a.Charge, s.a.WeakFor = -1, time.Hour }, "ups-threshold warning", "reports no charge"},
		{"no charge, low_after", func(s *upsSite) { s.a.Charge, s.power.LowAfter = -1, time.Minute }, "", ""},
		{"no charge, low_runtime", func(s *upsSite) { s.a.Charge, s.power.LowRuntime = -1, time.Minute }, "", ""},
		{"no runtime", func(s *upsSite) { s.a.Runtime = -1 }, "", ""},
		{"no runtime, low_runtime", func(s *upsSite) { s.a.Runtime, s.a.WeakFor, s.power.LowRuntime = -1, time.Hour, time.Minute }, "ups-threshold warning", "no runtime"},
		{"no runtime, both keys", func(s *upsSite) {
			s.a.Runtime, s.power.LowRuntime, s.power.LowAfter = -1, time.Minute, time.Minute
		}, "ups-threshold info", "no runtime"},
		{"runtime, both keys", func(s *upsSite) { s.power.LowRuntime, s.power.LowAfter = time.Minute, time.Minute }, "", ""},

		{"logins of nodes", func(s *upsSite) { s.a.Clients = clients("10.9.0.1", "10.9.0.2", "10.0.1.3") }, "", ""},
		{"upsmon", func(s *upsSite) { s.a.Clients = clients("10.9.0.2", "::1", "::1") }, "ups-upsmon info", "from ::1. At a low battery a primary upsmon waits"},
		{"counted upsmon", func(s *upsSite) { s.a.Clients, s.b.Source = clients(""), netip.Addr{} }, "ups-upsmon info", "from an unknown address"},
		{"upsmon, no user", func(s *upsSite) { s.a.Clients, s.ups.User = clients("::1"), "" }, "ups-upsmon warning, ups-user info", "without waiting"},
		{"upsmon, no login", func(s *upsSite) { s.a.Clients, s.b.LoginProblem = clients("::1"), "x" }, "ups-login warning, ups-upsmon warning", "without waiting"},
	} {
		site := fitSite()
		c.edit(site)
		var kinds []string
		var texts string
		for _, f := range UPSFindings(site.snapshot().State.Spec, site.checks()) {
			kinds = append(kinds, string(f.Kind)+" "+string(f.Severity))
			texts += f.Text + "\n"
			if f.Next == "" || f.UPS != "ups@nut:3493" {
				t.Errorf("%s: incomplete: %+v", c.name, f)
			}
		}
		if got := strings.Join(kinds, ", "); got != c.want || !strings.Contains(texts, c.words) {
			t.Errorf("%s: got %q, want %q with %q:\n%s", c.name, got, c.want, c.words, texts)
		}
	}
}

func TestUPSFindingsOfNodes(t *testing.T) {
	spec := fitSite().snapshot().State.Spec
	if got := UPSFindings(spec, nil); len(got) > 0 {
		t.Errorf("before the first check: %+v", got)
	}
	checks := map[core.NodeName]*UPSCheck{"a": {}, "b": {RunsUpsmon: true}}
	if got := UPSFindings(spec, checks); len(got) != 1 || !strings.HasPrefix(got[0].Text, "upsmon is running on b.") {
		t.Errorf("upsmon on b: %+v", got)
	}
	spec.Power = nil
	if got := UPSFindings(spec, checks); len(got) > 0 {
		t.Errorf("without [power]: %+v", got)
	}
}

func TestUPSFindingsInTheStatus(t *testing.T) {
	site := fitSite()
	site.a.CanCutAndReturn = false
	site.a.ReplaceBattery = true
	status := status.NewStatus(site.snapshot(), []status.Feature{Status})
	for id, want := range map[string]core.Severity{"ups-command": core.SeverityInfo, "ups-battery": core.SeverityWarning} {
		if card, has := status.Card(id); !has || card.Severity != want || !card.CanBeMuted() || card.Wait {
			t.Errorf("%s: %+v", id, card)
		}
	}
	text := strings.Join(strings.Fields(statustest.Text(t, PowerText, NewPowerReport(site.snapshot()))), " ")
	for _, want := range []string{"! the UPS ups@nut:3493 needs a new battery", "[ups-battery] → Replace the battery.", "- the UPS ups@nut:3493 does not support the command"} {
		if !strings.Contains(text, want) {
			t.Errorf("power status lacks %q:\n%s", want, text)
		}
	}
}

func TestStatusLeavesOutSomeUPSFindings(t *testing.T) {
	site := fitSite()
	site.a = UPSFacts{Problem: "no route"}
	snapshot := site.snapshot()
	delete(snapshot.Facts.Own["w"].Extra, string(OwnUPSCheck)) // an older version
	if got := NewPowerReport(snapshot).Power.Findings; !slices.ContainsFunc(got, func(f UPSFinding) bool { return f.Kind == UPSUnreachable }) {
		t.Errorf("a can't connect: %+v", got)
	}
	snapshot.Facts.View.Nodes["a"] = core.NodeView{Live: core.LiveDown}
	if got := NewPowerReport(snapshot).Power.Findings; got == nil || len(got) > 0 {
		t.Errorf("a is gone: %#v", got)
	}
	site.b = site.a
	if got := NewPowerReport(site.snapshot()).Power.Findings; len(got) > 0 {
		t.Errorf("the leader's reading shows this: %+v", got)
	}
}
