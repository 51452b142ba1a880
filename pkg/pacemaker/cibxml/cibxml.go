// Package cibxml reads and changes a whole CIB, including the parts that keepone does not know.
package cibxml

import (
	"encoding/xml"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// The types of keepone's resource agents.
const (
	ContainerAgent = "container"
	VolumeAgent    = "rbd"
)

// Element is a CIB, or a part of one.
type Element struct {
	XMLName  xml.Name
	Attrs    []xml.Attr `xml:",any,attr"`
	Comment  string     `xml:",comment"`
	Children []*Element `xml:",any"`
}

// New returns an element with attributes, given as alternating names and values.
func New(name string, attrs ...string) *Element {
	e := &Element{XMLName: xml.Name{Local: name}}
	for pair := range slices.Chunk(attrs, 2) {
		e.Set(pair[0], pair[1])
	}
	return e
}

// Parse reads the output of `cibadmin --query`.
func Parse(text []byte) (*Element, error) {
	var cib Element
	if err := xml.Unmarshal(text, &cib); err != nil {
		return nil, fmt.Errorf("read the CIB: %w", err)
	}
	if cib.Name() != "cib" {
		return nil, fmt.Errorf("read the CIB: it begins with <%s>, expected <cib>", cib.Name())
	}
	return &cib, nil
}

// Text returns the element as XML.
func (e *Element) Text() ([]byte, error) { return xml.Marshal(e) }

// Name returns the name of the element.
func (e *Element) Name() string { return e.XMLName.Local }

// Attr returns the value of an attribute, or "".
func (e *Element) Attr(name string) string {
	for _, a := range e.Attrs {
		if a.Name.Local == name {
			return a.Value
		}
	}
	return ""
}

// Set adds or replaces an attribute.
func (e *Element) Set(name, value string) {
	e.Attrs = slices.DeleteFunc(e.Attrs, func(a xml.Attr) bool { return a.Name.Local == name })
	e.Attrs = append(e.Attrs, xml.Attr{Name: xml.Name{Local: name}, Value: value})
}

// All returns the elements with a name, at any depth below e.
func (e *Element) All(name string) iter.Seq[*Element] {
	return func(yield func(*Element) bool) { e.visit(name, yield) }
}

func (e *Element) visit(name string, yield func(*Element) bool) bool {
	for _, child := range e.Children {
		if child.Name() == name && !yield(child) {
			return false
		}
		if !child.visit(name, yield) {
			return false
		}
	}
	return true
}

// Section returns the first element with a name below e, or an empty one.
func (e *Element) Section(name string) *Element {
	for found := range e.All(name) {
		return found
	}
	return New(name)
}

// ByID returns the element with a name and an ID below e, or nil.
func (e *Element) ByID(name, id string) *Element {
	for found := range e.All(name) {
		if found.Attr("id") == id {
			return found
		}
	}
	return nil
}

// Pairs returns the nvpairs in those children of e that have a name, such as meta_attributes.
func (e *Element) Pairs(set string) []*Element {
	var pairs []*Element
	for _, child := range e.Children {
		if child.Name() == set {
			pairs = slices.AppendSeq(pairs, child.All("nvpair"))
		}
	}
	return pairs
}

func valueIn(pairs []*Element, name string) string {
	for _, pair := range pairs {
		if pair.Attr("name") == name {
			return pair.Attr("value")
		}
	}
	return ""
}

// Parameter returns the value of a resource's parameter, or "".
func (e *Element) Parameter(name string) string { return valueIn(e.Pairs("instance_attributes"), name) }

// Property returns the value of a cluster property, or "".
func (e *Element) Property(name string) string {
	return valueIn(e.Section("crm_config").Pairs("cluster_property_set"), name)
}

// Without returns a copy that lacks some elements, and all comments.
func (e *Element) Without(removed []*Element) *Element {
	rest := &Element{XMLName: e.XMLName, Attrs: slices.Clone(e.Attrs)}
	for _, child := range e.Children {
		if !slices.Contains(removed, child) {
			rest.Children = append(rest.Children, child.Without(removed))
		}
	}
	return rest
}

// ResourceOf returns the ID of the resource with which one of keepone's agents runs a service, or "". An operator may
// have chosen that ID.
func (e *Element) ResourceOf(agent string, service core.ServiceName) string {
	for p := range e.Section("resources").All("primitive") {
		if p.Attr("provider") == "keepone" && p.Attr("type") == agent && p.Parameter("service") == string(service) {
			return p.Attr("id")
		}
	}
	return ""
}

// IsOurs reports whether a resource is or contains one of keepone's.
func (e *Element) IsOurs(resource string) bool {
	for _, kind := range []string{"primitive", "group", "clone"} {
		found := e.Section("resources").ByID(kind, resource)
		if found == nil {
			continue
		}
		primitives := slices.AppendSeq([]*Element{found}, found.All("primitive"))
		return slices.ContainsFunc(primitives, func(p *Element) bool { return p.Attr("provider") == "keepone" })
	}
	return false
}

// HasDates reports whether the scheduler's decisions can change without a change of the CIB.
func (e *Element) HasDates() bool { return len(e.Section("date_expression").Attrs) > 0 }

// AddPromotionScores adds the scores that the agent of a volume publishes once it is started. Otherwise a volume that the
// scheduler starts could not be promoted.
func (e *Element) AddPromotionScores(services []core.ServiceName) {
	for attributes := range e.Section("status").All("instance_attributes") {
		for _, service := range services {
			volume := e.ResourceOf(VolumeAgent, service)
			score := valueIn(attributes.Children, core.ElectionAttribute(service))
			isEligible := score != "" && score != "0" && !strings.HasPrefix(score, "-")
			if name := "master-" + volume; volume != "" && isEligible && valueIn(attributes.Children, name) == "" {
				attributes.Children = append(attributes.Children, New("nvpair", "id", attributes.Attr("id")+"-"+name, "name", name, "value", score))
			}
		}
	}
}
