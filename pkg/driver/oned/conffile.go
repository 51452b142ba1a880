package oned

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// OnedConf is the path of oned's configuration in the front-end.
const OnedConf = "/etc/one/oned.conf"

// Conf is a file in OpenNebula's template syntax, such as oned.conf or monitord.conf. As in OpenNebula, names are not
// case-sensitive, the first of repeated names counts, and a carriage return directly after a value is part of that value.
type Conf struct {
	text   string
	values map[confKey]confValue
	// vectors has the position after the opening bracket of each vector attribute that is not empty.
	vectors map[string]int
	// lists has all values of each single attribute, for those that OpenNebula reads as a list.
	lists map[string][]string
}

// confKey names a value. vector is empty for a single attribute.
type confKey struct{ vector, name string }

// confValue is a value with its position in the text, which includes the quotes.
type confValue struct {
	text       string
	begin, end int
}

// ParseConf parses the content of a file.
func ParseConf(text string) (*Conf, error) {
	c := &Conf{text: text, values: map[confKey]confValue{}, vectors: map[string]int{}, lists: map[string][]string{}}
	s := &confScanner{text: text}
	for s.skip(); s.at < len(text); s.skip() {
		if err := c.parseAttribute(s); err != nil {
			return nil, fmt.Errorf("line %d: %w", strings.Count(text[:s.at], "\n")+1, err)
		}
	}
	return c, nil
}

func (c *Conf) parseAttribute(s *confScanner) error {
	name, err := s.name()
	if err != nil {
		return err
	}
	if s.take(emptyValue) {
		c.add(confKey{name: name}, confValue{begin: s.at - 1, end: s.at - 1})
		return nil
	}
	if !s.take(openingBracket) {
		value, err := s.value()
		c.add(confKey{name: name}, value)
		c.lists[name] = append(c.lists[name], value.text)
		return err
	}
	_, isRepeated := c.vectors[name]
	begin := s.at
	s.skip()
	if s.take(closingBracket) {
		return nil
	}
	if !isRepeated {
		c.vectors[name] = begin
	}
	for {
		inner, err := s.name()
		if err != nil {
			return err
		}
		value, err := s.value()
		if err != nil {
			return err
		}
		if !isRepeated {
			c.add(confKey{name, inner}, value)
		}
		s.skip()
		if s.take(closingBracket) {
			return nil
		}
		if !s.take(comma) {
			return fmt.Errorf("expected a comma or a closing bracket after %s", inner)
		}
		s.skip()
	}
}

func (c *Conf) add(key confKey, value confValue) {
	if _, isRepeated := c.values[key]; !isRepeated {
		c.values[key] = value
	}
}

// Lists reports whether one of the lines with a name has the value. Both are in upper case.
func (c *Conf) Lists(name, value string) bool {
	return slices.ContainsFunc(c.lists[name], func(listed string) bool { return strings.EqualFold(listed, value) })
}

// Get returns a value, or "" if it is missing. vector is empty for a single attribute. Both names are in upper case.
func (c *Conf) Get(vector, name string) string { return c.values[confKey{vector, name}].text }

// With returns the text with one value replaced or added, and everything else unchanged. The vector must exist.
func (c *Conf) With(vector, name, value string) (string, error) {
	if strings.ContainsAny(value, "\"\\\r\n") {
		return "", fmt.Errorf("%q is not a valid value of %s", value, name)
	}
	quoted := `"` + value + `"`
	if old, exists := c.values[confKey{vector, name}]; exists {
		return c.text[:old.begin] + quoted + c.text[old.end:], nil
	}
	if vector == "" {
		separator := "\n"
		if c.text == "" || strings.HasSuffix(c.text, "\n") {
			separator = ""
		}
		return c.text + separator + name + " = " + quoted + "\n", nil
	}
	at, exists := c.vectors[vector]
	if !exists {
		return "", fmt.Errorf("the file has no section %s", vector)
	}
	// OpenNebula's shell scripts find a value as the third word of its line.
	return c.text[:at] + "\n    " + name + " = " + quoted + "," + c.text[at:], nil
}

var (
	// ignored matches comments, and characters that begin no token. OpenNebula skips those, which includes a byte order mark.
	ignored        = regexp.MustCompile(`^(?:#[^\n]*\n|[^A-Za-z0-9_=,\]])`)
	nameAndEquals  = regexp.MustCompile(`^([A-Za-z0-9_]+)\s*=[ \t]*`)
	emptyValue     = regexp.MustCompile(`^\n`)
	openingBracket = regexp.MustCompile(`^\[`)
	closingBracket = regexp.MustCompile(`^\]`)
	comma          = regexp.MustCompile(`^,`)
	bareValue      = regexp.MustCompile(`^[^=# \t\n,\[\]]+`)
	quotedValue    = regexp.MustCompile(`^"(?:\\"|[^"])*"`)
)

type confScanner struct {
	text string
	at   int
}

// take advances past the pattern if the rest of the text begins with it.
func (s *confScanner) take(pattern *regexp.Regexp) bool {
	match := pattern.FindString(s.text[s.at:])
	s.at += len(match)
	return match != ""
}

func (s *confScanner) skip() {
	for s.take(ignored) {
	}
}

// name reads a name with the equals sign after it.
func (s *confScanner) name() (string, error) {
	match := nameAndEquals.FindStringSubmatch(s.text[s.at:])
	if match == nil {
		return "", errNoAttribute
	}
	s.at += len(match[0])
	return strings.ToUpper(match[1]), nil
}

// value reads a value. OpenNebula takes the longer of the quoted and the bare reading.
func (s *confScanner) value() (confValue, error) {
	rest := s.text[s.at:]
	quoted, bare := quotedValue.FindString(rest), bareValue.FindString(rest)
	value := confValue{text: bare, begin: s.at, end: s.at + max(len(quoted), len(bare))}
	switch {
	case value.end == value.begin:
		return value, errNoValue
	case len(quoted) >= len(bare):
		value.text = quoted[1 : len(quoted)-1]
	}
	value.text = strings.ReplaceAll(value.text, `\"`, `"`)
	s.at = value.end
	return value, nil
}

var (
	errNoAttribute = errors.New("expected NAME = VALUE")
	errNoValue     = errors.New("expected a value")
)
