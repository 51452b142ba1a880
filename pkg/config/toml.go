package config

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pelletier/go-toml/v2"
	"github.com/pelletier/go-toml/v2/unstable"
)

// position is a line and a column, both counted from 1.
type position struct{ line, column int }

// value is a plain value or an array.
type value struct {
	kind unstable.Kind
	text string         // decoded for strings, unchanged for the others
	raw  unstable.Range // position of a string in the text
}

// reader builds the tree of a document and collects its problems. Syntax, values and positions come
// from go-toml's parser. Its decoder can't replace the tree, because it stops at the first wrong type or
// duplicate, and has positions only for its own errors. Most problems are about valid TOML, such as
// an address that two nodes have, and edits need the position of a valid value.
type reader struct {
	file       string
	text       string
	lists      []string // tables that may be repeated, such as [[node]]
	parser     unstable.Parser
	lineStarts []int // offset of each line
	root       *table
	headers    []header // in the order of the file
	problems   Problems
	unparsable bool // the text is not valid TOML, so it can't be checked further

	hasFormerDefaults bool // see Options
	needsSealed       bool // see Options.Sealed
}

// header is the start of a [section] or [[section]].
type header struct {
	top    string // the first part of its key
	offset int    // of its line
}

// table is a node of the tree: a table, an array or a plain value.
type table struct {
	position
	keys     []string
	entries  map[string]*table
	elements []*table
	value    *value // nil for tables and arrays of tables
	explicit bool
	array    bool
}

func newTable(at position) *table { return &table{position: at, entries: map[string]*table{}} }

// newDocumentReader reads a cluster document.
func newDocumentReader(file, text string) *reader {
	return newReader(file, text, "node", "service", "service.probe", "service.share")
}

// newReader reads a file. A syntax error sets unparsable. Duplicate keys and tables are ordinary
// problems.
func newReader(file, text string, lists ...string) *reader {
	r := &reader{file: file, text: text, lists: lists, root: newTable(position{1, 1})}
	if len(text) > maxText {
		r.unparsable = true
		r.add(position{}, "the file is too large: the limit is %d bytes", maxText)
		return r
	}
	data := parsable(text)
	if len(bytes.TrimSpace(data)) == 0 {
		r.unparsable = true
		r.add(position{1, 0}, "the file is empty")
		return r
	}
	r.parser.Reset(data)
	r.lineStarts = lineStarts(text)
	current := r.root
	for r.parser.NextExpression() {
		expr := r.parser.Expression()
		if isTooDeep(expr, 0) {
			r.unparsable = true
			keys := expr.Key()
			keys.Next()
			r.add(r.startOf(keys.Node().Raw), "this key or value is nested more than %d levels deep", maxDepth)
			return r
		}
		switch expr.Kind {
		case unstable.Table, unstable.ArrayTable:
			current = r.header(expr)
		case unstable.KeyValue:
			r.keyValue(current, expr)
		}
	}
	r.finish(data)
	return r
}

// finish reports errors in the TOML syntax. It also runs the decoder, which checks more than the
// grammar.
func (r *reader) finish(data []byte) {
	if err := r.parser.Error(); err != nil {
		r.unparsable = true
		var syntax *unstable.ParserError
		where := position{}
		if errors.As(err, &syntax) && len(syntax.Highlight) > 0 {
			where = r.startOf(r.parser.Range(syntax.Highlight))
		}
		at, why := r.findCopiedCharacter(where)
		if why == "" {
			why = strings.TrimPrefix(err.Error(), "toml: ")
		}
		r.add(at, "not valid TOML: %s", why)
		return
	}
	if len(r.problems) > 0 {
		return // duplicates, which the decoder would report again without a position
	}
	var whole map[string]any
	if err := toml.Unmarshal(data, &whole); err != nil {
		r.unparsable = true
		where := position{}
		var decode *toml.DecodeError
		if errors.As(err, &decode) {
			where.line, where.column = decode.Position()
		}
		r.add(where, "not valid TOML: %s", strings.TrimPrefix(err.Error(), "toml: "))
	}
}

// findCopiedCharacter looks for a typographic or invisible character as the cause of a syntax error.
// It returns the character's position and problem. The parser itself names only a byte.
func (r *reader) findCopiedCharacter(where position) (position, string) {
	if where.line == 0 {
		return where, ""
	}
	line := strings.Split(string(r.parser.Data()), "\n")[where.line-1]
	if rest := line[min(where.column-1, len(line)):]; rest != "" {
		c, _ := utf8.DecodeRuneInString(rest)
		if why := characterProblem(c); why != "" {
			return where, why
		}
		if strings.HasPrefix(rest, "```") {
			return where, "this line was copied from a Markdown document: delete it"
		}
		if c >= utf8.RuneSelf && c != utf8.RuneError {
			return where, fmt.Sprintf("%c must be inside quotes", c)
		}
	}
	for i, c := range line {
		if why := characterProblem(c); why != "" && !strings.ContainsRune(apostrophes, c) {
			return position{where.line, i + 1}, why
		}
	}
	return where, ""
}

