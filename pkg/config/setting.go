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

// setting declares one key. Its parsing, its row in the manual, and its lines in `keepone config show` and
// `keepone config diff` follow from the declaration. Only rules that concern several keys are code.
type setting struct {
	key        string
	field      field
	isRequired bool

	// For the manual.
	example string
	about   string // Markdown, without a final period
	// defaultIs describes a default that is not a fixed value.
	defaultIs string

	// For `keepone config show`.
	commented    bool // it prints the first sentence of about as a comment
	showsDefault bool // it prints defaultIs as a comment if the setting has no value

	// For `keepone config diff`. The node file has no diff.
	effect      Effect
	label       string // empty: key
	consequence string // optional
}

// summarized is the effect of a setting that has no line of its own in a diff, because diff.go reports it together with
// others, as in "node n4 is new".
const summarized Effect = "summarized"

// settingTable contains the keys of one TOML table, in the order of `keepone config show` and the manual. A function
// such as powerSettings returns the table whose fields point into one value.
type settingTable struct {
	name       string // such as service.volume; empty for the top level
	diffPrefix string // precedes each label in a diff
	settings   []setting
}

func (t settingTable) setDefaults() {
	for _, s := range t.settings {
		s.field.setDefault()
	}
}

// read stores the values of a section, or the defaults.
func (t settingTable) read(from section) {
	t.setDefaults()
	for _, s := range t.settings {
		isPresent := from.has(s.key)
		switch {
		case s.isRequired && (!isPresent || from.isEmpty(s.key)):
			from.problem(s.key, fmt.Sprintf("%s is missing: %s = %s", from.fullKey(s.key), s.key, s.example))
		case isPresent:
			s.field.parse(keyAt{from, s.key})
		}
	}
}

// only returns the table with some of its keys.
func (t settingTable) only(keys ...string) settingTable {
	t.settings = slices.DeleteFunc(slices.Clone(t.settings), func(s setting) bool { return !slices.Contains(keys, s.key) })
	return t
}

// show writes the table's keys with their values.
func (t settingTable) show(w *documentWriter) {
	for _, s := range t.settings {
		text := tomlValue(s.field.effective())
		if text == "" {
			if s.showsDefault {
				w.line("# %s: %s", s.key, s.defaultIs)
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

// diffSettings adds a change for each setting that differs and is not summarized.
func diffSettings[T any](d *differ, settingsOf func(*T) settingTable, old, changed T) {
	before, after := settingsOf(&old), settingsOf(&changed)
	for i, s := range after.settings {
		if s.effect != summarized {
			label := after.diffPrefix + cmp.Or(s.label, s.key)
			d.value(label, before.settings[i].field.effective(), s.field.effective(), s.effect, s.consequence)
		}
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
