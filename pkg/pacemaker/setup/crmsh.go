package setup

import (
	"fmt"
	"slices"
	"strings"
)

// CRMSh returns the CIB as a script for `crm --file`. The groups follow in a second change, because crmsh would otherwise
// put them before the clones. See Resources.
func (s Setup) CRMSh() string {
	var c crmsh
	c.line("# Run this on one node of a running cluster, as root: crm --file FILE")
	c.line("configure")
	c.line(section("property", s.CIB.Properties))
	for _, clone := range s.CIB.Resources.Clones {
		c.primitive(clone.Primitive)
		c.line("clone", clone.ID, clone.Primitive.ID, section("meta", clone.Meta))
	}
	for _, p := range s.CIB.Resources.Primitives {
		c.primitive(p)
	}
	c.constraints(Constraints{Locations: s.CIB.Constraints.Locations})
	c.levels(s.CIB.Levels)
	if len(s.CIB.Resources.Groups) > 0 {
		c.line("commit")
	}
	for _, g := range s.CIB.Resources.Groups {
		words := []string{"group", g.ID}
		for _, p := range g.Primitives {
			c.primitive(p)
			words = append(words, p.ID)
		}
		c.line(append(words, section("meta", g.Meta))...)
	}
	c.constraints(Constraints{Orders: s.CIB.Constraints.Orders, Colocations: s.CIB.Constraints.Colocations})
	c.line("commit")
	return c.String()
}

type crmsh struct{ strings.Builder }

func (c *crmsh) line(words ...string) {
	words = slices.DeleteFunc(words, func(word string) bool { return word == "" })
	c.WriteString(strings.Join(words, " ") + "\n")
}

// section returns a keyword with its values, or "" if there are none.
func section(keyword string, sets []Set) string {
	if len(sets) == 0 {
		return ""
	}
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`)
	words := []string{keyword}
	for _, s := range sets {
		for _, p := range s.Pairs {
			words = append(words, p.Name+`="`+escape.Replace(p.Value)+`"`)
		}
	}
	return strings.Join(words, " ")
}

func (c *crmsh) primitive(p Primitive) {
	words := []string{"primitive", p.ID, p.agent(), section("params", p.Params), section("meta", p.Meta)}
	for _, o := range p.Ops {
		words = append(words, "\\\n\top", o.Name, "interval="+o.Interval, "timeout="+o.Timeout)
		if o.Role != "" {
			words = append(words, "role="+o.Role)
		}
		if o.OnFail != "" {
			words = append(words, "on-fail="+o.OnFail)
		}
		words = append(words, pairs(o.Params)...)
	}
	c.line(words...)
}

func (c *crmsh) constraints(all Constraints) {
	for _, l := range all.Locations {
		if l.Node != "" {
			c.line("location", l.ID, l.Resource, l.Score+":", l.Node)
		}
		for _, r := range l.Rules {
			c.line("location", l.ID, l.Resource, "rule", r.Score+":", crmshRule(r))
		}
	}
	for _, o := range all.Orders {
		c.line("order", o.ID, o.Kind+":", o.First+":"+o.FirstAction, o.Then+":"+o.ThenAction)
	}
	for _, l := range all.Colocations {
		c.line("colocation", l.ID, l.Score+":", l.Resource, l.With+":"+l.WithRole)
	}
}

// crmshRule compares values as numbers, because crmsh does not know the type integer.
func crmshRule(r Rule) string {
	var terms []string
	for _, e := range r.Expressions {
		if e.Value == "" {
			terms = append(terms, e.Operation+" "+e.Attribute)
			continue
		}
		terms = append(terms, fmt.Sprintf("%s number:%s %s", e.Attribute, e.Operation, e.Value))
	}
	return strings.Join(terms, " "+r.Join+" ")
}

// levels needs the levels of each node in their order.
func (c *crmsh) levels(levels []Level) {
	if len(levels) == 0 {
		return
	}
	words := []string{"fencing_topology"}
	for _, l := range levels {
		if l.Index == 1 {
			words = append(words, l.Target+":")
		}
		words = append(words, l.Devices)
	}
	c.line(words...)
}
