package config

import (
	"bufio"
	"fmt"
	"io"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// decoded returns a reader of UTF-8 without a byte-order mark. It converts UTF-16 that begins with such a mark, and replaces what
// it can't decode by U+FFFD. All text that people have saved or typed passes here.
func decoded(from io.Reader) io.Reader {
	return transform.NewReader(from, unicode.BOMOverride(unicode.UTF8.NewDecoder()))
}

// ReadText returns the text of a file. For an unknown encoding the error is a Problems that names file. It reads a little more
// than a document may have, so that Parse can refuse a longer one.
func ReadText(file string, from io.Reader) (string, error) {
	data, err := io.ReadAll(io.LimitReader(decoded(from), 2*maxText))
	if err != nil {
		return "", fmt.Errorf("read %s: %w", file, err)
	}
	return checkDecoded(file, lineFeeds(string(data)))
}

// ReadLine is like ReadText for the first line, which it returns without its end. It returns io.EOF if there is no text.
func ReadLine(file string, from io.Reader) (string, error) {
	line, err := bufio.NewReader(io.LimitReader(decoded(from), maxText)).ReadString('\n')
	if err != nil && line == "" {
		return "", err
	}
	return checkDecoded(file, strings.TrimRight(line, "\r\n"))
}

// checkDecoded returns text, unless it contains what another encoding leaves behind.
func checkDecoded(file, text string) (string, error) {
	at := strings.IndexAny(text, "\x00\ufffd")
	if at < 0 {
		return text, nil
	}
	const message = "the text is not UTF-8. It may be Windows-1252, Latin-1, or UTF-16 without a byte-order mark: save it as UTF-8"
	return "", Problems{{File: file, Line: 1 + strings.Count(text[:at], "\n"), Message: message}}
}

// parsable returns a document for the TOML parser. A stored one may begin with a byte-order mark, which is replaced by blanks to
// keep the positions.
func parsable(text string) []byte {
	if rest, hasMark := strings.CutPrefix(text, "\ufeff"); hasMark {
		return []byte("   " + rest)
	}
	return []byte(text)
}

// lineFeeds converts carriage returns to line feeds, unless the text has line feeds too: TOML
// allows both together.
func lineFeeds(text string) string {
	if strings.Contains(text, "\n") {
		return text
	}
	return strings.ReplaceAll(text, "\r", "\n")
}

// typographicQuotes are quotes that word processors and web pages use instead of " and '.
const typographicQuotes = "“”„‟«»" + apostrophes

// apostrophes are the typographic quotes that may be part of a text.
const apostrophes = "‘’‚‛"

// invisible contains characters that look like a space or can't be seen.
const invisible = "\u00a0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2007\u2008\u2009\u200a\u200b\u2060\u202f\u205f\u3000\u00ad\ufeff"

// characterProblem returns the problem of a character that word processors and web pages use
// instead of a plain one. It returns "" for all others.
func characterProblem(c rune) string {
	switch {
	case strings.ContainsRune(typographicQuotes, c):
		return fmt.Sprintf("%c is a typographic quote: write \" instead", c)
	case c == '\u00a0', c == '\u202f':
		return fmt.Sprintf("there is a no-break space (U+%04X): write a plain space", c)
	case strings.ContainsRune(invisible, c):
		return fmt.Sprintf("there is an invisible character (U+%04X): delete it", c)
	}
	return ""
}
