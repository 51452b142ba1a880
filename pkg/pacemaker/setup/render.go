package setup

import (
	"encoding/xml"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/shell"
)

// XML returns the CIB. It has no nodes, because they add themselves.
func (s Setup) XML() string {
	text, err := xml.MarshalIndent(s.CIB, "", "  ")
	if err != nil {
		panic(err) // can't happen: the CIB has only texts and numbers
	}
	return empty.ReplaceAllString(string(text), "/>") + "\n"
}

// empty matches the end of an element without content. No element here has a text.
var empty = regexp.MustCompile(`></[a-z_-]+>`)

// cibFile is where the pcs commands collect their changes.
const cibFile = "keepone-cib.xml"

// PCS returns the CIB as commands for pcs. They edit a copy of the CIB and push it as one change,
// so Pacemaker never sees half of it.
func (s Setup) PCS() string {
	p := pcs{}
	p.comment("Run this on one node of a running cluster, as root. corosync.conf: keepone pacemaker setup --format corosync")
	p.raw("set -e")
	p.raw("pcs cluster cib " + cibFile)
	p.raw("cp " + cibFile + " " + cibFile + ".before")
	p.comment("the cluster")
	p.command([]string{"property", "set"}, append(pairs(s.CIB.Properties), "--force")...) // unlike Pacemaker, pcs knows no milliseconds
	p.comment("services")
	for _, c := range s.CIB.Resources.Clones {
		p.clone(c)
	}
	for _, g := range s.CIB.Resources.Groups {
		for _, m := range g.Primitives {
			p.command(append(create(m), "--group", g.ID))
		}
		p.command([]string{"resource", "meta", g.ID}, pairs(g.Meta)...)
	}
	for _, m := range s.CIB.Resources.Primitives {
		if m.Class != "stonith" {
			p.command(create(m))
		}
	}
	p.comment("constraints")
	devices := map[string]bool{}
	for _, m := range s.CIB.Resources.Primitives {
		devices[m.ID] = m.Class == "stonith"
	}
	own, ofDevices := s.CIB.Constraints, []Location{}
	own.Locations = nil
	for _, l := range s.CIB.Constraints.Locations {
		if devices[l.Resource] {
			ofDevices = append(ofDevices, l)
		} else {
			own.Locations = append(own.Locations, l)
		}
	}
	p.constraints(own)
	p.comment("fencing")
	for _, m := range s.CIB.Resources.Primitives {
		if m.Class == "stonith" {
			p.command(create(m))
		}
	}
	p.constraints(Constraints{Locations: ofDevices})
	for _, l := range s.CIB.Levels {
		p.command([]string{"stonith", "level", "add", fmt.Sprint(l.Index), l.Target, l.Devices})
	}
	p.raw("pcs cluster cib-push " + cibFile + " diff-against=" + cibFile + ".before")
	return p.b.String()
}

// Removal returns the commands that remove keepone's resources in maintenance-mode. Running
// services continue. The last command makes Pacemaker forget the resources: it would stop orphans
// when maintenance-mode ends. The cluster properties stay.
func (s Setup) Removal() string {
	p := pcs{}
	p.comment("Run this on one node, as root, in maintenance-mode: keepone maintenance on --for 1h")
	p.raw("set -e")
	p.raw("pcs cluster cib " + cibFile)
	p.raw("cp " + cibFile + " " + cibFile + ".before")
	for _, g := range s.CIB.Resources.Groups {
		p.command([]string{"resource", "delete", g.ID})
	}
	for _, c := range slices.Backward(s.CIB.Resources.Clones) {
		p.command([]string{"resource", "delete", c.ID})
	}
	for _, m := range s.CIB.Resources.Primitives {
		if m.Class != "stonith" {
			p.command([]string{"resource", "delete", m.ID})
		}
	}
	p.comment("Recent versions of pcs need --force for the last fence device. If you keep resources of your own, add another device first.")
	for _, m := range s.CIB.Resources.Primitives {
		if m.Class == "stonith" {
			p.command([]string{"stonith", "delete", m.ID, "--force"})
		}
	}
	p.raw("pcs cluster cib-push " + cibFile + " diff-against=" + cibFile + ".before")
	p.raw("pcs resource refresh")
	return p.b.String()
}

type pcs struct{ b strings.Builder }

func (p *pcs) raw(line string)     { p.b.WriteString(line + "\n") }
func (p *pcs) comment(text string) { p.b.WriteString("# " + text + "\n") }

func (p *pcs) command(words []string, more ...string) {
	line := []string{"pcs", "-f", cibFile}
	for _, w := range append(slices.Clone(words), more...) {
		line = append(line, shell.QuoteIfNeeded(w))
	}
	p.raw(strings.Join(line, " "))
}

func (p *pcs) clone(c Clone) {
	kind := "clone"
	var options []string
	for _, pair := range pairs(c.Meta) {
		if pair == "promotable=true" {
			kind = "promotable" // as pcs calls it
			continue
		}
		options = append(options, pair)
	}
	p.command(append(create(c.Primitive), kind, c.ID), options...)
}

func (p *pcs) constraints(c Constraints) {
	for _, l := range c.Locations {
		if l.Node != "" {
			p.command([]string{"constraint", "location", "add", l.ID, l.Resource, l.Node, l.Score})
		}
		for _, r := range l.Rules {
			p.command([]string{"constraint", "location", l.Resource, "rule", "id=" + r.ID, "constraint-id=" + l.ID, "score=" + r.Score}, expressions(r)...)
		}
	}
	for _, o := range c.Orders {
		p.command([]string{"constraint", "order", o.FirstAction, o.First, "then", o.ThenAction, o.Then, "kind=" + o.Kind, "id=" + o.ID})
	}
	for _, l := range c.Colocations {
		p.command([]string{"constraint", "colocation", "add", l.Resource, "with", l.WithRole, l.With, "score=" + l.Score, "id=" + l.ID})
	}
}

func expressions(r Rule) []string {
	var words []string
	for i, e := range r.Expressions {
		if i > 0 {
			words = append(words, r.Join)
		}
		if e.Value == "" {
			words = append(words, e.Operation, e.Attribute)
			continue
		}
		words = append(words, e.Attribute, e.Operation, e.Type, e.Value)
	}
	return words
}

// create returns the command that makes a resource, without its group or clone.
func create(m Primitive) []string {
	words := []string{"resource", "create", m.ID, m.agent()}
	if m.Class == "stonith" {
		words = []string{"stonith", "create", m.ID, m.Type}
	}
	words = append(words, pairs(m.Params)...)
	for _, o := range m.Ops {
		words = append(words, "op", o.Name, "interval="+o.Interval, "timeout="+o.Timeout)
		if o.Role != "" {
			words = append(words, "role="+o.Role)
		}
		if o.OnFail != "" {
			words = append(words, "on-fail="+o.OnFail)
		}
		words = append(words, pairs(o.Params)...)
	}
	if len(m.Meta) > 0 {
		words = append(append(words, "meta"), pairs(m.Meta)...)
	}
	return words
}

func pairs(sets []Set) []string {
	var out []string
	for _, s := range sets {
		for _, p := range s.Pairs {
			out = append(out, p.Name+"="+p.Value)
		}
	}
	return out
}
