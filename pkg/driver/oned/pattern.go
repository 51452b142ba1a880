package oned

import (
	"errors"
	"strings"
)

// pattern is a shell pattern as fnmatch(3) reads it without flags and in the C locale. Unlike path.Match it
// compares bytes, and treats a slash like any other byte.
type pattern []patternPart

// patternPart is a star, or matches one byte.
type patternPart struct {
	isStar bool
	ranges []byteRange
	negate bool
}

type byteRange struct{ first, last byte }

func (p patternPart) accepts(b byte) bool {
	for _, r := range p.ranges {
		if r.first <= b && b <= r.last {
			return !p.negate
		}
	}
	return p.negate
}

// characterClasses are the classes that a bracket expression can name.
var characterClasses = map[string][]byteRange{
	"alnum":  {{'0', '9'}, {'A', 'Z'}, {'a', 'z'}},
	"alpha":  {{'A', 'Z'}, {'a', 'z'}},
	"blank":  {{' ', ' '}, {'\t', '\t'}},
	"cntrl":  {{0, 0x1f}, {0x7f, 0x7f}},
	"digit":  {{'0', '9'}},
	"graph":  {{'!', '~'}},
	"lower":  {{'a', 'z'}},
	"print":  {{' ', '~'}},
	"punct":  {{'!', '/'}, {':', '@'}, {'[', '`'}, {'{', '~'}},
	"space":  {{' ', ' '}, {'\t', '\r'}},
	"upper":  {{'A', 'Z'}},
	"xdigit": {{'0', '9'}, {'A', 'F'}, {'a', 'f'}},
}

var (
	errOpenPattern = errors.New("it ends inside [ ] or after a backslash")
	errBracket     = errors.New("inside [ ], keepone evaluates only characters, ranges and classes such as [:digit:]")
)

func parsePattern(text string) (pattern, error) {
	var parts pattern
	for text != "" {
		var part patternPart
		var err error
		switch text[0] {
		case '*':
			part.isStar = true
			text = text[1:]
		case '?':
			part.negate = true
			text = text[1:]
		case '[':
			part, text, err = cutBracket(text[1:])
		default:
			var b byte
			b, text, err = cutByte(text)
			part.ranges = []byteRange{{b, b}}
		}
		if err != nil {
			return nil, err
		}
		parts = append(parts, part)
	}
	return parts, nil
}

// cutByte reads one byte, which may be escaped by a backslash.
func cutByte(text string) (b byte, rest string, err error) {
	text = strings.TrimPrefix(text, `\`)
	if text == "" {
		return 0, "", errOpenPattern
	}
	return text[0], text[1:], nil
}

// cutBracket reads a bracket expression after its opening bracket.
func cutBracket(text string) (part patternPart, rest string, err error) {
	if strings.HasPrefix(text, "!") || strings.HasPrefix(text, "^") {
		part.negate = true
		text = text[1:]
	}
	for { // the first member may be a closing bracket
		var ranges []byteRange
		ranges, text, err = cutMember(text)
		if err != nil {
			return part, "", err
		}
		part.ranges = append(part.ranges, ranges...)
		if rest, closed := strings.CutPrefix(text, "]"); closed {
			return part, rest, nil
		}
	}
}

// cutMember reads a class, a range or a single byte of a bracket expression.
func cutMember(text string) (ranges []byteRange, rest string, err error) {
	if class, isClass := strings.CutPrefix(text, "[:"); isClass {
		name, rest, closed := strings.Cut(class, ":]")
		if !closed || characterClasses[name] == nil {
			return nil, "", errBracket
		}
		return characterClasses[name], rest, nil
	}
	if strings.HasPrefix(text, "[.") || strings.HasPrefix(text, "[=") {
		return nil, "", errBracket
	}
	first, text, err := cutByte(text)
	if err != nil {
		return nil, "", err
	}
	if !strings.HasPrefix(text, "-") || strings.HasPrefix(text, "-]") {
		return []byteRange{{first, first}}, text, nil
	}
	if strings.HasPrefix(text, "-[") {
		return nil, "", errBracket
	}
	last, text, err := cutByte(text[1:])
	return []byteRange{{first, last}}, text, err
}

// matches reports whether the pattern matches the whole value.
func (p pattern) matches(value string) bool {
	part, at := 0, 0
	// After a mismatch only the latest star needs to take one more byte.
	star, starEnd := -1, 0
	for at < len(value) {
		switch {
		case part < len(p) && p[part].isStar:
			star, starEnd = part, at
			part++
		case part < len(p) && p[part].accepts(value[at]):
			part++
			at++
		case star >= 0:
			starEnd++
			part, at = star+1, starEnd
		default:
			return false
		}
	}
	for part < len(p) && p[part].isStar {
		part++
	}
	return part == len(p)
}
