// Package cephconf reads and checks Ceph's files on this machine: ceph.conf, keyrings, and the remembered monitors. None of
// its errors contains a key.
package cephconf

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"os"
	"strings"
	"unicode/utf8"
)

// This file finds errors in the files from which Ceph's library reads its configuration and key. The library itself aborts
// the process at some characters, and reports a missing key as a rejected one.

// CheckFiles returns an error if Ceph's library would end the process that reads these files, for
// example because of a byte-order mark. A file that can't be read is no error here: the library
// reports it.
func CheckFiles(conf, keyring, user string) error {
	if data, err := os.ReadFile(conf); err == nil {
		if problem := encodingProblem(data); problem != "" {
			return fmt.Errorf("%s:1: %s, which Ceph can't read: save it as UTF-8 without a byte-order mark", conf, problem)
		}
	}
	data, err := os.ReadFile(keyring)
	if err != nil {
		return nil //nolint:nilerr // no keyring may be needed, and the library reports one that it can't open
	}
	if problem := encodingProblem(data); problem != "" {
		return fmt.Errorf("%s:1: %s, which Ceph can't read: %s", keyring, problem, rewriteHint(keyring, user))
	}
	if line, c := nonASCII(string(data)); line > 0 {
		return fmt.Errorf("%s:%d: %s is not ASCII, and Ceph can't read it: %s", keyring, line, c, rewriteHint(keyring, user))
	}
	return nil
}

// ExplainKeyring returns an error that says why Ceph finds no key for the user in the keyring, or nil if it finds one. Call
// it only after a connection has failed, because a cluster may need no key.
func ExplainKeyring(keyring, user string) error {
	_, err := Key(keyring, user)
	return err
}

// Key returns the user's key in base64, or the reason why Ceph finds none in the keyring.
func Key(keyring, user string) (string, error) {
	data, err := os.ReadFile(keyring)
	if err != nil {
		return "", fmt.Errorf("read keyring: %w", err)
	}
	text := string(data)
	if !strings.Contains(text, "\n") {
		text = strings.ReplaceAll(text, "\r", "\n")
	}
	key, problem := findKey(text, "client."+user)
	if !utf8.ValidString(text) {
		problem = " is not UTF-8"
	}
	if problem != "" {
		return "", fmt.Errorf("%s%s: %s", keyring, problem, rewriteHint(keyring, user))
	}
	return key, nil
}

// Keys returns the keys in a keyring by entity, such as "client.admin". Unlike Key it skips what it does not
// understand, and returns nothing for a file that it can't read.
func Keys(keyring string) map[string]string {
	data, _ := os.ReadFile(keyring)
	keys := map[string]string{}
	section := ""
	for _, row := range strings.FieldsFunc(string(data), func(r rune) bool { return r == '\n' || r == '\r' }) {
		row = strings.TrimSpace(withoutComment(row))
		name, value, _ := strings.Cut(row, "=")
		switch {
		case strings.HasPrefix(row, "["):
			section, _, _ = strings.Cut(row[1:], "]")
			section = strings.TrimSpace(section)
		case strings.TrimSpace(name) == "key":
			keys[section] = strings.Trim(strings.TrimSpace(value), `"'`)
		}
	}
	return keys
}

// rewriteHint returns the command that writes a correct keyring.
func rewriteHint(keyring, user string) string {
	return fmt.Sprintf("write it again with `ceph auth get client.%s -o %s`", user, keyring)
}

// encodingProblem returns what makes Ceph's library abort. Ceph decodes nothing, so the file must be right as it is.
func encodingProblem(data []byte) string {
	switch {
	case bytes.HasPrefix(data, []byte("\ufeff")):
		return "it begins with a byte-order mark"
	case bytes.IndexByte(data, 0) >= 0:
		return "it contains NUL bytes, as UTF-16 does"
	}
	return ""
}

// nonASCII returns the first character that is not ASCII, outside of comments and quotes, and its
// line.
func nonASCII(text string) (line int, character string) {
	for i, row := range strings.Split(text, "\n") {
		quote := byte(0)
		for at := 0; at < len(row); at++ {
			switch c := row[at]; {
			case quote != 0:
				if c == quote {
					quote = 0
				}
			case c == '"' || c == '\'':
				quote = c
			case c == '#' || c == ';':
				at = len(row)
			case c >= utf8.RuneSelf:
				r, _ := utf8.DecodeRuneInString(row[at:])
				return i + 1, fmt.Sprintf("%+q", r)
			}
		}
	}
	return 0, ""
}

// findKey returns the entity's key, or why text has none, with the line number if there is one.
func findKey(text, entity string) (key, problem string) {
	if strings.TrimSpace(text) == "" {
		return "", " is empty"
	}
	var section string
	var others []string // sections of other entities
	found := 0          // line of the entity's section
	rows := strings.Split(text, "\n")
	for i, row := range rows {
		row = withoutComment(row)
		if problem := lineProblem(row); problem != "" {
			return "", fmt.Sprintf(":%d: %s", i+1, problem)
		}
		name, value, _ := strings.Cut(row, "=")
		switch {
		case strings.HasPrefix(row, "["):
			section, _, _ = strings.Cut(row[1:], "]")
			if section == entity {
				found = i + 1
			} else {
				others = append(others, section)
			}
		case section == entity && strings.TrimSpace(name) == "key":
			key = strings.Trim(strings.TrimSpace(value), `"'`)
			if !isKey(key) {
				return "", fmt.Sprintf(":%d: the key of %s is damaged or incomplete", i+1, entity)
			}
		}
	}
	switch last := rows[len(rows)-1]; {
	case last != "" && !strings.HasPrefix(strings.TrimSpace(last), "#"):
		return "", fmt.Sprintf(":%d: the last line does not end with a newline, without which Ceph can't read it", len(rows))
	case key != "":
		return key, ""
	case found > 0:
		return "", fmt.Sprintf(":%d: %s has no key there", found, entity)
	case len(others) > 0:
		return "", fmt.Sprintf(" has no key of %s, only of %s", entity, strings.Join(others, ", "))
	}
	return "", fmt.Sprintf(" has no [%s] with its key", entity)
}

// withoutComment returns a line without its comment and trailing blanks.
func withoutComment(row string) string {
	row, _, _ = strings.Cut(row, "#")
	row, _, _ = strings.Cut(row, ";")
	return strings.TrimRight(row, " \t\r")
}

// lineProblem returns why Ceph rejects a line, and with it the whole file, or "".
func lineProblem(row string) string {
	name, _, _ := strings.Cut(row, "=")
	name = strings.TrimSpace(name)
	switch {
	case strings.HasPrefix(row, "["), row == "", name == "key", name == "auid", strings.HasPrefix(name, "caps "):
		return ""
	case strings.HasPrefix(name, "["):
		return "there is whitespace before ["
	}
	return "the line is neither [client.NAME] nor key = KEY" // the line is not printed: it may have a key
}

// isKey reports whether text is a key in Ceph's encoding: type, time and length in 12 bytes, then
// the secret.
func isKey(text string) bool {
	const head = 12
	data, err := base64.StdEncoding.DecodeString(text)
	return err == nil && len(data) > head && int(binary.LittleEndian.Uint16(data[head-2:])) == len(data)-head
}
