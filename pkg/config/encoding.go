package config

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// ReadText returns the text of a file as UTF-8, without a byte-order mark. It converts UTF-16 that
// begins with such a mark. For other encodings the error is a Problems that names file.
func ReadText(file string, from io.Reader) (string, error) {
	const limit = 2*maxText + 2 // of UTF-16
	data, err := io.ReadAll(io.LimitReader(from, limit+1))
	if err != nil {
		return "", fmt.Errorf("read %s: %w", file, err)
	}
	text, problem := decode(data)
	if problem.Message != "" {
		problem.File = file
		return "", Problems{problem}
	}
	return text, nil
}

// decode returns data as UTF-8, or a problem if it has another encoding.
func decode(data []byte) (string, Problem) {
	const again = "save it as UTF-8"
	switch {
	case bytes.HasPrefix(data, []byte("\xff\xfe\x00\x00")), bytes.HasPrefix(data, []byte("\x00\x00\xfe\xff")):
		return "", Problem{Line: 1, Message: "the file is UTF-32: " + again}
	case bytes.HasPrefix(data, []byte("\xff\xfe")):
		return decode16(data[2:], binary.LittleEndian)
	case bytes.HasPrefix(data, []byte("\xfe\xff")):
		return decode16(data[2:], binary.BigEndian)
	}
	data = bytes.TrimPrefix(data, []byte("\ufeff"))
	if at := bytes.IndexByte(data, 0); at >= 0 {
		return "", Problem{Line: lineOf(data, at), Message: "the file has NUL bytes, probably because it is UTF-16 without a byte-order mark: " + again}
	}
	for at := 0; at < len(data); {
		r, size := utf8.DecodeRune(data[at:])
		if r == utf8.RuneError && size <= 1 {
			return "", Problem{Line: lineOf(data, at), Message: fmt.Sprintf("the byte 0x%02X is not UTF-8. The file has another encoding, such as Windows-1252 or Latin-1: %s", data[at], again)}
		}
		at += size
	}
	return lineFeeds(string(data)), Problem{}
}

func decode16(data []byte, order binary.ByteOrder) (string, Problem) {
	units := make([]uint16, len(data)/2)
	for i := range units {
		units[i] = order.Uint16(data[2*i:])
	}
	text := lineFeeds(string(utf16.Decode(units)))
	at := strings.IndexAny(text, "\x00\ufffd")
	if at < 0 && len(data)%2 != 0 {
		at = len(text)
	}
	if at >= 0 {
		return "", Problem{Line: lineOf([]byte(text), at), Message: "the file is damaged UTF-16: save it as UTF-8"}
	}
	return text, Problem{}
}

// lineFeeds converts carriage returns to line feeds, unless the text has line feeds too: TOML
// allows both together.
func lineFeeds(text string) string {
	if strings.Contains(text, "\n") {
		return text
	}
	return strings.ReplaceAll(text, "\r", "\n")
}

// lineOf returns the line number of an offset.
func lineOf(data []byte, at int) int { return 1 + bytes.Count(data[:at], []byte("\n")) }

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
