// Package config reads the two configuration files, both TOML. The node file stays on its node. The
// cluster document is replicated. Unknown keys are errors. Problems are reported all at once, each
// with its file and line. Only LoadNode and ReadText do I/O.
package config

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// SealedPrefix marks a password that only the nodes of the cluster can decrypt.
const SealedPrefix = "sealed:"

// Options say how a cluster document is read.
type Options struct {
	File   string // its name in problems
	Sealed bool   // plain-text passwords are problems, as in every replicated document
	// UserInput also reports what an operator can't mean, such as a placeholder. A stored document
	// is read without it, because an older version may have accepted such a document.
	UserInput bool
	// Growing allows two nodes, which a cluster has while it is being built.
	Growing bool
}

// Problem is one problem of a file. Line and Column count from 1; 0 means unknown.
type Problem struct {
	File    string
	Line    int
	Column  int
	Message string // what is wrong and what to write instead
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

// Problems is the error for an invalid file. It has all problems, in the file's order.
type Problems []Problem

func (p Problems) Error() string {
	lines := make([]string, len(p))
	for i, problem := range p {
		lines[i] = problem.String()
	}
	return strings.Join(lines, "\n")
}

// err returns p as a sorted error, or nil if there are no problems.
func (p Problems) err() error {
	if len(p) == 0 {
		return nil
	}
	slices.SortStableFunc(p, func(a, b Problem) int {
		if a.Line != b.Line {
			return a.Line - b.Line
		}
		return a.Column - b.Column
	})
	return slices.Compact(p) // a table that is read twice has its problems twice
}

// Parse reads a cluster document and fills in the defaults. The error is a Problems. Passwords are
// returned as they are in the text.
func Parse(text string, opts Options) (core.Spec, error) {
	r := newDocumentReader(opts.File, text)
	if err := r.problems.err(); err != nil && r.broken {
		return core.Spec{}, err
	}
	doc := readDocument(r)
	checkDocument(r, doc, opts)
	if opts.UserInput {
		checkUserInput(r, doc)
		checkSnapshots(doc)
	}
	if err := r.problems.err(); err != nil {
		return core.Spec{}, err
	}
	return doc.spec(), nil
}

// ParseChange reads a document that is to replace the present one. It refuses what Parse refuses for an
// operator, except problems that the present document has too: the change does not make them worse. It
// returns those as known.
func ParseChange(text, present string, opts Options) (spec core.Spec, known Problems, err error) {
	opts.UserInput = true
	spec, err = Parse(text, opts)
	var problems, had Problems
	if !errors.As(err, &problems) || present == "" {
		return spec, nil, err
	}
	opts.Sealed = false
	_, before := Parse(present, opts)
	errors.As(before, &had)
	found := map[string]int{}
	for _, p := range had {
		found[p.withoutLines()]++
	}
	var fresh Problems
	for _, p := range problems {
		if found[p.withoutLines()]--; found[p.withoutLines()] >= 0 {
			known = append(known, p)
		} else {
			fresh = append(fresh, p)
		}
	}
	if len(fresh) > 0 {
		return core.Spec{}, known, fresh
	}
	opts.UserInput, opts.Growing = false, true
	spec, err = Parse(text, opts) // the rules for stored documents have no exception
	return spec, known, err
}

// lineNumber matches the numbers of lines in a message.
var lineNumber = regexp.MustCompile(`\bline [0-9]+(, [0-9]+)*`)

// withoutLines returns the message as it is wherever the problem stands.
func (p Problem) withoutLines() string { return lineNumber.ReplaceAllString(p.Message, "line") }

// Digest returns a short hash of a document's text.
func Digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:8])
}
