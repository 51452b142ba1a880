package config

import (
	"fmt"
	"math"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
)

// field is the type of a setting: where its value is stored, its default, and the values that it accepts.
type field interface {
	// kind returns the type as the manual names it.
	kind() string
	setDefault()
	// parse stores the value of a key that the document contains, or reports why it is refused.
	parse(at keyAt)
	// effective returns the value that applies: a bool, a number, a string, a duration, a fmt.Stringer, a slice of strings or
	// Stringers, a sensitive, or nil. `keepone config show` omits nil, empty strings and empty slices.
	effective() any
}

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

// keyAt is one key of a section.
type keyAt struct {
	section
	key string
}

// name returns the key with its section, such as service.volume.pool.
func (at keyAt) name() string { return at.fullKey(at.key) }

// refuse reports a problem at the key. The message begins with the key's name, and format continues it.
func (at keyAt) refuse(format string, args ...any) {
	at.problem(at.key, at.name()+fmt.Sprintf(format, args...))
}

// text returns the value, and whether it is a string.
func (at keyAt) text() (string, bool) {
	entry, ok := at.get(at.key, unstable.String, "a string in quotes")
	if !ok {
		return "", false
	}
	return entry.value.text, true
}

// sensitive is a value that is never printed.
type sensitive string

// stringField is a string. A type that is based on string is converted: (*string)(&node.Name).
type stringField struct {
	to        *string
	byDefault string
	oneOf     []string // nil: any string
	// check reports a wrong value, and returns the form in which the value is stored. It is called for "" only if
	// the default is another value.
	check func(at keyAt, text string) string
	// isPath only names the type in the manual. A check decides which paths are accepted.
	isPath bool
	// isSecret means that the value is sealed before it is replicated, and hidden in all output.
	isSecret bool
	// storesDefaultAsEmpty is for a field whose zero value means the default.
	storesDefaultAsEmpty bool
}

func (f stringField) kind() string {
	if f.isPath {
		return kindPath
	}
	return kindString
}

func (f stringField) setDefault() { f.store(f.byDefault) }

func (f stringField) store(text string) {
	if f.storesDefaultAsEmpty && text == f.byDefault {
		text = ""
	}
	*f.to = text
}

func (f stringField) parse(at keyAt) {
	text, ok := at.text()
	switch {
	case !ok:
	case f.oneOf != nil && !slices.Contains(f.oneOf, text):
		at.refuse(" is %q: it must be one of %s", text, strings.Join(f.oneOf, ", "))
	case f.isSecret && at.r.needsSealed && text != "" && !strings.HasPrefix(text, SealedPrefix):
		at.refuse(" is plain text, but only sealed values may be replicated")
		f.store(text)
	case f.check != nil && (text != "" || f.byDefault != ""):
		f.store(f.check(at, text))
	default:
		f.store(text)
	}
}

func (f stringField) effective() any {
	switch {
	case f.isSecret:
		return sensitive(*f.to)
	case f.storesDefaultAsEmpty && *f.to == "":
		return f.byDefault
	}
	return *f.to
}

// absolutePath returns the field of a path on the node.
func absolutePath(to *string, byDefault string) stringField {
	return stringField{to: to, byDefault: byDefault, isPath: true, check: func(at keyAt, text string) string {
		if !filepath.IsAbs(text) {
			at.refuse(" is %q: it must be an absolute path", text)
			return byDefault
		}
		return filepath.Clean(text)
	}}
}

// dnsName returns the field of a name. It must be a DNS label, because it becomes part of the names of cgroups, interfaces
// and certificates.
func dnsName(to *string, maxLength int) stringField {
	return stringField{to: to, check: func(at keyAt, text string) string {
		if why := labelProblem(text, maxLength); why != "" {
			at.refuse(" is %q: %s", text, why)
		}
		return text
	}}
}

// boolField is true or false.
type boolField struct {
	to *bool
	// isNegated means that the default is true, and that to stores the opposite. Its zero value is then the default.
	isNegated bool
}

func (boolField) kind() string { return kindBool }

func (f boolField) setDefault() { *f.to = false }

func (f boolField) parse(at keyAt) {
	if entry, ok := at.get(at.key, unstable.Bool, "true or false"); ok {
		*f.to = (entry.value.text == "true") != f.isNegated
	}
}

func (f boolField) effective() any { return *f.to != f.isNegated }

// wordField is one of two words, stored as a bool.
type wordField struct {
	to               *bool
	byDefault, other string
}

func (wordField) kind() string { return kindString }

func (f wordField) setDefault() { *f.to = false }

func (f wordField) parse(at keyAt) {
	var word string
	stringField{to: &word, oneOf: []string{f.byDefault, f.other}}.parse(at)
	*f.to = word == f.other
}

func (f wordField) effective() any {
	if *f.to {
		return f.other
	}
	return f.byDefault
}

// intField is an integer from min to max. If 0 is outside that range, it means that the setting has no value.
type intField[N int | uint16] struct {
	to        *N
	byDefault N
	min, max  N
	// storesDefaultAsZero is for a field whose zero value means the default.
	storesDefaultAsZero bool
}

func (intField[N]) kind() string { return kindNumber }

