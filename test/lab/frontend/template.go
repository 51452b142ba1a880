package main

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// attribute is one line of a template: NAME = "value".
type attribute struct{ Name, Value string }

type template []attribute

// parseTemplate reads simple attributes. It refuses vectors, NAME = [ … ], which hooks do not have.
func parseTemplate(text string) (template, error) {
	var t template
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		name, value, found := strings.Cut(line, "=")
		value = strings.TrimSpace(value)
		if quoted := len(value) > 1 && value[0] == '"' && strings.IndexByte(value[1:], '"') == len(value)-2; quoted {
			value = value[1 : len(value)-1]
		} else if strings.ContainsAny(value, "\"[]") {
			found = false
		}
		if !found {
			return nil, fmt.Errorf("Parse error: syntax error in %q", line) //nolint:staticcheck // as OpenNebula begins it
		}
		t = append(t, attribute{strings.ToUpper(strings.TrimSpace(name)), value})
	}
	return t, nil
}

func (t template) get(name string) string {
	for _, a := range t {
		if a.Name == name {
			return a.Value
		}
	}
	return ""
}

// duration returns an attribute such as "3s", or the default if there is no valid one.
func (t template) duration(name string, otherwise time.Duration) time.Duration {
	if d, err := time.ParseDuration(t.get(name)); err == nil {
		return d
	}
	return otherwise
}

// updated returns the template after a call of one.*.update, whose arguments are a text and how it is
// used: 0 replaces the template, 1 adds to it.
func (t template) updated(call methodCall) (template, error) {
	changed, err := parseTemplate(call.text(2))
	if err != nil {
		return t, refusal{codeInternal, -1, "Cannot update template. " + err.Error()}
	}
	how, err := call.number(3)
	if err != nil || how == 0 {
		return changed, err
	}
	for _, a := range t {
		if !slices.ContainsFunc(changed, func(b attribute) bool { return a.Name == b.Name }) {
			changed = append(changed, a)
		}
	}
	return changed, nil
}

// take returns an attribute and removes it.
func (t *template) take(name string) string {
	value := t.get(name)
	var rest template
	for _, a := range *t {
		if a.Name != name {
			rest = append(rest, a)
		}
	}
	*t = rest
	return value
}

func (t template) xml() string {
	var text strings.Builder
	for _, a := range t {
		fmt.Fprintf(&text, "<%s><![CDATA[%s]]></%[1]s>", a.Name, a.Value)
	}
	return "<TEMPLATE>" + text.String() + "</TEMPLATE>"
}
