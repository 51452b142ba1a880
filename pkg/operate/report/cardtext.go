package report

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/event"
)

// wordProblem gives a card the words of the problem that is its cause.
func (b builder) wordProblem(c *Card, s Status) {
	kind, _, _ := strings.Cut(c.ID, "/")
	p := c.Details[max(0, slices.IndexFunc(c.Details, func(p Problem) bool { return p.Kind == kind }))]
	text, lastAttempt, _ := strings.Cut(p.Text, ". Last attempt: ")
	title, rest := cutHeadline(text)
	c.Title, c.Text, c.Steps = b.withSubject(p, title), b.sentence(rest), b.steps(p.Next)
	next := strings.ToLower(p.Next)
	c.Wait = next == "wait" || strings.HasPrefix(next, "wait:") || strings.HasPrefix(next, "wait for ") || strings.HasPrefix(next, "wait a few ")
	if kind == kindFence {
		c.Wait = strings.HasPrefix(next, "wait") && !b.isStuck(core.NodeName(c.name))
		if down, _ := heldBy(s, c.name); len(down) > 0 {
			c.Title, c.Text = downText(down), strings.TrimSpace(c.Title+". "+c.Text)
		}
		if !c.Wait && c.Steps[0] == "Wait." {
			c.Steps = c.Steps[1:]
		}
	}
	if kind == kindDown {
		b.addWhatStartsIt(c, s.service(c.name), s)
	}
	if risk := riskOf(c.Details, s); risk != "" && kind != kindCandidates {
		c.Text = strings.TrimSpace(c.Text + " " + risk)
	}
	if len(c.Details) == 1 && lastAttempt == "" {
		c.Details = nil
	}
}

// patience is how long a service may be down before keepone needs help.
const patience = 5 * time.Minute

// addWhatStartsIt completes the card of a service that is down.
func (b builder) addWhatStartsIt(c *Card, svc Service, s Status) {
	if since, err := time.Parse(time.RFC3339, svc.DownSince); err == nil && c.Wait && b.facts.At.Sub(since) > patience {
		c.Wait, c.Steps = false, []string{"Fix the cause. keepone keeps trying, and `keepone history` shows every attempt."}
	}
	if svc.State != StateBlocked || b.state.Maintenance.On {
		return
	}
	for _, n := range s.Nodes {
		if n.Standby && n.Heard && b.eligible(core.NodeName(n.Name), core.ServiceName(svc.Name)) {
			c.Steps = []string{fmt.Sprintf("%[1]s is drained. If it can run services: `keepone undrain %[1]s`.", n.Name), "Otherwise repair one of the other nodes."}
			return
		}
	}
}

// riskOf returns a sentence if a cause leaves services without a candidate.
func riskOf(problems []Problem, s Status) string {
	if !slices.ContainsFunc(problems, func(p Problem) bool { return p.Kind == kindCandidates }) {
		return ""
	}
	return s.Risk()
}

// cutHeadline splits a text after its first clause.
func cutHeadline(text string) (title, rest string) {
	at := len(text)
	for _, end := range []string{": ", ". "} {
		if i := strings.Index(text, end); i >= 0 {
			at = min(at, i)
		}
	}
	return text[:at], text[min(at+2, len(text)):]
}

// withSubject makes a sentence of a text such as "its BMC can't be used".
func (b builder) withSubject(p Problem, text string) string {
	sort, subject := p.subject()
	switch sort {
	case "service":
		subject = event.Subject(b.state.Spec, core.ServiceName(subject))
	case "resource":
		subject = "Resource " + subject
	}
	first, rest, _ := strings.Cut(text, " ")
	switch {
	case subject == "":
		return strings.TrimSuffix(b.sentence(text), ".")
	case first == "it":
		return subject + " " + rest
	case first == "its":
		return subject + "'s " + rest
	case strings.Contains(text, " VMs of "+subject) || strings.Contains(text, " VM of "+subject):
		return text
	}
	return subject + ": " + text
}

// sentence returns a text with a full stop, and with a capital unless it begins with a name.
func (b builder) sentence(text string) string {
	if text == "" {
		return ""
	}
	first := text[:max(0, strings.IndexAny(text+" ", " :,'"))]
	isName := b.state.Spec.Machine(core.NodeName(first)) != nil || b.state.Spec.Service(core.ServiceName(first)) != nil
	if isName || strings.HasPrefix(first, "keepone") || first == "corosync" || strings.ContainsAny(first, "-/.0123456789") {
		return terminal.WithFullStop(text)
	}
	return terminal.Sentence(text)
}

// steps splits advice before each sentence with a command, unless that is only an alternative.
func (b builder) steps(advice string) []string {
	list := []string{}
	for sentence := range strings.SplitSeq(advice, ". ") {
		last := len(list) - 1
		switch {
		case sentence == "":
		case last < 0, strings.Contains(sentence, "`") && strings.Count(list[last], "`")%2 == 0 && beginsStep(sentence):
			list = append(list, b.sentence(sentence))
		default:
			list[last] += " " + terminal.WithFullStop(sentence)
		}
	}
	return list
}

func beginsStep(sentence string) bool {
	first, _, _ := strings.Cut(sentence, " ")
	return slices.Contains([]string{"If", "Then:", "Only", "First", "To", "Check"}, first) && !strings.Contains(sentence, "only after")
}

func printCards(p *terminal.Printer, s Status, l layout) {
	p.Line("")
	if len(s.Problems) == 0 {
		text := terminal.Green.Paint("Nothing is wrong.")
		for _, svc := range s.Services {
			if svc.State != StateRunning && svc.State != StateStopped {
				text = terminal.Yellow.Paint("Nothing is wrong, but " + svc.Name + " does not answer yet: it is " + svc.State + ".")
			}
		}
		if len(s.Cards) == 0 {
			p.Line("%s", text)
		}
	}
	for i, c := range s.Cards[:len(s.Cards)-l.gone] {
		printCard(p, c, i >= len(s.Cards)-l.short, l.step == stepWhole)
	}
	if l.gone > 0 {
		p.Line("  … and %d more.", l.gone)
	}
}

func printCard(p *terminal.Printer, c Card, short, details bool) {
	mark, title, text := terminal.Yellow.Paint("!"), terminal.Bold.Paint(c.Title+"."), " "+c.Text
	switch {
	case c.Muted != nil:
		mark, title, short = "-", c.Title+".", short || !details
		title += fmt.Sprintf(" Muted by %s until %s.", event.Person(c.Muted.By), shortTime(c.Muted.Until))
	case c.Severity == core.SeverityInfo:
		mark = "-"
	case c.Wait && !strings.HasPrefix(strings.Join(c.Steps, ""), "Wait"):
		title += " Wait."
	case c.Severity == core.SeverityCritical && !c.Wait:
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
		p.Wrap("  ", "  ", fmt.Sprintf("%s: %q in /usr/share/doc/keepone/%s.gz", m.When, m.Section, m.Page), 2)
	}
	for _, problem := range c.Details {
		if details {
			p.Wrap("    - ", "      ", terminal.WithFullStop(problem.About+": "+problem.Text)+" "+terminal.Dim.Paint(terminal.Sentence(problem.Next)), 6)
		}
	}
}

// shortTime returns a time of the next weeks.
func shortTime(text string) string {
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return text
	}
	return at.Local().Format("2 Jan 15:04")
}
