package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// mutant is the code without one of its checks.
type mutant struct {
	id        string
	guarantee string // the first one that breaks without the check: I1 to I11
	why       string // what goes wrong without the check
	hunks     []hunk
	killers   []killer
}

// hunk replaces whole lines in one file.
type hunk struct {
	file     string
	old, new string
}

// killer has the tests of a package that should fail.
type killer struct {
	dir   string // package directory from the module's root
	tests []string
}

// pattern returns the value for -test.run.
func (k killer) pattern() string {
	var all []string
	for _, name := range k.tests {
		var levels []string
		for _, level := range strings.Split(name, "/") {
			levels = append(levels, "^"+regexp.QuoteMeta(level)+"$")
		}
		all = append(all, strings.Join(levels, "/"))
	}
	return strings.Join(all, "|")
}

var guarantees = []string{"I1", "I2", "I3", "I4", "I5", "I6", "I7", "I8", "I9", "I10", "I11"}

// parseAll returns the mutants of all lists. An ID must be unique in all of them.
func parseAll(lists fs.FS) ([]mutant, error) {
	files, err := fs.Glob(lists, "list/*.txt")
	if err != nil {
		return nil, fmt.Errorf("find lists: %w", err)
	}
	var all []mutant
	for _, file := range files {
		text, err := fs.ReadFile(lists, file)
		if err != nil {
			return nil, fmt.Errorf("read list: %w", err)
		}
		more, err := parse(string(text))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		for _, m := range more {
			if slices.ContainsFunc(all, func(other mutant) bool { return m.id == other.id }) {
				return nil, fmt.Errorf("%s: mutant %s is in another list too", file, m.id)
			}
		}
		all = append(all, more...)
	}
	return all, nil
}

// parse returns the mutants of one list. list/README.md describes the format.
func parse(text string) ([]mutant, error) {
	var all []mutant
	file := ""
	for i, line := range strings.Split(text, "\n") {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(line, "#") {
			continue
		}
		bad := func(why string) error { return fmt.Errorf("line %d %q: %s", i+1, line, why) }
		if fields[0] == "==" {
			if len(fields) < 4 || !slices.Contains(guarantees, fields[2]) {
				return nil, bad("want == ID GUARANTEE what goes wrong, with one of I1 to I11: other checks are sampled")
			}
			if slices.ContainsFunc(all, func(m mutant) bool { return m.id == fields[1] }) {
				return nil, bad("that id is taken")
			}
			all = append(all, mutant{id: fields[1], guarantee: fields[2], why: strings.Join(fields[3:], " ")})
			continue
		}
		if len(all) == 0 {
			return nil, bad("no mutant before this line")
		}
		m := &all[len(all)-1]
		switch {
		case fields[0] == "in" && len(fields) == 2:
			file = fields[1]
			m.hunks = append(m.hunks, hunk{file: file})
		case fields[0] == "by" && len(fields) > 2:
			m.killers = append(m.killers, killer{fields[1], fields[2:]})
		case len(m.hunks) == 0:
			return nil, bad("no file before this line")
		case line[0] == '-' || line[0] == '+':
			m.take(line)
		default:
			return nil, bad("neither a file, nor tests, nor lines to remove or add")
		}
	}
	for _, m := range all {
		if len(m.killers) == 0 || slices.ContainsFunc(m.hunks, func(h hunk) bool { return h.old == "" }) {
			return nil, fmt.Errorf("mutant %s: takes nothing out, or names no test", m.id)
		}
	}
	return all, nil
}

// take adds a line to the last hunk. A removed line after added ones begins a new hunk.
func (m *mutant) take(line string) {
	h := &m.hunks[len(m.hunks)-1]
	if line[0] == '-' && h.new != "" {
		m.hunks = append(m.hunks, hunk{file: h.file})
		h = &m.hunks[len(m.hunks)-1]
	}
	if line[0] == '-' {
		h.old += line[1:] + "\n"
	} else {
		h.new += line[1:] + "\n"
	}
}

var errMatch = errors.New("must be there exactly once")

// mutate returns the changed files by their path from root. The removed lines of a hunk must be in
// the file exactly once. Otherwise the list does not fit the code any more, which is an error.
func (m mutant) mutate(root string) (map[string]string, error) {
	changed := map[string]string{}
	for _, h := range m.hunks {
		text, ok := changed[h.file]
		if !ok {
			read, err := os.ReadFile(filepath.Join(root, h.file))
			if err != nil {
				return nil, fmt.Errorf("mutant %s: %w", m.id, err)
			}
			text = "\n" + string(read)
		}
		if n := strings.Count(text, "\n"+h.old); n != 1 {
			return nil, fmt.Errorf("mutant %s: %s: %w, but does %d times:\n%s", m.id, h.file, errMatch, n, h.old)
		}
		changed[h.file] = strings.Replace(text, "\n"+h.old, "\n"+h.new, 1)
	}
	for file, text := range changed {
		changed[file] = text[1:]
	}
	return changed, nil
}
