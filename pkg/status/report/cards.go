package report

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/status"
)

func printCards(p *terminal.Printer, s status.Status, l layout) {
	p.Line("")
	if len(s.Problems) == 0 {
		text := terminal.Green.Paint("Nothing is wrong.")
		for _, svc := range s.Services {
			if isNotRunning(svc) {
				text = terminal.Yellow.Paint("Nothing is wrong, but " + svc.Name + " does not respond yet: it is " + svc.State + ".")
			}
		}
		if s.Summary.Urgency == status.UrgencyWait && !slices.ContainsFunc(s.Services, isNotRunning) {
			text = terminal.Yellow.Paint(s.Summary.Headline + ". " + s.Summary.ToDo)
		}
		if len(s.Cards) == 0 && (s.Tolerance.Answer != status.ToleranceNo || s.Maintenance != nil) {
			p.Line("%s", text)
		}
	}
	for i, c := range s.Cards[:len(s.Cards)-l.gone] {
		printCard(p, c, i >= len(s.Cards)-l.short, l.step == stepWhole)
	}
	if l.gone > 0 {
		p.Line("  … and %d more.", l.gone)
	}
	isUrgent := len(s.Cards) > 0 && s.Cards[0].Severity == core.SeverityCritical // the present failure matters more than the next
	_, hasOwnCard := s.Card(status.KindTolerance.ID)
	hasRoom := !isUrgent && l.short == 0
	if hasRoom && !hasOwnCard && len(s.Services) > 0 {
		printTolerance(p, s.Tolerance)
	}
}

func isNotRunning(svc status.Service) bool {
	return svc.State != status.StateRunning && svc.State != status.StateStopped
}

func printTolerance(p *terminal.Printer, t status.Tolerance) {
	color := terminal.Yellow
	if t.Answer == status.ToleranceYes {
		color = terminal.Green
	}
	p.Wrap("", "", color.Paint(terminal.Sentence(t.Text())), 0)
}

func printCard(p *terminal.Printer, c status.Card, short, details bool) {
	mark := terminal.Yellow.Paint("!")
	title := terminal.Bold.Paint(c.Title + ".")
	text := " " + c.Text
	switch {
	case c.Muted != nil:
		mark = "-"
		short = short || !details
		title = fmt.Sprintf("%s. Muted by %s until %s.", c.Title, history.Person(c.Muted.By), shortTime(c.Muted.Until))
	case c.Severity == core.SeverityInfo:
		mark = "-"
	case c.Wait && !c.StepsSayWait:
		title += " Wait."
	case c.MayPass:
		title += " This may pass by itself."
	case c.NeedsAction():
		mark = terminal.Red.Paint("!")
	}
	if short {
		text = ""
	}
	if c.CanBeMuted() && !c.Wait {
		text += " " + terminal.Dim.Paint("["+c.ID+"]")
	}
	p.Wrap(mark+" ", "  ", title+text, 2)
	if short {
		return
	}
	for i, step := range c.Steps {
		if len(c.Steps) == 1 {
			p.Wrap("  → ", "    ", step, 4)
		} else {
			p.Wrap(fmt.Sprintf("  %d. ", i+1), "     ", step, 5)
		}
	}
	if m := c.Manual; m != nil {
		p.Wrap("  ", "  ", fmt.Sprintf("%s: %q in /usr/share/doc/keepone/%s", m.When, m.Section, m.Page), 2)
	}
	for _, problem := range c.Details {
		if details {
			p.Wrap("    - ", "      ", terminal.WithFullStop(problem.About+": "+problem.Text)+" "+terminal.Dim.Paint(terminal.Sentence(problem.Next)), 6)
		}
	}
}

// shortTime formats an RFC 3339 time without the year, which suits times in the next few weeks.
func shortTime(text string) string {
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return text
	}
	return at.Local().Format("2 Jan 15:04")
}
