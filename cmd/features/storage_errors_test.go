package features

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	// messageTable matches the rows of a table whose first column is "Message".
	messageTable  = regexp.MustCompile(`(?m)^\| Message \|.*\n\|---.*\n((?:\|.*\n)+)`)
	quotedMessage = regexp.MustCompile("`([^`]+)`")
	// messageVariable matches the capitals that stand for names and numbers, such as NODE.
	messageVariable = regexp.MustCompile(`\b[A-Z]{4,}\b|\bN\b`)
)

// TestQuotedStorageErrors checks that the code contains each message that docs/reference/storage-errors.md quotes.
func TestQuotedStorageErrors(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/storage-errors.md")
	if err != nil {
		t.Fatal(err)
	}
	var code strings.Builder
	read := func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		text, err := os.ReadFile(path)
		code.Write(text)
		return err
	}
	if err := errors.Join(filepath.WalkDir("../../pkg", read), filepath.WalkDir("../keeponed", read)); err != nil {
		t.Fatal(err)
	}
	checked := 0
	for _, message := range messagesOnPage(string(page)) {
		for _, part := range messageVariable.Split(message, -1) {
			part = strings.Trim(part, " :")
			if len(part) < 8 {
				continue
			}
			checked++
			if !isMessage(code.String(), part) {
				t.Errorf("no message in the code contains %q", part)
			}
		}
	}
	if checked < 30 {
		t.Errorf("found only %d quotes on the page", checked)
	}
}

// messagesOnPage returns the messages that a page quotes in its tables of messages.
func messagesOnPage(page string) []string {
	var quotes [][]string
	for _, table := range messageTable.FindAllStringSubmatch(page, -1) {
		for row := range strings.Lines(table[1]) {
			firstCell, _, _ := strings.Cut(row, " | ")
			quotes = append(quotes, quotedMessage.FindAllStringSubmatch(firstCell, -1)...)
		}
	}
	var messages []string
	for _, quote := range quotes {
		messages = append(messages, quote[1])
	}
	return messages
}

// isMessage reports whether the code contains a text, either whole or in two parts that it joins.
func isMessage(code, text string) bool {
	if strings.Contains(code, text) {
		return true
	}
	for i, c := range text {
		if c == ' ' && strings.Contains(code, text[:i]) && strings.Contains(code, text[i+1:]) {
			return true
		}
	}
	return false
}
