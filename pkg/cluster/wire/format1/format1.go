// Package format1 translates between the Go names of commands and fields and their names in format
// 1. That is the JSON of Raft's log and snapshots below level 15, and of all requests and answers
// between processes that may be of different versions. names.go has the table.
//
// It renames the members of JSON text, guided by the fields of a Go type. So it also works for a
// type with its own MarshalJSON, if that writes the fields as members. It does not look into a
// member that the type has no field for, or whose field is an interface or a json.RawMessage. The
// code that fills such a member calls this package itself.
package format1

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strconv"
	"strings"
	"sync"
)

// Marshal is json.Marshal with the names of format 1.
func Marshal(v any) ([]byte, error) {
	text, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	if s := encoding.shapeOf(v); s != nil {
		text = s.translate(text)
	}
	return text, nil
}

// Unmarshal is json.Unmarshal for text with the names of format 1. It ignores unknown members.
func Unmarshal(text []byte, v any) error {
	// json.Unmarshal validates the text anyway, and the translation repairs no error.
	if s := decoding.shapeOf(v); s != nil {
		text = s.translate(text)
	}
	return json.Unmarshal(text, v)
}

// WithGoNames returns text of format 1 with the names that encoding/json needs to decode it into v.
// A member that is unknown in format 1 stays unknown, even if it has the Go name of a field. Text
// that is not JSON is returned unchanged.
func WithGoNames(text []byte, v any) []byte {
	if s := decoding.shapeOf(v); s != nil && json.Valid(text) {
		return s.translate(text)
	}
	return text
}

// Kind returns the kind in format 1 for the Go name of a command.
func Kind(goName string) string {
	if kind, ok := kinds[goName]; ok {
		return kind
	}
	return goName
}

// GoKind returns the Go name of a command for its kind in format 1. It returns "" for a Go name that
// format 1 does not have.
func GoKind(kind string) string {
	if _, renamed := kinds[kind]; renamed {
		return ""
	}
	for goName, old := range kinds {
		if old == kind {
			return goName
		}
	}
	return kind
}

// shape says how to rename the members in the JSON of one type. A nil shape renames nothing.
type shape struct {
	members map[string]member // of a struct, by their names in the text that is read
	element *shape            // of a slice, array or map
}

type member struct {
	quoted string // the new name, as a JSON string; empty: the name stays
	shape  *shape
}

// translate returns text with the members renamed. If text is not valid JSON, neither is the result.
func (s *shape) translate(text []byte) []byte {
	out := make([]byte, 0, len(text)+len(text)/8)
	copied := 0
	var open []*shape // of the objects and arrays around the position
	next := s         // of the value that comes next
	for at := 0; at < len(text); at++ {
		switch text[at] {
		case '{', '[':
			open = append(open, next)
			next = next.ofElement()
		case ',':
			if len(open) == 0 {
				return text
			}
			next = open[len(open)-1].ofElement()
		case '}', ']':
			if len(open) == 0 {
				return text
			}
			open = open[:len(open)-1]
		case '"':
			end := endOfString(text, at)
			isName := bytes.HasPrefix(bytes.TrimLeft(text[end:], " \t\r\n"), []byte(":"))
			if isName && len(open) > 0 {
				m := open[len(open)-1].member(text[at:end])
				next = m.shape
				if m.quoted != "" {
					out = append(append(out, text[copied:at]...), m.quoted...)
					copied = end
				}
			}
			at = end - 1
		}
	}
	return append(out, text[copied:]...)
}

