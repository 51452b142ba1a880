package config

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/agnivade/levenshtein"
	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
)

// section reads one table. Its getters report a value of the wrong type. A key that nothing reads is unknown.
type section struct {
	r        *reader
	entry    *table
	path     string // such as service.volume
	known    map[string]bool
	sections *[]section // of the whole document, for checkUnknownKeys
}

func (r *reader) section() section {
	return section{r: r, entry: r.root, known: map[string]bool{}, sections: &[]section{}}
}

// position returns the position of a key, or that of the section if the key is missing.
func (s section) position(key string) position {
	if entry, ok := s.entry.entries[key]; ok {
		return entry.position
	}
	return s.entry.position
}

func (s section) problem(key, message string) { s.r.add(s.position(key), "%s", message) }

func (s section) has(key string) bool {
	s.known[key] = true
	_, ok := s.entry.entries[key]
	return ok
}

// get returns the value of a key, if it has the right type.
func (s section) get(key string, kind unstable.Kind, want string) (*table, bool) {
	if !s.has(key) {
		return nil, false
	}
	entry := s.entry.entries[key]
	if entry.value == nil || entry.value.kind != kind {
		s.problem(key, fmt.Sprintf("%s must be %s", s.fullKey(key), want))
		return nil, false
	}
	return entry, true
}

// fullKey returns the key with its section, such as service.volume.pool.
func (s section) fullKey(key string) string { return joinPath(s.path, key) }

// looseDuration matches other ways to write a duration: 2 min, 1,5 sec.
var looseDuration = regexp.MustCompile(`^([0-9]+)(?:[.,]([0-9]+))?\s*(m?s|m?secs?|(?:milli)?seconds?|m|mins?|minutes?|h|hrs?|hours?)\.?$`)

// guessDuration parses a duration that is written in another way. It returns 0 if that is not
// clear. The result is only suggested, because nodes of the previous release could not read such a
// document.
func guessDuration(text string) time.Duration {
	if d, err := terminal.ParseDuration(text); err == nil && d <= maxDuration {
		return d // with days, which the command line accepts
	}
	parts := looseDuration.FindStringSubmatch(strings.ToLower(strings.TrimSpace(text)))
	if parts == nil {
		return 0
	}
	unit := parts[3][:1]
	if strings.HasPrefix(parts[3], "ms") || strings.HasPrefix(parts[3], "milli") {
		unit = "ms"
	}
	d, err := time.ParseDuration(parts[1] + "." + parts[2] + unit)
	if err != nil || d > maxDuration {
		return 0
	}
	return d
}

// texts returns a list of strings with their positions.
func (s section) texts(key string) []stringAt {
	entry, ok := s.get(key, unstable.Array, "a list of strings")
	if !ok {
		return nil
	}
	var list []stringAt
	for _, element := range entry.elements {
		if element.value == nil || element.value.kind != unstable.String {
			s.r.add(element.position, "%s must contain strings in quotes", s.fullKey(key))
			continue
		}
		list = append(list, stringAt{element.value.text, element.position})
	}
	return list
}

// stringAt is a string with its position.
type stringAt struct {
	text string
	position
}

// labelProblem returns why text is not a valid name, or "". text is not empty.
func labelProblem(text string, limit int) string {
	if !dnsLabel.MatchString(text) {
		return "a name may contain only lower-case letters, digits and hyphens, and must not begin or end with a hyphen"
	}
	if len(text) > limit {
		return fmt.Sprintf("it has %d characters, at most %d are allowed", len(text), limit)
	}
	return ""
}

var dnsLabel = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?$`)

// table returns a subtable. A missing subtable is empty.
func (s section) table(key string) section {
	child := section{r: s.r, entry: newTable(s.entry.position), path: s.fullKey(key), known: map[string]bool{}, sections: s.sections}
	if !s.has(key) {
		return child
	}
	entry := s.entry.entries[key]
	if entry.value != nil || entry.array {
		s.problem(key, fmt.Sprintf("%s must be a table: [%s]", child.path, child.path))
		if !entry.array || len(entry.elements) == 0 {
			return child
		}
		entry = entry.elements[0] // [[timing]] instead of [timing]: its keys can still be checked
	}
	child.entry = entry
	*s.sections = append(*s.sections, child)
	return child
}

// list returns the tables of a list, such as [[node]].
func (s section) list(key string) []section {
	if !s.has(key) {
		return nil
	}
	entry, path := s.entry.entries[key], s.fullKey(key)
	if !entry.array && (entry.value == nil || entry.value.kind != unstable.Array) {
		s.problem(key, fmt.Sprintf("%s must be a list of tables: [[%s]]", path, path))
		return nil
	}
	var list []section
	for _, element := range entry.elements {
		if element.value != nil {
			s.r.add(element.position, "%s must be a list of tables: [[%s]]", path, path)
			continue
		}
		child := section{r: s.r, entry: element, path: path, known: map[string]bool{}, sections: s.sections}
		*s.sections = append(*s.sections, child)
		list = append(list, child)
	}
	return list
}

// checkUnknownKeys reports every key that no getter has read. It must be called last, on the root.
func (s section) checkUnknownKeys() {
	for _, sub := range append([]section{s}, *s.sections...) {
		for _, key := range sub.entry.keys {
			if sub.known[key] {
				continue
			}
			message := fmt.Sprintf("unknown key %s", sub.fullKey(key))
			if near := nearest(key, sub.known); near != "" {
				message += fmt.Sprintf("; did you mean %s?", near)
			}
			sub.problem(key, message)
		}
	}
}

// nearest returns the known key that is most similar to a mistyped one. It returns "" if none is
// similar.
func nearest(key string, known map[string]bool) string {
	best, distance := "", 3
	for candidate := range known {
		d := levenshtein.ComputeDistance(key, candidate)
		winsTie := d == distance && candidate < best // so that the result does not depend on the order of the map
		if d < distance || winsTie {
			best, distance = candidate, d
		}
	}
	return best
}

// isEmpty reports whether a key has an empty list or an empty string.
func (s section) isEmpty(key string) bool {
	entry := s.entry.entries[key]
	if entry == nil || entry.value == nil {
		return false
	}
	isEmptyList := entry.value.kind == unstable.Array && len(entry.elements) == 0
	return isEmptyList || (entry.value.kind == unstable.String && entry.value.text == "")
}
