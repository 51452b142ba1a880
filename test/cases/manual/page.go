package manual

import (
	"encoding/csv"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// The tutorial is a Markdown page that is also a script. In a console block, a line such as
// "root@n1:~# keepone status" is a command, and the lines below it are its output. A comment such as
// "<!-- lab: power-cut n3 -->" is a directive for the lab.
var (
	promptLine    = regexp.MustCompile(`^root@(\w+):~# (.+)$`)
	directiveLine = regexp.MustCompile(`^<!-- lab: (.+) -->$`)
)

// pagePart is a command with its output, a directive, or any other line of the page.
type pagePart struct {
	line      int      // number of its first line
	text      string   // the line itself; empty for a command
	directive []string // nil unless the line is a directive

	node    string // on which the command runs; empty unless the part is a command
	command string
	output  string // each line ends with a newline
}

// parsePage splits a page into parts. renderPage is its inverse.
func parsePage(page string) ([]pagePart, error) {
	var parts []pagePart
	inConsole := false
	number := 0
	for text := range strings.Lines(page) {
		number++
		line := strings.TrimSuffix(text, "\n")
		part := pagePart{line: number, text: text}
		prompt := promptLine.FindStringSubmatch(line)
		directive := directiveLine.FindStringSubmatch(line)
		switch {
		case strings.HasPrefix(line, "```"):
			inConsole = line == "```console"
		case inConsole && prompt != nil:
			part = pagePart{line: number, node: prompt[1], command: prompt[2]}
		case inConsole:
			last := &parts[len(parts)-1]
			if last.command == "" {
				return nil, fmt.Errorf("line %d: a console block must begin with a command", number)
			}
			last.output += text
			continue
		case directive != nil:
			words := csv.NewReader(strings.NewReader(directive[1]))
			words.Comma = ' '
			var err error
			if part.directive, err = words.Read(); err != nil {
				return nil, fmt.Errorf("line %d: read directive: %w", number, err)
			}
		}
		parts = append(parts, part)
	}
	if inConsole {
		return nil, errors.New("the last console block is not closed")
	}
	return parts, nil
}

func renderPage(parts []pagePart) string {
	var page strings.Builder
	for _, part := range parts {
		if part.command != "" {
			fmt.Fprintf(&page, "root@%s:~# %s\n%s", part.node, part.command, part.output)
		}
		page.WriteString(part.text)
	}
	return page.String()
}

// omission is a range of output lines that the page does not show.
type omission struct {
	from string // beginning of the first omitted line
	to   string // beginning of the first line that is shown again; empty: the end of the output
}

// apply replaces the range by a line that marks the gap. It fails if the output has no such range.
func (o omission) apply(output string) (string, error) {
	const gap = "[…]\n"
	lines := slices.Collect(strings.Lines(output))
	first := indexOfLine(lines, o.from)
	if first < 0 {
		return "", fmt.Errorf("no line of the output begins with %q", o.from)
	}
	before, rest := strings.Join(lines[:first], ""), lines[first:]
	if o.to == "" {
		return before + gap, nil
	}
	next := indexOfLine(rest, o.to)
	if next < 0 {
		return "", fmt.Errorf("no line after %q begins with %q", o.from, o.to)
	}
	return before + gap + strings.Join(rest[next:], ""), nil
}

func indexOfLine(lines []string, prefix string) int {
	return slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, prefix) })
}

// variableText matches what differs between two runs: durations, dates, and every number, which
// includes times, IDs, versions and the number in a node's name.
var variableText = regexp.MustCompile(
	`-?\d+(\.\d+)? ?(ms|s|min)\b( \d+ s\b)?|(Mon|Tues|Wednes|Thurs|Fri|Satur|Sun)day|\d+`)

// shapeOf returns the words of an output without what differs between two runs. Line breaks and the
// widths of columns do not count, because they depend on the length of the numbers.
func shapeOf(output string) []string {
	return strings.Fields(variableText.ReplaceAllString(output, "#"))
}

// sameShape returns an error that names the first difference between the page and a new output.
func sameShape(page, output string) error {
	const context = 8 // words
	want, got := shapeOf(page), shapeOf(output)
	if slices.Equal(want, got) {
		return nil
	}
	at := 0
	for at < len(want) && at < len(got) && want[at] == got[at] {
		at++
	}
	excerpt := func(words []string) string {
		return strings.Join(words[max(0, at-context):min(len(words), at+context)], " ")
	}
	return fmt.Errorf("the page has %q, but the command printed %q", excerpt(want), excerpt(got))
}