func (f intField[N]) setDefault() {
	*f.to = f.byDefault
	if f.storesDefaultAsZero {
		*f.to = 0
	}
}

func (f intField[N]) parse(at keyAt) {
	if n, ok := at.integer(int(f.min), int(f.max)); ok {
		*f.to = N(n)
	}
}

func (f intField[N]) effective() any {
	switch {
	case *f.to != 0 || f.min <= 0:
		return *f.to
	case f.storesDefaultAsZero:
		return f.byDefault
	}
	return nil
}

// integer returns the value, and whether it is an integer in the range.
func (at keyAt) integer(low, high int) (int, bool) {
	entry, ok := at.get(at.key, unstable.Integer, "a number without quotes")
	if !ok {
		return 0, false
	}
	n, err := strconv.ParseInt(entry.value.text, 0, 32)
	if err != nil || int(n) < low || int(n) > high {
		at.refuse(" is %s: it must be from %d to %d", entry.value.text, low, high)
		return 0, false
	}
	return int(n), true
}

// durationField is a duration above 0, and of at most maxDuration. A default of 0 means that the setting has no value.
type durationField struct {
	to        *time.Duration
	byDefault time.Duration
	min, max  time.Duration // optional
	reason    string        // for min and max. It continues the message, such as ", because clocks drift apart"
	// storesDefaultAsZero is for a field whose zero value means the default.
	storesDefaultAsZero bool
}

func (durationField) kind() string { return kindDuration }

func (f durationField) setDefault() {
	*f.to = f.byDefault
	if f.storesDefaultAsZero {
		*f.to = 0
	}
}

func (f durationField) parse(at keyAt) {
	entry, ok := at.get(at.key, unstable.String, `a duration in quotes, such as "3s" or "200ms"`)
	if !ok {
		return
	}
	text := entry.value.text
	d, err := time.ParseDuration(text)
	switch {
	case err != nil && guessDuration(text) > 0:
		at.refuse(" is %q: write %s", text, tomlValue(guessDuration(text)))
	case err != nil:
		at.refuse(` is %q: it must be a duration with its unit, such as "3s" or "200ms"`, text)
	case d <= 0 || d > maxDuration:
		at.refuse(" is %s: it must be more than 0 and at most %s", d, phrase.DurationSetting(maxDuration))
	case d < f.min:
		at.refuse(" is %s: it must be at least %s%s", phrase.DurationSetting(d), phrase.DurationSetting(f.min), f.reason)
	case f.max != 0 && d > f.max:
		at.refuse(" is %s: it must be at most %s%s", phrase.DurationSetting(d), phrase.DurationSetting(f.max), f.reason)
	default:
		*f.to = d
	}
}

func (f durationField) effective() any {
	switch {
	case *f.to != 0:
		return *f.to
	case f.storesDefaultAsZero:
		return f.byDefault
	}
	return nil
}

// specialField is a value of a type that has no field of its own.
type specialField struct {
	is    string // the kind
	reset func() // sets the default; nil: the default is the zero value
	read  func(at keyAt)
	value func() any // nil: `keepone config show` has no line for it
}

func (f specialField) kind() string { return f.is }

func (f specialField) setDefault() {
	if f.reset != nil {
		f.reset()
	}
}

func (f specialField) parse(at keyAt) { f.read(at) }

func (f specialField) effective() any {
	if f.value == nil {
		return nil
	}
	return f.value()
}

// stringList returns the field of a list of strings.
func stringList[S ~string](to *[]S) specialField {
	read := func(at keyAt) {
		for _, element := range at.texts(at.key) {
			*to = append(*to, S(element.text))
		}
	}
	return specialField{is: kindStrings, read: read, value: func() any { return *to }}
}

// nodeAddresses returns the field of a node's links.
func nodeAddresses(to *[]netip.Addr) specialField {
	read := func(at keyAt) {
		for _, element := range at.texts(at.key) {
			addr, err := netip.ParseAddr(element.text)
			switch {
			case err != nil:
				at.r.add(element.position, "%s: %q is not an IP address", at.name(), element.text)
			case addr.IsUnspecified() || addr.IsMulticast():
				at.r.add(element.position, "%s: %s can't be the address of a node", at.name(), addr)
			default:
				*to = append(*to, addr.Unmap())
			}
		}
	}
	return specialField{is: kindAddresses, read: read, value: func() any { return *to }}
}

// optionalAddress returns the field of an IP address without a default.
func optionalAddress(to *netip.Addr) specialField {
	read := func(at keyAt) {
		text, _ := at.text()
		var err error
		if *to, err = netip.ParseAddr(text); err != nil && text != "" {
			at.refuse(" is %q: it must be an IP address", text)
		}
	}
	value := func() any {
		if !to.IsValid() {
			return nil
		}
		return *to
	}
	return specialField{is: kindAddress, read: read, value: value}
}

// optionalInteger returns the field of an integer without a default, for which 0 is a value like any other.
func optionalInteger(to **int) specialField {
	read := func(at keyAt) {
		if n, ok := at.integer(math.MinInt32, math.MaxInt32); ok {
			*to = &n
		}
	}
	value := func() any {
		if *to == nil {
			return nil
		}
		return **to
	}
	return specialField{is: kindNumber, read: read, value: value}
}
