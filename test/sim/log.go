package sim

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Event is one line of a scenario's log.
type Event struct {
	At   time.Duration
	Kind string
	Text string

	typed string // of an event of the history: its fields other than the reason
}

// logged is the precision of times in the log. A model that is slightly faster seldom changes them.
const logged = 500 * time.Millisecond

// String returns the line.
func (e Event) String() string {
	return strings.TrimRight(fmt.Sprintf("%6.1fs %-11s %s", e.At.Round(logged).Seconds(), e.Kind, e.Text), " ")
}

// Kinds of events that are not the history's.
const (
	eventScript   = "script"    // a command of the script
	eventRepaired = "repaired"  // the end of a fault
	eventAnswers  = "answers"   // where a service really answers
	eventPowerOff = "power-off" // an order to a BMC
	eventPowerOn  = "power-on"
	eventCommand  = "command" // of a roll
	eventShutdown = "shutdown"
	eventWatchdog = "watchdog" // it resets a node
	eventRefused  = "refused"  // a request or a document
	eventAgent    = "agent"    // the result of a resource agent that the script ran
)

// journal is a scenario's log.
type journal struct {
	events  []Event
	closed  bool   // the script is over
	text    string // all of it, with the State at its end
	serving []string
}

func (w *World) note(kind, format string, args ...any) {
	if w.journal.closed && !w.trace.verbose {
		return
	}
	text := fmt.Sprintf(format, args...)
	if !w.journal.closed {
		w.journal.events = append(w.journal.events, Event{At: w.now, Kind: kind, Text: text})
	}
	w.say("%s %s", kind, text)
}

// noteHistory notes the new events of the history.
func (w *World) noteHistory(e core.Event) {
	w.note(string(e.Kind), "%s", describe(e))
	if !w.journal.closed {
		withoutReason := e
		withoutReason.Reason = ""
		w.journal.events[len(w.journal.events)-1].typed = "(" + describe(withoutReason) + ")"
	}
	if p := e.Phases; p != nil {
		for _, d := range []time.Duration{p.Detect, p.Decide, p.Fence, p.Stop, p.Storage, p.Start, p.Probe} {
			if d < 0 {
				w.checks.breaks("a phase of %s has a negative length: %+v", e.Reason, *p)
			}
		}
	}
}

// noteAnswers notes where services answer, in truth, if that has changed.
func (w *World) noteAnswers() {
	if w.journal.closed {
		return
	}
	for i := range w.ceph.images {
		at := ""
		for _, n := range w.nodes {
			if h := n.here[i]; h.running && n.alive() && h.answers() && w.net.reachesCeph(n) && !w.clients.unplugged[n] {
				at = strings.TrimSpace(at + " " + string(n.name))
			}
		}
		if at == w.journal.serving[i] {
			continue
		}
		w.journal.serving[i] = at
		if at == "" {
			at = "nowhere"
		}
		w.note(eventAnswers, "%s %s", service(i), at)
	}
}

// timeInName is the time at the end of a snapshot's name. A model that is slightly faster would change it.
var timeInName = regexp.MustCompile(`-1970\d{4}-\d{6}(\.\d+)?`)

// describe returns an event of the history as text.
func describe(e core.Event) string {
	var b strings.Builder
	if e.Service != "" {
		fmt.Fprintf(&b, "%s ", e.Service)
	}
	if e.Epoch != 0 {
		fmt.Fprintf(&b, "@%d ", e.Epoch)
	}
	switch {
	case e.From != "" || e.To != "":
		fmt.Fprintf(&b, "%s→%s ", e.From, e.To)
	case e.Node != "":
		fmt.Fprintf(&b, "%s ", e.Node)
	}
	if e.Proof != "" {
		fmt.Fprintf(&b, "[%s] ", e.Proof)
	}
	b.WriteString(timeInName.ReplaceAllString(e.Reason, "-TIME"))
	if p := e.Phases; p != nil {
		for _, part := range []struct {
			name string
			d    time.Duration
		}{
			{"detect", p.Detect},
			{"fence", p.Fence},
			{"stop", p.Stop},
			{"decide", p.Decide},
			{"storage", p.Storage},
			{"start", p.Start},
			{"probe", p.Probe},
		} {
			if d := part.d.Round(logged); d != 0 {
				fmt.Fprintf(&b, " %s=%s", part.name, d)
			}
		}
	}
	return b.String()
}

// summary describes the State at the end of a script.
func (w *World) summary() string {
	var b strings.Builder
	s := w.raft.newest()
	for _, name := range s.ServiceNames() {
		svc := s.Services[name]
		state := "no grant"
		if g := svc.Grant; g != nil {
			state = fmt.Sprintf("%s on %s at epoch %d", g.Phase, g.Node, g.Epoch)
		}
		if svc.Blocked != "" {
			state += "; blocked: " + svc.Blocked
		}
		fmt.Fprintf(&b, "end: %s %s\n", name, state)
	}
	for _, n := range w.nodes {
		switch is := s.Nodes[n.name]; {
		case is.Standby:
			fmt.Fprintf(&b, "end: %s %s, standby (%s)\n", n.name, is.State, is.Reason)
		case is.State != core.NodeOnline:
			fmt.Fprintf(&b, "end: %s %s (%s)\n", n.name, is.State, is.Reason)
		}
	}
	for _, f := range s.Fences {
		if f.Open() {
			fmt.Fprintf(&b, "end: fence %d of %s is open, attempt %d: %s\n", f.ID, f.Node, f.Attempt, f.Note)
		}
	}
	for _, r := range s.Requests {
		fmt.Fprintf(&b, "end: request %s %s: %s\n", r.Kind, r.State, r.Answer)
	}
	return b.String()
}

// closeLog ends the log of a script.
func (w *World) closeLog() {
	if w.journal.closed {
		return
	}
	lines := make([]string, 0, len(w.journal.events))
	for _, e := range w.journal.events {
		lines = append(lines, e.String())
	}
	w.journal.text = strings.Join(slices.Concat(lines, []string{w.summary()}), "\n")
	w.journal.closed = true
}

// trace is what happened: always as a checksum that differs for different runs, and as text if that
// is wanted.
type trace struct {
	verbose bool
	sum     uint64
	lines   []string
}

func newTrace(verbose bool) *trace { return &trace{verbose: verbose, sum: 14695981039346656037} }

// mix is FNV-1a, a word at a time.
func (t *trace) mix(words ...uint64) {
	for _, word := range words {
		t.sum = (t.sum ^ word) * 1099511628211
	}
}

func (t *trace) say(at time.Duration, text string) {
	t.lines = append(t.lines, strings.TrimRight(fmt.Sprintf("%9.3fs %s", at.Seconds(), text), " "))
}
