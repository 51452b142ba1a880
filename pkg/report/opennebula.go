package report

import (
	"fmt"
	"io"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/op"
)

// OpenNebula is the answer of `keepone opennebula setup --check -o json`.
type OpenNebula struct {
	Schema  int     `json:"schema"`
	Service string  `json:"service"`
	Bad     int     `json:"bad"` // failed checks
	Checks  []Check `json:"checks"`
}

// NewOpenNebula returns the report for the answer of a daemon.
func NewOpenNebula(service core.ServiceName, done op.OpenNebulaDone) OpenNebula {
	r := OpenNebula{Schema: Schema, Service: string(service), Checks: []Check{}}
	for _, check := range done.Checks {
		r.Checks = append(r.Checks, Check{string(done.Node), check.What, check.OK, check.Text})
		if !check.OK {
			r.Bad++
		}
	}
	return r
}

// driverProblems reports the drivers of OpenNebula that can't start.
func (b builder) driverProblems(svc Service) []Problem {
	failed := b.facts.Own[core.NodeName(svc.Holder)].Drivers[core.ServiceName(svc.Name)]
	if len(failed) == 0 || svc.State != StateRunning {
		return nil
	}
	text := "a driver of OpenNebula can't start, so what needs it is not carried out: " + failed[0]
	if len(failed) > 1 {
		text += fmt.Sprintf(" (and %d more)", len(failed)-1)
	}
	return []Problem{newProblem("service "+svc.Name, text, op.DriverAdvice)}
}

// OpenNebulaText writes an OpenNebula as text. Problems come last, where a long list ends on the
// screen.
func OpenNebulaText(w io.Writer, r OpenNebula, style Style) error {
	p := printer{style: style}
	for _, c := range r.Checks {
		if c.OK {
			p.wrap(style.paint(green, "ok ")+"  ", "     ", c.Name+": "+c.Text, 5)
		}
	}
	for _, c := range r.Checks {
		if !c.OK {
			p.wrap(style.paint(red, "BAD")+"  ", "     ", c.Name+": "+c.Text, 5)
		}
	}
	if r.Bad == 0 {
		p.line("\n%s", style.paint(green, "OpenNebula can have its hosts fenced."))
	} else {
		p.line("\n%s", style.paint(red, fmt.Sprintf("%d of %d checks failed.", r.Bad, len(r.Checks))))
	}
	_, err := io.WriteString(w, p.b.String())
	return err
}
