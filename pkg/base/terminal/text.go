package terminal

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/dustin/go-humanize"
	"github.com/fvbommel/sortorder"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
)

// Style is the appearance of a text.
type Style struct {
	Color bool
	Width int       // columns; 0: 80
	Now   time.Time // for "12 min ago"
	Lines int       // longer output is cut, with a hint about --all; 0: no limit
}

// Color is the appearance of a part of a text. The empty one changes nothing.
type Color string

// The colours.
const (
	Bold   Color = "1"
	Red    Color = "31"
	Green  Color = "32"
	Yellow Color = "33"
	Dim    Color = "2"
)

// escape stands for ESC in the result of Paint. It is a pair of private Unicode characters, chosen
// at random when the program starts. Text from outside can't contain it, and Line replaces every
// other ESC.
var escape = string([]rune{privateRune(), privateRune()})

func privateRune() rune {
	const first, count = 0xF0000, 0xFFFE
	return first + rand.N[rune](count)
}

// Paint returns the text with marks for a Printer, which shows the colour if its Style has colours.
func (c Color) Paint(text string) string {
	if c == "" || text == "" {
		return text
	}
	return escape + "[" + string(c) + "m" + text + escape + "[0m"
}

// visibleWidth returns the columns of a text without its colours.
func visibleWidth(text string) int {
	parts := strings.Split(text, escape)
	width := utf8.RuneCountInString(parts[0])
	for _, part := range parts[1:] {
		_, rest, _ := strings.Cut(part, "m")
		width += utf8.RuneCountInString(rest)
	}
	return width
}

func (s Style) width() int {
	if s.Width <= 0 {
		return 80
	}
	return max(s.Width, 40)
}

// Ago returns how long ago an RFC 3339 time was. It returns "-" if the time is not known.
func (s Style) Ago(text string) string {
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return "-"
	}
	return Duration(max(0, s.Now.Sub(at).Seconds()))
}

// LocalTime converts an RFC 3339 time to the local time zone. It returns "-" if the time is not
// known.
func LocalTime(text string) string {
	at, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return "-"
	}
	return at.Local().Format("2006-01-02 15:04:05 MST")
}

// Duration returns seconds in a short form: 0.4 s, 12 s, 5 min, 3 h, 2 d. Negative values count as 0:
// a heartbeat can arrive while a status is being collected.
func Duration(s float64) string {
	return phrase.Short.Format(time.Duration(max(0, s) * float64(time.Second)))
}

// Wrap breaks each line of text between words, so that it fits into width columns.
func Wrap(text string, width int) string {
	var lines []string
	for line := range strings.SplitSeq(text, "\n") {
		lines = append(lines, WrapLine(line, width, 0)...)
	}
	return strings.Join(lines, "\n")
}

// WrapLine returns the lines of a text that starts at column indent.
func WrapLine(text string, width, indent int) []string {
	lines, used := []string{""}, indent
	for _, word := range wrapWords(text, width-indent) {
		last := &lines[len(lines)-1]
		size := visibleWidth(word)
		switch {
		case *last == "":
		case used+1+size > width:
			lines, used = append(lines, ""), indent
			last = &lines[len(lines)-1]
		default:
			*last += " "
			used++
		}
		*last += word
		used += size
	}
	return lines
}

// wrapWords splits text at blanks. A command in backquotes stays in one piece if it fits into
// width, so that it can be copied. A number stays with its unit.
func wrapWords(text string, width int) []string {
	var words []string
	inCommand := false
	for _, word := range strings.Fields(text) {
		last := len(words) - 1
		isUnitOfNumber := last >= 0 && isUnit(word) && endsInDigit(words[last])
		staysTogether := inCommand || isUnitOfNumber
		if staysTogether && visibleWidth(words[last])+1+visibleWidth(word) <= width {
			words[last] += " " + word
		} else {
			words = append(words, word)
		}
		if strings.Count(word, "`")%2 == 1 {
			inCommand = !inCommand
		}
	}
	return words
}

func isUnit(word string) bool {
	return slices.Contains([]string{"s", "ms", "min", "h", "d", "MiB"}, strings.TrimRight(word, ".,;:)"))
}

func endsInDigit(word string) bool { return word[len(word)-1] >= '0' && word[len(word)-1] <= '9' }

// WithFullStop returns the text with one full stop at its end.
func WithFullStop(text string) string { return strings.TrimSuffix(text, ".") + "." }

// Capitalize returns the text with a capital first letter, unless it begins with the name of one of keepone's programs.
func Capitalize(text string) string {
	if text == "" || strings.HasPrefix(text, "keepone") {
		return text
	}
	return strings.ToUpper(text[:1]) + text[1:]
}

// Sentence returns the text with a capital first letter and a full stop.
func Sentence(text string) string { return WithFullStop(Capitalize(text)) }

// Dash returns "-" for an empty text, and any other text as it is.
func Dash(text string) string { return cmp.Or(text, "-") }

// WallTime returns a time as RFC 3339 in UTC, as in JSON output. It returns "" for the zero time.
func WallTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339)
}

// Size formats a number of bytes with up to three digits, such as 20 GiB or 1.25 GiB.
func Size(n uint64) string {
	text, unit, _ := strings.Cut(humanize.IBytesN(n, 3), " ")
	number, _ := strconv.ParseFloat(text, 64) // humanize has formatted it
	return humanize.Ftoa(number) + " " + unit
}

// Screen is the number of lines to which output on a terminal is shortened: the height of a serial console.
const Screen = 24

// CompareNames compares names in natural order: n2 comes before n10.
func CompareNames(a, b string) int { return sortorder.NaturalCompare(a, b) }

// Names returns a sorted list for use in a sentence, such as "n2 and n10". word is the conjunction. A long
// list is cut: "n1, n2, n3 and 2 more".
func Names(names []string, word string) string {
	const most = 4
	names = slices.SortedFunc(slices.Values(names), CompareNames)
	if len(names) > most {
		names = append(names[:most-1], fmt.Sprintf("%d more", len(names)-most+1))
	}
	return phrase.Enumerate(names, word)
}
