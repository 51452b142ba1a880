package oned

import (
	"encoding/xml"
	"slices"
	"strconv"
	"strings"
)

// element is any XML element.
type element struct {
	XMLName  xml.Name
	Text     string    `xml:",chardata"`
	Children []element `xml:",any"`
}

func (e element) indexOf(name string) int {
	return slices.IndexFunc(e.Children, func(c element) bool { return c.XMLName.Local == name })
}

// child returns the first element at a path below e, or an empty one.
func (e element) child(path ...string) element {
	for _, name := range path {
		at := e.indexOf(name)
		if at < 0 {
			return element{}
		}
		e = e.Children[at]
	}
	return e
}

// setChild replaces the child with that name, or appends it.
func (e *element) setChild(name string, child element) {
	child.XMLName.Local = name
	at := e.indexOf(name)
	if at < 0 {
		e.Children = append(e.Children, child)
		return
	}
	e.Children[at] = child
}

func (e element) number(path ...string) int64 {
	n, _ := strconv.ParseInt(strings.TrimSpace(e.child(path...).Text), 10, 64) // a new host has no capacity yet
	return n
}

// content returns the text of the element and of all elements below it.
func (e element) content() string {
	if len(e.Children) == 0 {
		return e.Text
	}
	var text strings.Builder
	for _, child := range e.Children {
		text.WriteString(child.content())
	}
	return text.String()
}

// anyName is the step of a path that matches every element.
const anyName = "*"

// find returns the elements that are at any of the paths below e, in the order of the document.
func (e element) find(paths [][]string) []element {
	var found []element
	for _, child := range e.Children {
		isTarget := false
		var deeper [][]string
		for _, path := range paths {
			if path[0] != child.XMLName.Local && path[0] != anyName {
				continue
			}
			if len(path) == 1 {
				isTarget = true
			} else {
				deeper = append(deeper, path[1:])
			}
		}
		if isTarget {
			found = append(found, child)
		}
		if len(deeper) > 0 {
			found = append(found, child.find(deeper)...)
		}
	}
	return found
}
