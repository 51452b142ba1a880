package notify

import (
	"os"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

// TestSend: keepone-notify gets its order through standard input only, and no error has its output,
// which may have secrets after a crash.
func TestSend(t *testing.T) {
	program := ProgramIn(t.TempDir())
	order := Order{URL: "ntfy://:secret@example.org/alarms", Title: "one", Severity: core.SeverityWarning, Event: 7}
	for _, c := range []struct{ name, script, want string }{
		{"missing", "", "is missing: reinstall the keepone package"},
		{"refused", `cat > /dev/null; echo '{"error":"connection refused"}'`, "connection refused"},
		{"crashed", `cat; cat >&2; exit 2`, "keepone-notify failed with exit code 2"},
		{"silent", `cat > /dev/null`, "keepone-notify returned no result"},
		{"accepted", `cat > $0.in; echo "$@" > $0.args; env > $0.env; echo '{"error":""}'`, ""},
	} {
		if c.script != "" {
			if err := os.WriteFile(string(program), []byte("#!/bin/sh\n"+c.script+"\n"), 0o755); err != nil {
				t.Fatal(err)
			}
		}
		err := program.Send(t.Context(), "phone", order)
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "secret")) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
	for ending, want := range map[string]string{".in": `{"url":"ntfy://:secret@example.org/alarms","title":"one","severity":"warning","event":7}`, ".args": "send phone\n", ".env": "LC_ALL=C"} {
		text, err := os.ReadFile(string(program) + ending)
		if err != nil || !strings.Contains(string(text), want) || ending != ".in" && strings.Contains(string(text), "secret") {
			t.Errorf("%s: %s %v", ending, text, err)
		}
	}
}
