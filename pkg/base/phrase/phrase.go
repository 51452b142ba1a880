// Package phrase formats counts, lists and durations for messages.
package phrase

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
)

// Plural returns one if n is 1, and many otherwise.
func Plural(n int, one, many string) string { return english.PluralWord(n, one, many) }

// Count returns a number with a noun whose plural ends in "s", such as "1 node" or "3 nodes".
func Count(n int, noun string) string {
	return CountWith(n, noun, noun+"s")
}

// CountWith returns a number with the words that fit it, such as "1 VM is" or "3 VMs are".
func CountWith(n int, one, many string) string {
	return strconv.Itoa(n) + " " + Plural(n, one, many)
}

// Enumerate returns a list such as "a, b and c".
func Enumerate(words []string, conjunction string) string {
	return english.WordSeries(words, conjunction)
}

// List returns the values with commas between them.
func List[T any](values []T) string {
	words := make([]string, 0, len(values))
	for _, value := range values {
		words = append(words, fmt.Sprint(value))
	}
	return strings.Join(words, ", ")
}

// FirstLine returns the first line of a text that is not blank.
func FirstLine(text string) string {
	line, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	return line
}

// DurationSetting returns a duration as it is written in a configuration file: 10m, not 10m0s.
func DurationSetting(d time.Duration) string {
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// SizeSetting returns a size as it is written in a configuration file or after --size, rounded down to whole MiB.
func SizeSetting(size uint64) string {
	switch {
	case size >= 1<<40 && size%(1<<40) == 0:
		return fmt.Sprintf("%dT", size>>40)
	case size >= 1<<30 && size%(1<<30) == 0:
		return fmt.Sprintf("%dG", size>>30)
	}
	return fmt.Sprintf("%dM", size>>20)
}
