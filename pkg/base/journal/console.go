package journal

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/journal"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
)

// Limits for the consoles of all containers together. journald limits what a unit logs at one
// priority, whatever the identifier, and drops the rest. These lines count for keeponed.service:
// they may use a fifth of its LogRateLimitBurst, so that keeponed's own messages are not dropped.
const (
	consoleLines    = 2000
	consoleInterval = 30 * time.Second
)

// Consoles writes the output of containers' consoles to the journal, with the service as the
// identifier. It must be used by one goroutine only.
type Consoles struct {
	send    sender
	began   time.Time      // when the interval began
	lines   int            // written in the interval
	dropped map[string]int // lines, by service
}

// NewConsoles returns Consoles that write to the journal.
func NewConsoles() *Consoles { return newConsoles(journal.Send) }

func newConsoles(send sender) *Consoles { return &Consoles{send: send, dropped: map[string]int{}} }

// escapeSequence matches what programs send to a terminal to set colours or move the cursor.
var escapeSequence = regexp.MustCompile(`\x1b\[[0-?]*[ -/]*[@-~]`)

// Write writes the lines of text up to the limit, and counts the rest.
func (c *Consoles) Write(service, text string) {
	c.ReportDropped()
	for line := range strings.Lines(text) {
		line = terminal.Printable(escapeSequence.ReplaceAllString(strings.TrimRight(line, "\r\n"), ""))
		switch {
		case line == "":
		case c.lines >= consoleLines:
			c.dropped[service]++
		default:
			c.lines++
			c.write(service, line, journal.PriInfo)
		}
	}
}

// ReportDropped begins a new interval when the last one is over, and logs how many lines were
// dropped in it. Call it regularly: a container may be silent after a flood.
func (c *Consoles) ReportDropped() {
	if time.Since(c.began) < consoleInterval {
		return
	}
	for service, n := range c.dropped {
		notice := fmt.Sprintf("%d console lines were dropped: more than %d came within %s", n, consoleLines, consoleInterval)
		c.write(service, notice, journal.PriWarning)
	}
	clear(c.dropped)
	c.began, c.lines = time.Now(), 0
}

func (c *Consoles) write(service, line string, priority journal.Priority) {
	// There is nowhere else to report an error.
	_ = c.send(line, priority, map[string]string{"SYSLOG_IDENTIFIER": service, field("service"): service})
}