// endOfString returns the position after the JSON string that begins at start, or the end of the text.
func endOfString(text []byte, start int) int {
	for at := start + 1; ; at++ {
		quote := bytes.IndexByte(text[at:], '"')
		if quote < 0 {
			return len(text)
		}
		at += quote
		backslashes := at - len(bytes.TrimRight(text[:at], `\`))
		if backslashes%2 == 0 {
			return at + 1
		}
	}
}

func (s *shape) ofElement() *shape {
	if s == nil {
		return nil
	}
	return s.element
}

// member returns the member whose name is that JSON string. The keys of a map are never renamed.
func (s *shape) member(quoted []byte) member {
	if s == nil || s.members == nil {
		return member{shape: s.ofElement()}
	}
	if m, ok := s.members[string(quoted[1:len(quoted)-1])]; ok {
		return m
	}
	// encoding/json also accepts a name with escapes, or in another case.
	var name string
	if json.Unmarshal(quoted, &name) != nil {
		return member{}
	}
	for known, m := range s.members {
		if strings.EqualFold(known, name) {
			return m
		}
	}
	return member{}
}

// direction keeps the shapes for one direction of translation.
type direction struct {
	toGo   bool
	shapes sync.Map // reflect.Type to *shape
}

var encoding, decoding = &direction{}, &direction{toGo: true}

// shapeOf returns the shape of v's type, or nil if no field in it has another name.
func (d *direction) shapeOf(v any) *shape {
	if p, ok := v.(*any); ok && p != nil { // encoding/json uses the value behind it
		v = *p
	}
	if v == nil {
		return nil
	}
	t := reflect.TypeOf(v)
	s, ok := d.shapes.Load(t)
	if !ok {
		s, _ = d.shapes.LoadOrStore(t, d.build(t, map[reflect.Type]*shape{}))
	}
	return s.(*shape)
}

// build returns the shape of a type. begun has the shapes so far, because a type may contain itself.
func (d *direction) build(t reflect.Type, begun map[reflect.Type]*shape) *shape {
	if t.Kind() == reflect.Pointer {
		return d.build(t.Elem(), begun)
	}
	if s, ok := begun[t]; ok {
		return s
	}
	s := &shape{}
	begun[t] = s
	switch t.Kind() {
	case reflect.Slice, reflect.Array, reflect.Map:
		s.element = d.build(t.Elem(), begun)
		if s.element != nil {
			return s
		}
	case reflect.Struct:
		s.members = d.members(t, begun)
		for _, m := range s.members {
			if m != (member{}) {
				return s
			}
		}
	}
	begun[t] = nil
	return nil
}

// members returns the members of a struct, by their names in the text that is read.
func (d *direction) members(t reflect.Type, begun map[reflect.Type]*shape) map[string]member {
	members := map[string]member{}
	add := func(name string, m member) { // the first field of a name wins, as in encoding/json
		if _, taken := members[name]; !taken {
			members[name] = m
		}
	}
	all := fieldsOf(t)
	for _, f := range all {
		switch below := d.build(f.typ, begun); {
		case f.old == "":
			add(f.name, member{shape: below})
		case d.toGo:
			add(f.old, member{strconv.Quote(f.name), below})
		default:
			add(f.name, member{strconv.Quote(f.old), below})
		}
	}
	for _, f := range all {
		// Released versions do not know the Go name, so it must not fill the field here either.
		if d.toGo && f.old != "" && !strings.EqualFold(f.old, f.name) {
			add(f.name, member{quoted: strconv.Quote(f.name + " (" + f.old + " in format 1)")})
		}
	}
	return members
}

// field is a field of a struct that encoding/json reads and writes.
type field struct {
	name string // for encoding/json
	old  string // in format 1; empty: the same
	typ  reflect.Type
}

// fieldsOf returns the fields of a struct, and after them those of the structs that it embeds.
func fieldsOf(t reflect.Type) []field {
	renamed := fields[t.Name()]
	if strings.HasPrefix(t.String(), "core.") {
		renamed = fields[t.String()]
	}
	var own, embedded []field
	for f := range t.Fields() {
		tag, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		typ := f.Type
		if typ.Kind() == reflect.Pointer {
			typ = typ.Elem()
		}
		switch {
		case tag == "-":
		case tag != "":
			own = append(own, field{name: tag, typ: typ})
		case f.Anonymous && typ.Kind() == reflect.Struct:
			embedded = append(embedded, fieldsOf(typ)...)
		case f.IsExported():
			own = append(own, field{f.Name, renamed[f.Name], typ})
		}
	}
	return append(own, embedded...)
}
