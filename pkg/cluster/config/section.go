package config

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pelletier/go-toml/v2/unstable"
)

// section reads one table. Its getters return the default for a missing key, and report a value of
// the wrong type. A key that no getter reads is unknown.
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

// place returns the position of a key, or that of the section if the key is missing.
func (s section) place(key string) place {
	if entry, ok := s.entry.entries[key]; ok {
		return entry.place
	}
	return s.entry.place
}

func (s section) problem(key, message string) { s.r.add(s.place(key), "%s", message) }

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

func (s section) str(key, otherwise string) string {
	if entry, ok := s.get(key, unstable.String, "a string in quotes"); ok {
		return entry.value.text
	}
	return otherwise
}

// fullKey returns the key with its section, such as service.volume.pool.
func (s section) fullKey(key string) string { return joinPath(s.path, key) }

// required returns the text of a key, and reports a missing one with an example.
func (s section) required(key, example string) string {
	text := s.str(key, "")
	if text == "" && (!s.has(key) || s.isText(key)) {
		s.problem(key, fmt.Sprintf("%s is missing: %s = %q", s.fullKey(key), key, example))
	}
	return text
}

func (s section) isText(key string) bool {
	entry := s.entry.entries[key]
	return entry != nil && entry.value != nil && entry.value.kind == unstable.String
}

func (s section) oneOf(key, otherwise string, allowed ...string) string {
	text := s.str(key, otherwise)
	if !slices.Contains(allowed, text) {
		s.problem(key, fmt.Sprintf("%s is %q: it must be one of %s", s.fullKey(key), text, strings.Join(allowed, ", ")))
		return otherwise
	}
	return text
}

func (s section) boolean(key string) bool { return s.booleanOr(key, false) }

func (s section) booleanOr(key string, otherwise bool) bool {
	entry, ok := s.get(key, unstable.Bool, "true or false")
	if !ok {
		return otherwise
	}
	return entry.value.text == "true"
}

func (s section) number(key string, otherwise, low, high int) int {
	entry, ok := s.get(key, unstable.Integer, "a number without quotes")
	if !ok {
		return otherwise
	}
	n, err := strconv.ParseInt(entry.value.text, 0, 32)
	if err != nil || int(n) < low || int(n) > high {
		s.problem(key, fmt.Sprintf("%s is %s: it must be from %d to %d", s.fullKey(key), entry.value.text, low, high))
		return otherwise
	}
	return int(n)
}

func (s section) duration(key string, otherwise time.Duration) time.Duration {
	entry, ok := s.get(key, unstable.String, `a duration in quotes, such as "3s" or "200ms"`)
	if !ok {
		return otherwise
	}
	d, err := time.ParseDuration(entry.value.text)
	if err != nil {
		rule := `it must be a duration with its unit, such as "3s" or "200ms"`
		if meant := guessDuration(entry.value.text); meant > 0 {
			rule = "write " + quoteTOML(FormatDuration(meant))
		}
		s.problem(key, fmt.Sprintf("%s is %q: %s", s.fullKey(key), entry.value.text, rule))
		return otherwise
	}
	if d <= 0 || d > maxDuration {
		s.problem(key, fmt.Sprintf("%s is %s: it must be more than 0 and at most %s", s.fullKey(key), d, FormatDuration(maxDuration)))
		return otherwise
	}
	return d
}

// looseDuration matches other ways to write a duration: 2 min, 1,5 sec.
var looseDuration = regexp.MustCompile(`^([0-9]+)(?:[.,]([0-9]+))?\s*(m?s|m?secs?|(?:milli)?seconds?|m|mins?|minutes?|h|hrs?|hours?)\.?$`)

