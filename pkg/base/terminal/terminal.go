// Package terminal writes text for operators: tables, colours and wrapped lines. It makes text from
// outside safe to print. Services, BMCs and other nodes control their responses, and some characters
// are commands to a terminal.
package terminal

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"
)

// Printable returns the text with "�" in place of each character that is not printable: control
// characters, characters that change the direction of writing, and bytes that are not UTF-8. Line
// breaks and tabs are kept.
func Printable(text string) string {
	return strings.Map(func(r rune) rune {
		if r == '\n' || r == '\t' || unicode.IsPrint(r) {
			return r
		}
		return unicode.ReplacementChar
	}, text)
}

// Writer returns a writer that passes Printable text to w. Each write must contain whole characters.
func Writer(w io.Writer) io.Writer { return writer{w} }

type writer struct{ w io.Writer }

func (w writer) Write(b []byte) (int, error) {
	if _, err := io.WriteString(w.w, Printable(string(b))); err != nil {
		return 0, err
	}
	return len(b), nil
}

// Printer collects the lines of a text for an operator.
type Printer struct {
	Style Style
	b     strings.Builder
}

// String returns the text, without empty lines at its start.
func (p *Printer) String() string { return strings.TrimPrefix(p.b.String(), "\n") }

// Fits reports whether Print writes the whole text.
func (p *Printer) Fits() bool {
	return p.Style.Lines == 0 || strings.Count(p.String(), "\n") <= p.Style.Lines
}

// Print writes the text to w, or as much of it as its Style allows.
func (p *Printer) Print(w io.Writer) error {
	text := p.String()
	if !p.Fits() {
		lines, kept := slices.Collect(strings.Lines(text)), p.Style.Lines-1
		text = strings.Join(lines[:kept], "") + fmt.Sprintf("… and %d more lines: --all shows them.\n", len(lines)-kept)
	}
	_, err := io.WriteString(w, text)
	return err
}

// Paragraph adds the text of another printer after an empty line, unless that text is empty.
func (p *Printer) Paragraph(other *Printer) {
	if text := other.String(); text != "" {
		p.b.WriteString("\n" + text)
	}
}

// Line adds one line. Line feeds at the start of format are kept. Others would come from foreign text
// and become blanks.
func (p *Printer) Line(format string, args ...any) {
	rest := strings.TrimLeft(format, "\n")
	parts := strings.Split(strings.ReplaceAll(fmt.Sprintf(rest, args...), "\n", " "), escape)
	text := Printable(parts[0])
	for _, part := range parts[1:] {
		if p.Style.Color {
			text += "\x1b"
		} else {
			_, part, _ = strings.Cut(part, "m")
		}
		text += Printable(part)
	}
	p.b.WriteString(format[:len(format)-len(rest)] + strings.TrimRight(text, " ") + "\n")
}

// Wrap adds a text that is broken between words. Its first line begins with first, the others with rest.
// Both take indent columns.
func (p *Printer) Wrap(first, rest, text string, indent int) {
	for i, line := range WrapLine(text, p.Style.width(), indent) {
		if i > 0 {
			first = rest
		}
		p.Line("%s%s", first, line)
	}
}

// Problem adds what is wrong and, if next is not empty, what to do.
func (p *Printer) Problem(text, next string) {
	p.Wrap(Red.Paint("!")+" ", "  ", WithFullStop(text), 2)
	if next != "" {
		p.Wrap("  → ", "    ", Sentence(next), 4)
	}
}

// Table is a header row followed by the data rows.
type Table [][]string

// minLastColumn is the width from which a table's last column is wrapped.
const minLastColumn = 20

// widths returns the width of each column, and where the last one starts.
func (t Table) widths() (widths []int, start int) {
	widths = make([]int, len(t[0]))
	for _, row := range t {
		for i, cell := range row {
			widths[i] = max(widths[i], visibleWidth(cell))
		}
	}
	for _, width := range widths[:len(widths)-1] {
		start += width + 2
	}
	return widths, start
}

// Table adds an empty line and a table. If the Style has a limit, the optional columns are left out one
// after the other until the table is narrow enough.
func (p *Printer) Table(t Table, optional ...string) {
	widths, start := t.widths()
	for _, title := range optional {
		at := slices.Index(t[0], title)
		isTooWide := start+min(widths[len(widths)-1], minLastColumn) > p.Style.width()
		if at >= 0 && p.Style.Lines > 0 && isTooWide {
			for i := range t {
				t[i] = slices.Delete(t[i], at, at+1)
			}
			widths, start = t.widths()
		}
	}
	last := len(widths) - 1
	p.Line("")
	for r, row := range t {
		color := Color("")
		if r == 0 {
			color = Dim
		}
		var first strings.Builder
		for i, cell := range row[:last] {
			first.WriteString(color.Paint(cell) + strings.Repeat(" ", widths[i]-visibleWidth(cell)+2))
		}
		if p.Style.width()-start < minLastColumn {
			p.Line("%s%s", first.String(), color.Paint(row[last]))
			continue
		}
		p.Wrap(first.String(), strings.Repeat(" ", start), color.Paint(row[last]), start)
	}
}
