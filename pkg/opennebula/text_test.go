package opennebula

import (
	"io"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
)

// written returns the output of write on one line, so that tests do not depend on where it wraps.
func written(t *testing.T, write func(io.Writer) error) string {
	t.Helper()
	var text strings.Builder
	if err := write(&text); err != nil {
		t.Fatal(err)
	}
	return strings.Join(strings.Fields(text.String()), " ")
}

func TestFailedSetupChecksAreCountedAndComeLast(t *testing.T) {
	hook, socket := api.Check{What: "hook", Text: "missing"}, api.Check{What: "socket", OK: true, Text: "responds"}
	for want, checks := range map[string][]api.Check{
		"ok socket: responds keepone can fence OpenNebula's hosts.":   {socket},
		"ok socket: responds BAD hook: missing 1 of 2 checks failed.": {hook, socket},
	} {
		result := NewSetupChecks("one", SetupDone{Node: "n1", Checks: checks})
		if got := written(t, func(w io.Writer) error { return SetupText(w, result, terminal.Style{}) }); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestStuckVMIsToldFromOneThatIsStillMigrating(t *testing.T) {
	for reason, want := range map[string]string{
		"":             "VM db (7, RUNNING) is not migrated yet",
		"it is locked": "VM db (7, RUNNING) stays: it is locked",
	} {
		left := []VMLeft{{VM: 7, Name: "db", State: "RUNNING", Reason: reason}}
		if got := written(t, func(w io.Writer) error { return VMsLeftText(w, left, terminal.Style{}) }); !strings.Contains(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