// guessDuration parses a duration that is written in another way. It returns 0 if that is not
// clear. The result is only suggested, because nodes of an older version could not read such a
// document.
func guessDuration(text string) time.Duration {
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

// file returns an absolute path.
func (s section) file(key, otherwise string) string {
	text := s.str(key, otherwise)
	if !filepath.IsAbs(text) {
		s.problem(key, fmt.Sprintf("%s is %q: it must be an absolute path", s.fullKey(key), text))
		return otherwise
	}
	return filepath.Clean(text)
}

// texts returns a list of texts with their positions.
func (s section) texts(key string) []textAt {
	entry, ok := s.get(key, unstable.Array, "a list of strings")
	if !ok {
		return nil
	}
	var list []textAt
	for _, element := range entry.elements {
		if element.value == nil || element.value.kind != unstable.String {
			s.r.add(element.place, "%s must contain strings in quotes", s.fullKey(key))
			continue
		}
		list = append(list, textAt{element.value.text, element.place})
	}
	return list
}

// textAt is a text with its position.
type textAt struct {
	text string
	place
}

func (s section) strings(key string) []string {
	var list []string
	for _, p := range s.texts(key) {
		list = append(list, p.text)
	}
	return list
}

func (s section) addrs(key string) []netip.Addr {
	var list []netip.Addr
	for _, p := range s.texts(key) {
		addr, err := netip.ParseAddr(p.text)
		switch {
		case err != nil:
			s.r.add(p.place, "%s: %q is not an IP address", s.fullKey(key), p.text)
		case addr.IsUnspecified() || addr.IsMulticast():
			s.r.add(p.place, "%s: %s can't be the address of a node", s.fullKey(key), addr)
		default:
			list = append(list, addr.Unmap())
		}
	}
	return list
}

// label returns a name. It must be a DNS label, because it becomes part of the names of cgroups,
// interfaces and certificates.
func (s section) label(key string, most int) string {
	text := s.required(key, "a")
	if text == "" {
		return ""
	}
	if why := notLabel(text, most); why != "" {
		s.problem(key, fmt.Sprintf("%s is %q: %s", s.fullKey(key), text, why))
	}
	return text
}

// notLabel returns why text is not a valid name, or "".
func notLabel(text string, most int) string {
	for i, c := range []byte(text) {
		inner := i > 0 && i < len(text)-1
		if !(c >= 'a' && c <= 'z' || c >= '0' && c <= '9' || c == '-' && inner) {
			return "a name may contain only lower-case letters, digits and hyphens, and must not begin or end with a hyphen"
		}
	}
	if len(text) > most {
		return fmt.Sprintf("it has %d characters, at most %d are allowed", len(text), most)
	}
	return ""
}

// table returns a table below this one. A missing one is empty.
func (s section) table(key string) section {
	made := section{r: s.r, entry: newTable(s.entry.place), path: s.fullKey(key), known: map[string]bool{}, sections: s.sections}
	if !s.has(key) {
		return made
	}
	entry := s.entry.entries[key]
	if entry.value != nil || entry.array {
		s.problem(key, fmt.Sprintf("%s must be a table: [%s]", made.path, made.path))
		if !entry.array || len(entry.elements) == 0 {
			return made
		}
		entry = entry.elements[0] // [[timing]] instead of [timing]: its keys are right
	}
	made.entry = entry
	*s.sections = append(*s.sections, made)
	return made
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
			s.r.add(element.place, "%s must be a list of tables: [[%s]]", path, path)
			continue
		}
		made := section{r: s.r, entry: element, path: path, known: map[string]bool{}, sections: s.sections}
		*s.sections = append(*s.sections, made)
		list = append(list, made)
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

// isEmpty reports whether a key has an empty list.
func (s section) isEmpty(key string) bool {
	entry := s.entry.entries[key]
	return entry != nil && entry.value != nil && entry.value.kind == unstable.Array && len(entry.elements) == 0
}

// nearest returns the known key that is most similar to a mistyped one. It returns "" if none is
// similar.
func nearest(key string, known map[string]bool) string {
	best, distance := "", 3
	for candidate := range known {
		d := editDistance(key, candidate)
		if d < distance || d == distance && best != "" && candidate < best {
			best, distance = candidate, d
		}
	}
	return best
}

// editDistance returns how many insertions, deletions and changes of a byte turn a into b.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		above := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := above
			if a[i] != b[j] {
				cost++
			}
			above = row[j+1]
			row[j+1] = min(cost, above+1, row[j]+1)
		}
	}
	return row[len(b)]
}
