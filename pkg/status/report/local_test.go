package report

import (
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
)

// TestLocalStatusReason checks that the error is printed only if it adds something to the headline.
func TestLocalStatusReason(t *testing.T) {
	for _, unreachable := range []bool{false, true} {
		var out strings.Builder
		status := LocalStatus{Node: "a", Daemon: "EOF", DaemonUnreachable: unreachable, Guard: "answers"}
		if err := LocalStatusText(&out, status, terminal.Style{}); err != nil {
			t.Fatal(err)
		}
		if shown := strings.Contains(out.String(), "Reason: EOF"); shown == unreachable {
			t.Errorf("unreachable %t: reason shown %t:\n%s", unreachable, shown, out.String())
		}
	}
}
