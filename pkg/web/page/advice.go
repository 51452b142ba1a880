package page

import (
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/event"
	"github.com/keepone-ha/keepone/pkg/operate/report"
)

// card is a cause with its steps in parts.
type card struct {
	report.Card
	Urgency urgency
	Word    string // for Urgency
	Parts   [][]part
	Offers  []offer
	Link    string // to Manual
}

// part is a piece of text, or a command that can be copied. The page shows a button for some commands.
type part struct {
	Text    string
	Command bool
	Offers  []offer
}

const manual = "https://github.com/keepone-ha/keepone/blob/main/docs/"

// Cards returns the cards, the worst first. The first one may be in the statement already.
func (v View) Cards() []card {
	var list []card
	for _, c := range v.Status.Cards {
		out := card{Card: c, Urgency: urgencySoon, Word: "Warning", Offers: v.muteOffers(c)}
		switch {
		case c.Muted != nil:
			out.Urgency, out.Word = "muted", "Muted by "+event.Person(c.Muted.By)+" until "+v.Clock(c.Muted.Until)
		case c.Severity == core.SeverityInfo:
			out.Urgency, out.Word = urgencyNone, "Notice"
		case c.Wait:
			out.Urgency, out.Word = urgencyWait, "Wait"
		case c.Severity == core.SeverityCritical:
			out.Urgency, out.Word = urgencyNow, "Act now"
		}
		for _, step := range c.Steps {
			out.Parts = append(out.Parts, v.parts(step))
		}
		if m := c.Manual; m != nil {
			out.Link = manual + m.Page + "#" + strings.ReplaceAll(strings.ToLower(m.Section), " ", "-")
		}
		list = append(list, out)
	}
	return list
}

// inline splits a text at its commands, which are in backquotes.
func inline(text string) []part {
	var list []part
	for i, text := range strings.Split(text, "`") {
		if text != "" {
			list = append(list, part{Text: text, Command: i%2 == 1})
		}
	}
	return list
}

// parts splits a step at its commands. Each command gets a line of its own, so punctuation around it is left
// out.
func (v View) parts(step string) []part {
	var list []part
	for _, p := range inline(step) {
		if p.Command {
			p.Offers = v.commandOffers(p.Text)
		} else {
			p.Text = strings.TrimSpace(strings.TrimLeft(p.Text, ".,; "))
		}
		if p.Text != "" {
			list = append(list, p)
		}
	}
	return list
}
