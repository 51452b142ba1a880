package sim

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/txtar"
)

// Scenario is a file of test/scenario.
type Scenario struct {
	Text  string // what happens
	Plan  Plan
	Never []Never
	Want  string // the expected log; empty: it is not compared
}

// Never describes an event that must not occur: its kind, words that it has in this order, and the
// reason.
type Never struct {
	Kind  string
	Words []string
	Until time.Duration // it may occur from then on; 0: never
	Times int           // so many of them must not occur
	Why   string
	line  string
}

// String returns the line of the scenario.
func (n Never) String() string { return n.line }

// Names of a scenario's parts.
const (
	partScenario = "scenario"
	partNever    = "never"
	partScript   = "script"
	partWant     = "want"
	partTrace    = "trace"
)

const traceLines = 60 // of the end of a trace

// ReadScenario reads a scenario.
func ReadScenario(text []byte) (s Scenario, err error) {
	parts := map[string]string{}
	for _, f := range txtar.Parse(text).Files {
		parts[f.Name] = string(f.Data)
	}
	s.Text, s.Want = parts[partScenario], parts[partWant]
	old := parts["story"] != "" // written by an earlier version, with a sentence in "never"
	if old {
		s.Text = parts["story"]
	}
	if s.Text == "" || parts[partScript] == "" {
		return s, errors.New("a scenario has a part `-- scenario --` that says what happens, and a part `-- script --`")
	}
	if s.Plan, err = Parse(parts[partScript]); err != nil {
		return s, err
	}
	if s.Want != "" && s.Plan.Shape.Seed > 0 {
		return s, errors.New("a script with a seed has no expected log: it would change with every draw")
	}
	if !old {
		s.Never, err = readNever(parts[partNever])
	}
	return s, err
}

// readNever reads lines such as "power-off n2 before 20s: the reason" "grant one again: the
// reason", which forbids the second one, or "grant one 3 times: the reason".
func readNever(text string) (all []Never, err error) {
	for line := range strings.Lines(text) {
		pattern, why, _ := strings.Cut(strings.TrimSpace(line), ": ")
		words := strings.Fields(pattern)
		if len(words) == 0 || why == "" {
			return nil, fmt.Errorf("never: %q: want the words of an event, a colon, and why it must not occur", line)
		}
		n := Never{Kind: words[0], Words: words[1:], Times: 1, Why: why, line: strings.TrimSpace(line)}
		if last := len(n.Words) - 1; last > 0 && n.Words[last-1] == "before" {
			if n.Until, err = time.ParseDuration(n.Words[last]); err != nil {
				return nil, fmt.Errorf("never: %q: %w", line, err)
			}
			n.Words = n.Words[:last-1]
		}
		switch last := len(n.Words) - 1; {
		case last >= 0 && n.Words[last] == "again":
			n.Times, n.Words = 2, n.Words[:last]
		case last > 0 && n.Words[last] == "times":
			if n.Times, err = strconv.Atoi(n.Words[last-1]); err != nil {
				return nil, fmt.Errorf("never: %q: %w", line, err)
			}
			n.Words = n.Words[:last-1]
		}
		all = append(all, n)
	}
	return all, nil
}

// In returns the first event that must not have occurred; ok is false if there is none.
func (n Never) In(log []Event) (found Event, ok bool) {
	count := 0
	for _, e := range log {
		if e.Kind != n.Kind || n.Until > 0 && e.At >= n.Until {
			continue
		}
		left := n.Words
		for _, word := range strings.Fields(e.Text) {
			if len(left) > 0 && strings.Trim(word, ":;,()") == left[0] {
				left = left[1:]
			}
		}
		if len(left) > 0 {
			continue
		}
		if count++; count == n.Times {
			return e, true
		}
	}
	return Event{}, false
}

// Judge plays the scenario and returns what is wrong with the outcome, but for the expected log.
func (s Scenario) Judge(verbose bool) (o Outcome, wrong []string) {
	o = Play(s.Plan, verbose)
	wrong = append(wrong, o.Broken...)
	if o.Stalled != "" {
		wrong = append(wrong, o.Stalled)
	}
	for _, n := range s.Never {
		if e, ok := n.In(o.Events); ok {
			wrong = append(wrong, fmt.Sprintf("must not occur: %s\n%s", n, e))
		}
	}
	return o, wrong
}

// Scenario returns an outcome as a scenario: what went wrong, how to replay it, and the end of its
// trace.
func (o Outcome) Scenario() []byte {
	text := fmt.Sprintf("Found by seed %d:\n%s\n", o.Plan.Shape.Seed, strings.Join(append(o.Broken, o.Stalled), "\n"))
	lines := o.Lines[max(0, len(o.Lines)-traceLines):]
	return txtar.Format(&txtar.Archive{Files: []txtar.File{
		{Name: partScenario, Data: []byte(strings.TrimRight(text, "\n") + "\n")},
		{Name: partScript, Data: []byte(o.Plan.String())},
		{Name: partTrace, Data: []byte(strings.Join(lines, "\n") + "\n")},
	}})
}
