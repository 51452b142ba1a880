package config

import (
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

const notifyTables = `heartbeat_url = "https://hc.example.org/ping/1234" # outside
[[notify]]
name = "phone"
url = "ntfy://:tk_secret@ntfy.example.org/keepone" # Anna's
services = ["front"]
`

// withNotify returns the good document with targets of notifications.
func withNotify(t *testing.T, change ...string) string {
	t.Helper()
	return strings.Replace(goodDocument(t), "[timing]", strings.NewReplacer(change...).Replace(notifyTables)+"[timing]", 1)
}

func TestNotify(t *testing.T) {
	spec, err := Parse(withNotify(t), Options{File: "c.toml", UserInput: true})
	if err != nil {
		t.Fatal(err)
	}
	if target := spec.Notify[0]; target.Name != "phone" || target.Severity != core.SeverityWarning || !target.Wants(core.SeverityCritical, "front") ||
		target.Wants(core.SeverityCritical, "other") || !target.Wants(core.SeverityWarning, "") || target.Wants(core.SeverityInfo, "") {
		t.Errorf("%+v", target)
	}
	for _, c := range []struct{ old, changed, want string }{
		{`"phone"`, `""`, "notify.name is missing"},
		{"ntfy://:tk_secret@ntfy.example.org/keepone", "my-topic", `must begin with the scheme of a messaging service`},
		{`["front"]`, `["fornt"]`, `no service "fornt"`},
		{"https://hc", "hc", "must be a URL"},
		{"services", "severity = \"bad\"\nservices", "must be one of info, warning, critical"},
	} {
		if _, err := Parse(withNotify(t, c.old, c.changed), Options{File: "c.toml", UserInput: true}); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", c.changed, err)
		}
	}
}

// TestNotifyURLsAreSecrets: a URL has a token in it, so it is sealed, hidden and never shown.
func TestNotifyURLsAreSecrets(t *testing.T) {
	if _, err := Parse(withNotify(t), Options{File: "c.toml", Sealed: true}); err == nil || !strings.Contains(err.Error(), "notify.url is plain text") || !strings.Contains(err.Error(), "heartbeat_url is plain text") {
		t.Errorf("plain text is replicated: %v", err)
	}
	sealed, err := SealPasswords(withNotify(t), func(string) (string, error) { return "abc", nil })
	if err != nil || strings.Contains(sealed, "tk_secret") || strings.Contains(sealed, "1234\"") || !strings.Contains(sealed, "# Anna's") {
		t.Errorf("%v\n%s", err, sealed)
	}
	spec, err := Parse(sealed, Options{File: "c.toml", Sealed: true})
	if err != nil {
		t.Fatal(err)
	}
	if text := EffectiveDocument(spec); strings.Contains(text, "abc") || !strings.Contains(text, "name = \"phone\"") {
		t.Error(text)
	}
	changed := spec
	changed.Notify = []core.NotifySpec{{Name: "phone", URL: "sealed:xyz", Severity: core.SeverityCritical}}
	var lines []string
	for _, c := range Diff(spec, changed) {
		lines = append(lines, c.String())
	}
	if got := strings.Join(lines, "\n"); strings.Contains(got, "xyz") || !strings.Contains(got, "notify phone: url changed") || !strings.Contains(got, "severity warning → critical") {
		t.Error(got)
	}
}
