package fenceagent

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

func open(value string) (string, error) { return strings.TrimPrefix(value, "sealed:"), nil }

// agent returns an Agent whose program has these actions, and runs script for each of them.
func agent(t *testing.T, actions, script string, options map[string]string) *Agent {
	t.Helper()
	dir, list := t.TempDir(), ""
	for action := range strings.FieldsSeq(actions) {
		list += `<action name="` + action + `"/>`
	}
	text := "#!/bin/sh\nif [ \"$2\" = metadata ]; then echo '<resource-agent><parameters><parameter name=\"password\"/><parameter name=\"delay\"/><parameter name=\"missing_as_off\"/>" +
		"<parameter name=\"power_wait\"><content default=\"4\"/></parameter></parameters><actions>" + list +
		"</actions></resource-agent>'; exit; fi\n" + script
	if err := os.WriteFile(filepath.Join(dir, "fence_test"), []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	return New(core.FenceDevice{Agent: "fence_test", Options: options, Limit: 20 * time.Second}, open, &Pins{})
}

func TestStatus(t *testing.T) {
	const power = "on off status reboot"
	secret := map[string]string{"password": "sealed:hush"}
	for name, c := range map[string]struct {
		actions, script string
		options         map[string]string
		want            string
	}{
		"on":                    {power, `[ $# = 0 ] && [ "$(cat | xargs)" = "password=hush action=status" ] && echo Status: ON`, secret, "on"},
		"off":                   {power, "echo Status: OFF; exit 2", nil, "off"},
		"wrong arguments":       {power, "echo 'bad option' >&2; exit 2", nil, "bad option"},
		"off without its code":  {power, "echo Status: OFF; exit 1", nil, "exit status 1"},
		"it says nothing":       {power, "", nil, "neither on nor off"},
		"it prints the secret":  {power, "echo '2026-03-14 03:05:00,123 ERROR: Failed: login with hush' >&2; exit 1", secret, "exit status 1: Failed: login with " + core.HiddenPassword},
		"it blocks a storage":   {"on off status", "echo Status: OFF; exit 2", nil, "does not switch power"},
		"an option is mistyped": {power, "echo Status: OFF; exit 2", map[string]string{"plugg": "3"}, "it has no option plugg"},
		"a secret has a line":   {power, "echo Status: OFF; exit 2", map[string]string{"password": "sealed:x\nplug=4"}, "line break"},
	} {
		on, err := agent(t, c.actions, c.script, c.options).IsOn(t.Context())
		got := map[bool]string{true: "on", false: "off"}[on]
		if err != nil {
			got = err.Error()
		}
		if (err == nil) != (c.want == "on" || c.want == "off") || !strings.Contains(got, c.want) || strings.Contains(got, "hush") {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestAgentThatHangs(t *testing.T) {
	a := agent(t, "on off status reboot", "sleep 600", nil)
	if _, err := a.checked(t.Context()); err != nil {
		t.Fatal(err)
	}
	a.spec.Limit = 50 * time.Millisecond
	if err := a.Switch(t.Context(), false); err == nil || !strings.Contains(err.Error(), "no response within 50ms") {
		t.Error(err)
	}
}

func TestRedfishIdentity(t *testing.T) {
	needAgents(t)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "hush" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		text := map[string]string{
			"/redfish/v1": `{"Systems":{"@odata.id":"/s"}}`, "/s": `{"Members":[{"@odata.id":"/s/0"},{"@odata.id":"/s/1"}]}`, "/s/1": `{"UUID":"4C4C4544-004A-3310-804B-B4C04F565931"}`,
		}[r.URL.Path]
		_, _ = io.WriteString(w, text[:20])
		_ = http.NewResponseController(w).Flush() // in two chunks
		_, _ = io.WriteString(w, text[20:])
	}))
	defer server.Close()
	at, _ := url.Parse(server.URL)
	for options, want := range map[[2]string]string{
		{"hush", "1"}: "4c4c4544004a3310804bb4c04f565931", {"wrong", "1"}: "login refused", {"hush", ""}: "certificate",
	} {
		got, err := New(core.FenceDevice{Agent: "fence_redfish", Limit: 20 * time.Second, Options: map[string]string{
			"ip": at.Hostname(), "ipport": at.Port(), "username": "root", "password": "sealed:" + options[0], "ssl_insecure": options[1],
		}}, open, &Pins{}).Identity(t.Context())
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%v: %s", options, got)
		}
	}
}
