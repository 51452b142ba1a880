package report

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/status"
)

// DoctorReport is the output of `keepone doctor -o json`.
type DoctorReport struct {
	Schema int     `json:"schema"`
	Bad    int     `json:"bad"` // number of failed checks
	Checks []Check `json:"checks"`
}

// Check is the result of one check.
type Check struct {
	Node string `json:"node"` // empty: the whole cluster
	Name string `json:"what"`
	OK   bool   `json:"ok"`
	Text string `json:"words"` // the finding, and what to do if it failed
	// the check has passed, but has found a risk that an operator may be unable to remove. Missing otherwise
	Note bool `json:"note,omitempty"`
}

const toleranceCheck = "loss of a machine"

// ToleranceChecks returns the verdict of a status as lines of `keepone doctor`. An unknown verdict fails the check.
func ToleranceChecks(t status.Tolerance) []api.Check {
	if t.Answer != status.ToleranceNo {
		return []api.Check{{What: toleranceCheck, OK: t.Answer == status.ToleranceYes, Text: t.Text(), Needs: api.NeedsOtherNode}}
	}
	var checks []api.Check
	for _, gap := range t.Gaps {
		text := gap.Reason + ". " + terminal.Capitalize(gap.Advice)
		if len(gap.Machines) > 0 {
			text = "without " + terminal.Names(gap.Machines, "or") + ": " + text
		}
		checks = append(checks, api.Check{What: toleranceCheck, Text: text, Problem: status.KindTolerance.ID, Needs: api.NeedsOtherNode})
	}
	return checks
}

// NewDoctorReport returns the report for a daemon's response.
func NewDoctorReport(d api.Doctor) DoctorReport {
	r := DoctorReport{Schema: status.Schema, Checks: []Check{}}
	for _, check := range d.Checks {
		r.Checks = append(r.Checks, Check{string(check.Node), check.What, check.OK, check.Text, check.Note})
		if !check.OK {
			r.Bad++
		}
	}
	return r
}

// DoctorText writes a DoctorReport as text. Equal findings of several nodes share one line. Problems come first,
// then notes.
func DoctorText(w io.Writer, r DoctorReport, style terminal.Style) error {
	p := terminal.Printer{Style: style}
	isUnknown := slices.ContainsFunc(r.Checks, func(c Check) bool { return c.Name == toleranceCheck && c.Note })
	switch {
	case r.Bad == 0 && isUnknown:
		p.Line("%s", terminal.Yellow.Paint("No check has failed, but it is not known whether a failover would work."))
	case r.Bad == 0:
		p.Line("%s", terminal.Green.Paint("Everything that a failover needs works."))
	default:
		p.Line("%s", terminal.Red.Paint(fmt.Sprintf("%d of %d checks failed.", r.Bad, len(r.Checks))))
	}
	bad := terminal.Printer{Style: style}
	notes := terminal.Printer{Style: style}
	good := terminal.Printer{Style: style}
	for _, g := range r.groups() {
		switch {
		case g.Note:
			notes.Wrap(terminal.Yellow.Paint("note")+" ", "     ", g.nodeNames(r)+": "+g.Name+": "+g.Text, 5)
		case g.OK:
			good.Wrap(terminal.Green.Paint("ok ")+"  ", "       ", g.Name+": "+g.Text+" ("+g.nodeNames(r)+")", 7)
		default:
			bad.Wrap(terminal.Red.Paint("BAD")+"  ", "     ", g.nodeNames(r)+": "+g.Name+": "+g.Text, 5)
		}
	}
	p.Paragraph(&bad)
	p.Paragraph(&notes)
	p.Paragraph(&good)
	return p.Print(w)
}

// checkGroup is a finding and the nodes that have it.
type checkGroup struct {
	Check
	nodes []string
}

// groups returns the findings in the order of the checks.
func (r DoctorReport) groups() []checkGroup {
	var list []checkGroup
	for _, check := range r.Checks {
		i := slices.IndexFunc(list, func(g checkGroup) bool {
			hasSameResult := g.Name == check.Name && g.OK == check.OK && g.Text == check.Text
			return hasSameResult && check.Node != "" && g.Node != ""
		})
		if i < 0 {
			i = len(list)
			list = append(list, checkGroup{Check: check})
		}
		list[i].nodes = append(list[i].nodes, check.Node)
	}
	return list
}

func (g checkGroup) nodeNames(r DoctorReport) string {
	all := map[string]bool{}
	for _, check := range r.Checks {
		all[check.Node] = true
	}
	delete(all, "")
	switch {
	case g.Node == "":
		return "cluster"
	case len(g.nodes) == len(all) && len(all) > 1:
		return "all nodes"
	}
	return strings.Join(g.nodes, ", ")
}
