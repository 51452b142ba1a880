package api

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"reflect"
	"strings"
)

// Extra contains the members that features add to a JSON object. They are encoded in the same object as the fields
// of the enclosing type.
type Extra map[string]any

// Field is the name of one member of an Extra, with its type.
type Field[T any] string

// Of returns the member, or the zero value if it is missing or can't be read.
func (f Field[T]) Of(extra Extra) (value T) {
	switch has := extra[string(f)].(type) {
	case json.RawMessage:
		if json.Unmarshal(has, &value) != nil {
			return *new(T)
		}
	case T:
		value = has
	}
	return value
}

// Set sets the member. The zero value removes it.
func (f Field[T]) Set(extra *Extra, value T) {
	if reflect.ValueOf(&value).Elem().IsZero() {
		delete(*extra, string(f))
		return
	}
	if *extra == nil {
		*extra = Extra{}
	}
	(*extra)[string(f)] = value
}

// Member returns the name and the type, for the pages that list the fields.
func (f Field[T]) Member() (name string, of reflect.Type) { return string(f), reflect.TypeFor[T]() }

// Encode returns the fields of a struct and the members of e as one JSON object. The type of fields must not have a
// MarshalJSON method.
func (e Extra) Encode(fields any) ([]byte, error) {
	var text bytes.Buffer
	out := json.NewEncoder(&text)
	out.SetEscapeHTML(false) // the caller's encoder decides that
	if err := out.Encode(fields); err != nil || len(e) == 0 {
		return text.Bytes(), err
	}
	text.Truncate(text.Len() - len("}\n"))
	join := text.Len()
	if err := out.Encode(map[string]any(e)); err != nil {
		return nil, err
	}
	if join == len("{") { // all fields are left out
		return text.Bytes()[join:], nil
	}
	text.Bytes()[join] = ',' // in place of the second object's {
	return text.Bytes(), nil
}

// Decode reads a JSON object into the struct that fields points to, and its other members into e.
func (e *Extra) Decode(text []byte, fields any) error {
	var members map[string]json.RawMessage
	if err := errors.Join(json.Unmarshal(text, fields), json.Unmarshal(text, &members)); err != nil {
		return err
	}
	for field := range reflect.TypeOf(fields).Elem().Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		delete(members, cmp.Or(name, field.Name))
	}
	*e = nil
	for name, value := range members {
		Field[json.RawMessage](name).Set(e, value)
	}
	return nil
}

// The same types without their methods.
type (
	plainFacts Facts
	plainOwn   Own
)

// MarshalJSON implements json.Marshaler.
func (f Facts) MarshalJSON() ([]byte, error) { return f.Extra.Encode(plainFacts(f)) }

// UnmarshalJSON implements json.Unmarshaler.
func (f *Facts) UnmarshalJSON(text []byte) error { return f.Extra.Decode(text, (*plainFacts)(f)) }

// MarshalJSON implements json.Marshaler.
func (o Own) MarshalJSON() ([]byte, error) { return o.Extra.Encode(plainOwn(o)) }

// UnmarshalJSON implements json.Unmarshaler.
func (o *Own) UnmarshalJSON(text []byte) error { return o.Extra.Decode(text, (*plainOwn)(o)) }
