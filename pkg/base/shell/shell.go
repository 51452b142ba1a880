// Package shell quotes words for a POSIX shell. A word can't contain a NUL byte, because no argument of a
// program can.
package shell

import (
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

// Quote returns text as one word in single quotes.
func Quote(text string) string {
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// Join returns a command line with each word quoted.
func Join(words ...string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = Quote(word)
	}
	return strings.Join(quoted, " ")
}

var plainWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

// QuoteIfNeeded returns text as one argument, and quotes it only if it is empty or has a special character.
// It is meant for commands that people read. As the first word of a command, a result such as A=b or
// `if` would not name a program.
func QuoteIfNeeded(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return Quote(text)
}

// QuoteVisibly is like QuoteIfNeeded, but the result survives being printed on a terminal and wrapped. It uses
// bash's $'…' for text with unprintable characters or with a series of spaces, which wrapping would collapse.
func QuoteVisibly(text string) string {
	isUnprintable := func(r rune) bool { return !unicode.IsPrint(r) }
	if !strings.ContainsFunc(text, isUnprintable) && !strings.Contains(text, "  ") {
		return QuoteIfNeeded(text)
	}
	// Go's escapes are also bash's, except for those of the quotes.
	escaped := strconv.Quote(text)
	escaped = escaped[1 : len(escaped)-1]
	return "$'" + strings.NewReplacer(`\\`, `\\`, `\"`, `"`, `'`, `\'`, "  ", `\x20\x20`).Replace(escaped) + "'"
}
