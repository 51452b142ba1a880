// Package cibxml reads and changes a whole CIB, including the parts that keepone does not know.
package cibxml

import (
	"bytes"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/beevik/etree"

	"github.com/keepone-ha/keepone/pkg/core"
)

// The types of keepone's resource agents.
const (
	ContainerAgent = "container"
	VolumeAgent    = "rbd"
)

// Element is a CIB, or a part of one.
type Element etree.Element

func (e *Element) tree() *etree.Element { return (*etree.Element)(e) }

// New returns an element with attributes, given as alternating names and values.
func New(name string, attrs ...string) *Element {
	e := (*Element)(etree.NewElement(name))
	for pair := range slices.Chunk(attrs, 2) {
		e.Set(pair[0], pair[1])
	}
	return e
}

// Parse reads the output of `cibadmin --query`.
func Parse(text []byte) (*Element, error) {
	document := etree.NewDocument()
	document.ReadSettings.ValidateInput = true // it refuses a line break after the last element
	if err := document.ReadFromBytes(bytes.TrimSpace(text)); err != nil {
		return nil, fmt.Errorf("read the CIB: %w", err)
	}
	cib := (*Element)(document.Root())
	if cib.Name() != "cib" {
		return nil, fmt.Errorf("read the CIB: it begins with <%s>, expected <cib>", cib.Name())
	}
	return cib, nil
}

// Text returns the element as XML.
func (e *Element) Text() ([]byte, error) {
	document := etree.NewDocumentWithRoot(e.tree().Copy())
	document.WriteSettings.CanonicalAttrVal = true // a line break in a value would otherwise become a space
	document.Unindent()
	return document.WriteToBytes()
}

// Name returns the name of the element.
func (e *Element) Name() string { return e.Tag }

// Value returns the value of an attribute, or "".
func (e *Element) Value(name string) string { return e.tree().SelectAttrValue(name, "") }

// Set adds or replaces an attribute.
func (e *Element) Set(name, value string) { e.tree().CreateAttr(name, value) }

// Children returns the elements directly below e.
func (e *Element) Children() []*Element {
	var all []*Element
	for child := range e.tree().ChildElementsSeq() {
		all = append(all, (*Element)(child))
	}
	return all
}

// Add moves elements to the end of e, and returns e.
func (e *Element) Add(children ...*Element) *Element {
	for _, child := range children {
		e.tree().AddChild(child.tree())
	}
	return e
}

// Remove removes a child.
func (e *Element) Remove(child *Element) { e.tree().RemoveChild(child.tree()) }

// All returns the elements with a name, at any depth below e, in the order of the document.
func (e *Element) All(name string) iter.Seq[*Element] {
	return func(yield func(*Element) bool) { e.visit(name, yield) }
}

func (e *Element) visit(name string, yield func(*Element) bool) bool {
	for child := range e.tree().ChildElementsSeq() {
		if child.Tag == name && !yield((*Element)(child)) {
			return false
		}
		if !(*Element)(child).visit(name, yield) {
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
		if found.Value("id") == id {
			return found
		}
	}
	return nil
}

// Pairs returns the nvpairs in those children of e that have a name, such as meta_attributes.
func (e *Element) Pairs(set string) []*Element {
	var pairs []*Element
	for _, child := range e.Children() {
		if child.Name() == set {
			pairs = slices.AppendSeq(pairs, child.All("nvpair"))
		}
	}
	return pairs
}

func valueIn(pairs []*Element, name string) string {
	for _, pair := range pairs {
		if pair.Value("name") == name {
			return pair.Value("value")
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
	rest := New(e.Tag)
	for _, attribute := range e.Attr {
		rest.Set(attribute.FullKey(), attribute.Value)
	}
	for _, child := range e.Children() {
		if !slices.Contains(removed, child) {
			rest.Add(child.Without(removed))
		}
	}
	return rest
}

// ResourceOf returns the ID of the resource with which one of keepone's agents runs a service, or "". An operator may
// have chosen that ID.
func (e *Element) ResourceOf(agent string, service core.ServiceName) string {
	for p := range e.Section("resources").All("primitive") {
		if p.Value("provider") == "keepone" && p.Value("type") == agent && p.Parameter("service") == string(service) {
			return p.Value("id")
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
		return slices.ContainsFunc(primitives, func(p *Element) bool { return p.Value("provider") == "keepone" })
	}
	return false
}

// HasDates reports whether the scheduler's decisions can change without a change of the CIB.
func (e *Element) HasDates() bool { return len(e.Section("date_expression").Attr) > 0 }

// AddPromotionScores adds the scores that the agent of a volume publishes once it is started. Otherwise a volume that the
// scheduler starts could not be promoted.
func (e *Element) AddPromotionScores(services []core.ServiceName) {
	for attributes := range e.Section("status").All("instance_attributes") {
		for _, service := range services {
			volume := e.ResourceOf(VolumeAgent, service)
			score := valueIn(attributes.Children(), core.ElectionAttribute(service))
			isEligible := score != "" && score != "0" && !strings.HasPrefix(score, "-")
			if name := "master-" + volume; volume != "" && isEligible && valueIn(attributes.Children(), name) == "" {
				attributes.Add(New("nvpair", "id", attributes.Value("id")+"-"+name, "name", name, "value", score))
			}
		}
	}
}
