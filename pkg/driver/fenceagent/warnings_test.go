package fenceagent

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestWarnings(t *testing.T) {
	type options = map[string]string
	const s = time.Second
	for name, c := range map[string]struct {
		agent       string
		options     options
		system      string
		defaultWait string
		readings    []time.Duration
		want        string
	}{
		"a fast device":          {readings: []time.Duration{3 * s}},
		"a slow device":          {readings: []time.Duration{4 * s}, want: "too slow"},
		"one slow reading":       {readings: []time.Duration{s, 9 * s, 9 * s}},
		"it has become slow":     {readings: []time.Duration{s, 4 * s, 4 * s, 4 * s}, want: "too slow"},
		"Redfish at 2.4 s":       {system: "/s", readings: []time.Duration{2400 * time.Millisecond}},
		"Redfish at 3 s":         {system: "/s", readings: []time.Duration{3 * s}, want: "too slow"},
		"the agent's own wait":   {defaultWait: "10", readings: []time.Duration{s}, want: "sleeps for 10s"},
		"a shorter wait":         {defaultWait: "10", options: options{"power_wait": "2"}, readings: []time.Duration{s}},
		"a wait after each plug": {options: options{"power_wait": "4", "plug": "1,2"}, readings: []time.Duration{s}, want: "sleeps for 8s"},
		"delay":                  {options: options{"delay": "15"}, want: "keepone ignores it"},
		"no delay":               {options: options{"delay": "0"}},
		"a user who only reads":  {options: options{"privlvl": "USER"}, want: "needs the privilege operator"},
		"off may mean suspended": {agent: "fence_virsh", want: "never_suspended"},
	} {
		a := New(core.FenceDevice{Agent: c.agent, Options: c.options, Limit: 10 * s}, open, &Pins{})
		wait := parameter{Name: "power_wait"}
		wait.Content.Default = c.defaultWait
		a.system, a.metadata.Parameters = c.system, []parameter{wait}
		for _, took := range c.readings {
			a.noteReading(took)
		}
		if got := a.Warnings(); (len(got) > 0) != (c.want != "") || !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("%s: %v, want %q", name, got, c.want)
		}
	}
}

// The agent sleeps for 4 s in each order by default. Only its readings take it over the limit.
func TestReadingIsTimed(t *testing.T) {
	a := agent(t, "on off status reboot", "sleep 0.05; echo Status: ON", nil)
	if _, err := a.IsOn(t.Context()); err != nil {
		t.Fatal(err)
	}
	a.spec.Limit = 4*time.Second + 100*time.Millisecond
	if got := fmt.Sprint(a.Warnings()); !strings.Contains(got, "sleeps for 4s") {
		t.Errorf("the warnings are %s", got)
	}
}

func TestHarmfulOptionsAreNotPassed(t *testing.T) {
	options := map[string]string{"missing_as_off": "1", "delay": "15", "password": "x"}
	a := agent(t, "on off status reboot", `[ "$(cat | xargs)" = "password=x action=status" ] && echo Status: ON`, options)
	if on, err := a.IsOn(t.Context()); !on {
		t.Error(err)
	}
	a = New(core.FenceDevice{Agent: "fence_crosslink", Limit: time.Minute}, open, &Pins{})
	if _, err := a.IsOn(t.Context()); err == nil || !strings.Contains(err.Error(), "only unreachable") {
		t.Errorf("an agent that only pings: %v", err)
	}
}

func TestOnlyAnOwnPowerOffRulesOutASuspension(t *testing.T) {
	a := agent(t, "on off status reboot", `echo "$SAYS"`, nil)
	if _, err := a.checked(t.Context()); err != nil {
		t.Fatal(err)
	}
	a.spec.Agent = "fence_virsh"
	off := func() error { return a.Switch(t.Context(), false) }
	for _, step := range []struct {
		says string
		do   func() error
		want bool
	}{
		{"Success: Already OFF", off, true},
		{"Success: Powered OFF", off, false},
		{"Success: Already OFF", off, false},
		{"Status: ON", func() error { _, err := a.IsOn(t.Context()); return err }, true},
		{"Success: Powered OFF", off, false},
		{"Success: Powered ON", func() error { return a.Switch(t.Context(), true) }, true},
		{"a power-off long ago", func() error { a.setPoweredOff(time.Now().Add(-2 * ownOffLasts)); return nil }, true},
		{"the operator's word", func() error { a.spec.NeverSuspended = true; return nil }, false},
	} {
		t.Setenv("SAYS", step.says)
		if err := step.do(); err != nil || a.MayBeSuspended() != step.want {
			t.Errorf("after %q the machine may be suspended: %t, %v", step.says, a.MayBeSuspended(), err)
		}
	}
}

func TestPasswordIsNotRedirectedToAnotherService(t *testing.T) {
	needAgents(t)
	var logins atomic.Int32
	other := httptest.NewTLSServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if _, _, has := r.BasicAuth(); has {
			logins.Add(1)
		}
	}))
	defer other.Close()
	var requests atomic.Int32
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		target := map[string]string{"/away": other.URL + "/", "/loop": "/loop"}[r.URL.Path]
		http.Redirect(w, r, target, http.StatusMovedPermanently)
	}))
	defer server.Close()
	at, _ := url.Parse(server.URL)
	options := map[string]string{"ip": at.Hostname(), "ipport": at.Port(), "ssl_insecure": "1"}
	a := New(core.FenceDevice{Agent: "fence_redfish", Options: options}, open, &Pins{})
	s := service{address: at.Host, user: "root", password: "hush"}
	// Both servers have the same certificate, so that the pin does not stop the redirect.
	if got, err := a.request(t.Context(), s, "/away"); err != nil || got.Path != "/away" || logins.Load() > 0 || requests.Load() != 1 {
		t.Errorf("%d logins at the other service, %d requests: %+v, %v", logins.Load(), requests.Load(), got, err)
	}
	if _, err := a.request(t.Context(), s, "/loop"); err == nil || !strings.Contains(err.Error(), "redirects") {
		t.Errorf("a loop: %v", err)
	}
}
