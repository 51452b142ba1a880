package sim

import (
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/status"
)

// Behaviour plays a plan, and returns what happened without any sentence of the product: the typed fields of each
// event, and of the cards of the status whenever they change. test/wording compares it between two builds.
func Behaviour(p Plan) []string {
	w := New(p.Shape, false)
	var lines []string
	shown := ""
	var poll func()
	poll = func() {
		if w.journal.closed {
			return
		}
		if w.hasLeader() {
			if cards := cardFacts(w.status()); cards != shown {
				shown = cards
				lines = append(lines, fmt.Sprintf("%s cards:%s", w.now, cards))
			}
		}
		w.at(time.Second, poll)
	}
	w.at(FirstLook, poll)
	outcome := w.play(p)
	for _, e := range outcome.Events {
		lines = append(lines, fmt.Sprintf("%s %s %s", e.At, e.Kind, e.facts()))
	}
	return append(lines, fmt.Sprintf("end at %s: %d violations, stalled=%t", outcome.Time, len(outcome.Broken), outcome.Stalled != ""))
}

func cardFacts(status status.Status) string {
	var text strings.Builder
	for _, c := range status.Cards {
		fmt.Fprintf(&text, " [%s %s wait=%t steps=%d details=%d mutable=%t]", c.ID, c.Severity, c.Wait, len(c.Steps), len(c.Details), c.CanBeMuted())
	}
	return text.String()
}

// facts returns the text of an event without the parts that the product has worded.
func (e Event) facts() string {
	switch {
	case e.typed != "":
		return e.typed
	case e.Kind == eventRefused, e.Kind == eventAgent:
		return ""
	}
	return e.Text
}
