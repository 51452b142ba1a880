package journal

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coreos/go-systemd/v22/journal"
)

// TestConsoleFlood: a container that floods its console leaves keeponed most of what journald
// accepts from the unit. The journal shows how many lines are missing, also if no other line
// follows.
func TestConsoleFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lines []string
		c := newConsoles(func(line string, _ journal.Priority, fields map[string]string) error {
			if fields["SYSLOG_IDENTIFIER"] != "one" || fields["KEEPONE_SERVICE"] != "one" {
				t.Errorf("%q has the fields %v", line, fields)
			}
			lines = append(lines, line)
			return nil
		})
		for second := range 29 {
			c.Write("one", strings.Repeat(fmt.Sprintf("line %d\n", second), 1000))
			time.Sleep(time.Second)
		}
		if len(lines) != consoleLines {
			t.Errorf("%d lines in one interval", len(lines))
		}
		lines = nil
		time.Sleep(2 * time.Second)
		c.ReportDropped()
		c.ReportDropped()
		c.Write("one", "after\n")
		if want := []string{"27000 console lines were dropped: more than 2000 came within 30s", "after"}; !slices.Equal(lines, want) {
			t.Errorf("%q, want %q", lines, want)
		}
	})
}

func TestConsoleIsPrintable(t *testing.T) {
	var lines []string
	c := newConsoles(func(line string, _ journal.Priority, _ map[string]string) error {
		lines = append(lines, line)
		return nil
	})
	c.Write("one", "[\x1b[0;32m  OK  \x1b[0m] Started cron.\r\n\n\x1b]0;title\a\n")
	if want := []string{"[  OK  ] Started cron.", "�]0;title�"}; !slices.Equal(lines, want) {
		t.Errorf("%q, want %q", lines, want)
	}
}