func (r *reader) add(at position, format string, args ...any) {
	r.problems = append(r.problems, newProblem(r.file, at, format, args...))
}

// startOf returns the position of a range. The parser's own method scans the text from its beginning for each call.
func (r *reader) startOf(of unstable.Range) position {
	offset := int(of.Offset)
	line, _ := slices.BinarySearch(r.lineStarts, offset+1) // the number of lines that begin at or before offset
	return position{line, offset - r.lineStarts[line-1] + 1}
}

func lineStarts(text string) []int {
	starts := []int{0}
	for i := range len(text) {
		if text[i] == '\n' {
			starts = append(starts, i+1)
		}
	}
	return starts
}

// header returns the table of a [header] or [[header]].
func (r *reader) header(expr *unstable.Node) *table {
	at, path := r.root, "" // the table that contains the last key
	for keys := expr.Key(); keys.Next(); {
		key := keys.Node()
		name, where := string(key.Data), r.startOf(key.Raw)
		if at == r.root {
			r.headers = append(r.headers, header{name, int(key.Raw.Offset) - (where.column - 1)})
		}
		path = joinPath(path, name)
		if keys.IsLast() {
			return r.open(at, expr.Kind == unstable.ArrayTable, name, path, where)
		}
		at = at.child(name, where).last()
	}
	return at
}

func (r *reader) open(in *table, array bool, name, path string, where position) *table {
	if !array && slices.Contains(r.lists, path) {
		r.add(where, "[%[1]s] must be [[%[1]s]], because there may be several", path)
		array = true // so that its keys are checked too
	}
	have, ok := in.entries[name]
	switch {
	case !ok && array:
		have = in.child(name, where)
		have.array = true
	case !ok:
		have = in.child(name, where)
	case have.value != nil || have.array != array:
		r.add(where, "%s is already on line %d, with another type", path, lineNumber(have.line))
		return newTable(where)
	case have.explicit && !array:
		r.add(where, "[%s] is already on line %d: merge the two", path, lineNumber(have.line))
		return have
	}
	if array {
		element := newTable(where)
		have.elements = append(have.elements, element)
		return element
	}
	have.explicit = true
	have.position = where
	return have
}

// child returns an entry, and creates it if it is missing.
func (t *table) child(name string, where position) *table {
	if have, ok := t.entries[name]; ok {
		return have
	}
	made := newTable(where)
	t.entries[name] = made
	t.keys = append(t.keys, name)
	return made
}

// last returns the table to which a header or key below t belongs. In an array of tables it is the newest one.
func (t *table) last() *table {
	if t.array && len(t.elements) > 0 {
		return t.elements[len(t.elements)-1]
	}
	return t
}

func (r *reader) keyValue(in *table, expr *unstable.Node) {
	path := ""
	for keys := expr.Key(); keys.Next(); {
		key := keys.Node()
		name, where := string(key.Data), r.startOf(key.Raw)
		path = joinPath(path, name)
		if !keys.IsLast() {
			in = in.child(name, where).last()
			continue
		}
		if have, ok := in.entries[name]; ok {
			r.add(where, "%s is already set on line %d", path, lineNumber(have.line))
			return
		}
		r.fill(in.child(name, where), expr.Value())
	}
}

// fill sets the value of an entry.
func (r *reader) fill(entry *table, from *unstable.Node) {
	switch from.Kind {
	case unstable.InlineTable:
		entry.explicit = true
		for children := from.Children(); children.Next(); {
			r.keyValue(entry, children.Node())
		}
	case unstable.Array:
		entry.value = &value{kind: unstable.Array}
		for children := from.Children(); children.Next(); {
			child := children.Node()
			element := newTable(entry.position)
			if child.Raw.Length > 0 {
				element.position = r.startOf(child.Raw)
			}
			r.fill(element, child)
			entry.elements = append(entry.elements, element)
		}
	default:
		entry.value = &value{kind: from.Kind, text: string(from.Data), raw: from.Raw}
	}
}

func joinPath(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}

// quoteTOML returns s as a basic string of TOML.
func quoteTOML(s string) string {
	var b strings.Builder
	b.WriteByte('"')
	for _, c := range s {
		switch {
		case c == '"' || c == '\\':
			b.WriteByte('\\')
			b.WriteRune(c)
		case c < ' ' || c == 0x7f:
			fmt.Fprintf(&b, "\\u%04X", c)
		default:
			b.WriteRune(c)
		}
	}
	b.WriteByte('"')
	return b.String()
}
