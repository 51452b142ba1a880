package config

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
)

// setting declares one key of a table whose values are stored in T. The key's row in the manual and its lines in
// `keepone config show` and `keepone config diff` are generated from the declaration. The function that parses and
// validates the key is in the same file as the declaration.
type setting[T any] struct {
	key string

	// For the manual.
	kind      string
	byDefault string // empty: the value that `keepone config show` prints if the key is not set
	example   string
	about     string // Markdown, without a final period

	// value returns the effective value: a bool, a number, a string, a duration, a fmt.Stringer, a slice of strings or
	// Stringers, a sensitive, or nil. `keepone config show` omits nil, empty strings and empty slices.
	value     func(T) any
	omitZero  bool // `keepone config show` also omits 0
	commented bool // `keepone config show` prints the first sentence of about as a comment
	// showsDefault is for a default that has no value in TOML. `keepone config show` prints byDefault as a comment.
	showsDefault bool

	// For `keepone config diff`.
	effect      Effect
	label       string // empty: key
	consequence string // optional
}

// sensitive is a value that is never printed. Its key must be in secretKeys, so that it is sealed.
type sensitive string

// summarized is the effect of a setting that has no line of its own in a diff, because diff.go reports it together with
// others, as in "restart 3 failures in 10m, …" or "node n4 is new".
const summarized Effect = "summarized"

// The types of values, as the manual names them.
const (
	kindString    = "string"
	kindStrings   = "list of strings"
	kindNumber    = "integer"
	kindBool      = "boolean"
	kindDuration  = "duration"
	kindSize      = "size"
	kindAddress   = "IP address"
	kindAddresses = "list of IP addresses"
	kindPath      = "path"
	kindTable     = "table"
)

// Defaults that are not values.
const (
	isRequired = "required"
	isNone     = "none"
)

// settingTable declares the keys of one TOML table, in the order of `keepone config show` and the manual.
type settingTable[T any] struct {
	name       string // such as service.volume; empty for the top level
	diffPrefix string // precedes each label in a diff
	settings   []setting[T]
}

// split returns the settings with these keys, in this order, and all others. Callers that print a table in another order
// use both parts, so that they include a new setting without naming it.
func (t settingTable[T]) split(keys ...string) (named, others settingTable[T]) {
	named, others = t, t
	named.settings = nil
	others.settings = slices.Clone(t.settings)
	for _, key := range keys {
		i := slices.IndexFunc(others.settings, func(s setting[T]) bool { return s.key == key })
		named.settings = append(named.settings, others.settings[i])
		others.settings = slices.Delete(others.settings, i, i+1)
	}
	return named, others
}

// show writes the table's keys with their values in from.
func (t settingTable[T]) show(w *documentWriter, from T) {
	for _, s := range t.settings {
		if s.value == nil {
			continue
		}
		value := s.value(from)
		text := tomlValue(value)
		if text == "" || (s.omitZero && reflect.ValueOf(value).IsZero()) {
			if s.showsDefault {
				w.line("# %s: %s", s.key, s.byDefault)
			}
			continue
		}
		if s.commented {
			sentence, _, _ := strings.Cut(s.about, ". ")
			w.comment(strings.ReplaceAll(sentence, "`", ""))
		}
		w.line("%s = %s", s.key, text)
	}
}

// diff adds a change for each setting that differs and is not summarized.
func (t settingTable[T]) diff(d *differ, old, changed T) {
	for _, s := range t.settings {
		if s.value == nil || s.effect == summarized {
			continue
		}
		label := t.diffPrefix + cmp.Or(s.label, s.key)
		d.value(label, s.value(old), s.value(changed), s.effect, s.consequence)
	}
}

// tomlValue returns a setting's value in TOML, or "" if the value is empty.
func tomlValue(value any) string {
	switch value := value.(type) {
	case nil:
		return ""
	case sensitive:
		if value == "" {
			return ""
		}
		return quoteTOML(hiddenText)
	case time.Duration:
		return quoteTOML(phrase.DurationSetting(value))
	case fmt.Stringer:
		return quoteTOML(value.String())
	}
	v := reflect.ValueOf(value)
	switch v.Kind() {
	case reflect.String:
		if v.Len() == 0 {
			return ""
		}
		return quoteTOML(v.String())
	case reflect.Slice:
		if v.Len() == 0 {
			return ""
		}
		elements := make([]string, v.Len())
		for i := range elements {
			elements[i] = quoteTOML(fmt.Sprint(v.Index(i).Interface()))
		}
		return "[" + strings.Join(elements, ", ") + "]"
	}
	return fmt.Sprint(value)
}
