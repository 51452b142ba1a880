// Package config reads the two configuration files, both TOML. The node file stays on its node. The
// cluster document is replicated. Unknown keys are errors. Problems are reported all at once, each
// with its file and line. Only LoadNode and ReadText do I/O.
//
// Each table of the cluster document has one file, such as power.go for [power]. The file declares
// the table's settings (see setting.go), and parses and validates them.
package config

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
)

// SealedPrefix marks a password that only the nodes of the cluster can decrypt.
const SealedPrefix = "sealed:"

// Options control how a cluster document is read.
type Options struct {
	File   string // the name that problems show
	Sealed bool   // plain-text passwords are problems, as in every replicated document
	// UserInput also reports likely mistakes, such as a placeholder. A stored document
	// is read without it, because an older version may have accepted such a document.
	UserInput bool
	// Growing allows two nodes, which a cluster has while it is being built.
	Growing bool
	// FormerDefaults reads the document as a cluster below core.LevelSafeDefaults does: without scheduled snapshots or repairs, and with
	// the kernel's mapper. All members then agree on its meaning, whichever version applies a change.
	FormerDefaults bool
}

// Problem is one problem of a file. Line and Column count from 1; 0 means unknown.
type Problem struct {
	File    string
	Line    int
	Column  int
	Message string // what is wrong and what to write instead

	// identity is Message without the line numbers that it refers to. It stays the same when an edit moves the lines.
	identity string
}

// lineReference is an argument of a message that contains line numbers of the file.
type lineReference interface {
	// withoutLines returns a replacement that is the same for all line numbers, and fits the same formatting verb.
	withoutLines() any
}

// lineNumber is the number of a line that a message refers to.
type lineNumber int

func (lineNumber) withoutLines() any { return 0 }

// lineList is a formatted list of line numbers, such as "3, 17".
type lineList string

func (lineList) withoutLines() any { return "" }

// newProblem formats a problem. Line numbers in args must be passed as a lineReference.
func newProblem(file string, at position, format string, args ...any) Problem {
	stableArgs := slices.Clone(args)
	for i, arg := range args {
		if reference, ok := arg.(lineReference); ok {
			stableArgs[i] = reference.withoutLines()
		}
	}
	return Problem{
		File: file, Line: at.line, Column: at.column,
		Message:  fmt.Sprintf(format, args...),
		identity: fmt.Sprintf(format, stableArgs...),
	}
}

func (p Problem) String() string {
	switch {
	case p.Line == 0:
		return fmt.Sprintf("%s: %s", p.File, p.Message)
	case p.Column == 0:
		return fmt.Sprintf("%s:%d: %s", p.File, p.Line, p.Message)
	}
	return fmt.Sprintf("%s:%d:%d: %s", p.File, p.Line, p.Column, p.Message)
}

// Problems is the error for an invalid file. It lists the problems in the file's order. A long list is truncated, and
// its last entry says how many problems were omitted.
type Problems []Problem

// The limits of what is reported for one file.
const (
	maxProblems = 50
	maxMessage  = 1000 // bytes; a message may quote a very long key or value
)

func (p Problems) Error() string {
	lines := make([]string, len(p))
	for i, problem := range p {
		lines[i] = problem.String()
	}
	return strings.Join(lines, "\n")
}

// err returns p as a sorted and truncated error, or nil if there are no problems.
func (p Problems) err() error {
	if len(p) == 0 {
		return nil
	}
	return p.sorted().truncated()
}

// sorted sorts p by position, and returns it without duplicates.
func (p Problems) sorted() Problems {
	slices.SortStableFunc(p, func(a, b Problem) int {
		return cmp.Or(a.Line-b.Line, a.Column-b.Column)
	})
	return slices.Compact(p) // a table that is read twice reports its problems twice
}

func (p Problems) truncated() Problems {
	for i, problem := range p {
		if len(problem.Message) > maxMessage {
			p[i].Message = strings.ToValidUTF8(problem.Message[:maxMessage], "") + "…"
		}
	}
	if len(p) <= maxProblems {
		return p
	}
	rest := Problem{File: p[0].File, Message: phrase.Count(len(p)-maxProblems, "more problem") + " not shown"}
	return append(p[:maxProblems:maxProblems], rest)
}

// Parse reads a cluster document and fills in the defaults. The error is a Problems. Passwords are
// returned as they are in the text.
func Parse(text string, opts Options) (core.Spec, error) {
	if opts.UserInput {
		if err := checkItemCount(opts.File, text); err != nil {
			return core.Spec{}, err
		}
	}
	spec, problems := parse(text, opts)
	return spec, problems.err()
}

// parse is Parse with the complete list of problems.
func parse(text string, opts Options) (core.Spec, Problems) {
	r := newDocumentReader(opts.File, text)
	if r.unparsable {
		return core.Spec{}, r.problems.sorted()
	}
	r.hasFormerDefaults = opts.FormerDefaults
	r.needsSealed = opts.Sealed
	doc := readDocument(r)
	checkDocument(r, doc, opts)
	if opts.UserInput {
		checkUserInput(r, doc)
		checkSnapshots(doc)
	}
	if len(r.problems) > 0 {
		return core.Spec{}, r.problems.sorted()
	}
	return doc.spec(), nil
}

// ParseChange reads a document that is to replace the present one. It refuses what Parse refuses as
// user input, except for problems that the present document has too, because the change does not make
// those worse. It returns them as known.
func ParseChange(text, present string, opts Options) (spec core.Spec, known Problems, err error) {
	if err := checkItemCount(opts.File, text); err != nil {
		return core.Spec{}, nil, err
	}
	opts.UserInput = true
	spec, problems := parse(text, opts)
	if len(problems) == 0 || present == "" {
		return spec, nil, problems.err()
	}
	opts.Sealed = false
	_, before := parse(present, opts)
	tolerated := map[string]int{}
	for _, p := range before {
		tolerated[p.identity]++
	}
	var fresh Problems
	for _, p := range problems {
		if tolerated[p.identity] > 0 {
			tolerated[p.identity]--
			known = append(known, p)
		} else {
			fresh = append(fresh, p)
		}
	}
	known = known.truncated()
	if len(fresh) > 0 {
		return core.Spec{}, known, fresh.err()
	}
	opts.UserInput, opts.Growing = false, true
	spec, err = Parse(text, opts) // the rules for stored documents have no exception
	return spec, known, err
}

// Digest returns a short hash of a document's text.
func Digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:8])
}
