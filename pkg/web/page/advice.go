package page

import (
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/status"
)

// card is a cause with its steps in parts.
type card struct {
	status.Card
	Urgency urgency
	Word    string // for Urgency
	Parts   [][]part
	Offers  []offer
	Link    string // to Manual
	VMs     string // link to the VMs that the card is about, or empty
	// IsHeadline is true if the statement above the card has the same title.
	IsHeadline bool
}

// part is a piece of text, or a command that can be copied. The page shows a button for some commands.
type part struct {
	Text    string
	Command bool
	Offers  []offer
}

const manual = "https://github.com/keepone-ha/keepone/blob/main/docs/"

// allCards returns the cards of the status, and the notices about partial protection before its own notices.
func (v View) allCards() []status.Card {
	at := slices.IndexFunc(v.Status.Cards, func(c status.Card) bool { return c.Muted != nil || c.Severity == core.SeverityInfo })
	if at < 0 {
		at = len(v.Status.Cards)
	}
	return slices.Insert(slices.Clone(v.Status.Cards), at, opennebula.PartialProtectionCards(v.Status)...)
}

// Cards returns the cards, the worst first.
func (v View) Cards() []card {
	var list []card
	headline := v.Statement().Text
	for _, c := range v.allCards() {
		out := card{Card: c, Urgency: urgencySoon, Word: "Warning", Offers: v.muteOffers(c), IsHeadline: len(list) == 0 && c.Title == headline}
		switch status.KindOf(c.ID) {
		case opennebula.KindUnprotected:
			out.VMs = Query{Show: showUnprotected}.Link()
			if _, isOfStatus := v.Status.Card(c.ID); !isOfStatus { // there is nothing to mute
				out.Offers = nil
			}
		case status.KindVMs:
			out.VMs = Query{Show: showDown}.Link()
		}
		switch {
		case c.Muted != nil:
			out.Urgency, out.Word = "muted", "Muted by "+history.Person(c.Muted.By)+" until "+v.Clock(c.Muted.Until)
		case c.Severity == core.SeverityInfo && (c.StopsCluster || c.ID == plan.KindRoll.ID):
			out.Urgency, out.Word = urgencyWait, "Planned work"
			out.Offers = nil
		case c.Severity == core.SeverityInfo:
			out.Urgency, out.Word = urgencyNone, "Notice"
		case c.Wait:
			out.Urgency, out.Word = urgencyWait, "Wait"
		case c.MayPass:
			out.Urgency, out.Word = urgencyWait, "May pass"
		case c.NeedsAction():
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
