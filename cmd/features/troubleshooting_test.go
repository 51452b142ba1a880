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

// TestTroubleshootingQuotes: the messages that docs/troubleshooting.md quotes are in the code. The
// page has names and numbers in capitals, such as NODE.
func TestTroubleshootingQuotes(t *testing.T) {
	page, err := os.ReadFile("../../docs/troubleshooting.md")
	if err != nil {
		t.Fatal(err)
	}
	_, problems, _ := strings.Cut(string(page), "\n## Problems\n")
	problems, _, _ = strings.Cut(problems, "\n## ")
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
	quotes := 0
	placeholder := regexp.MustCompile(`\b[A-Z]{4,}\b|\bN\b`)
	for _, row := range regexp.MustCompile("(?m)^\\| (`.*?`) \\| ").FindAllStringSubmatch(problems, -1) {
		for _, quote := range regexp.MustCompile("`[^`]+`").FindAllString(row[1], -1) {
			for _, part := range placeholder.Split(strings.Trim(quote, "`"), -1) {
				if part = strings.Trim(part, " :"); len(part) < 8 {
					continue
				}
				if quotes++; !isMessage(code.String(), part) {
					t.Errorf("no message in the code has %q", part)
				}
			}
		}
	}
	if quotes < 40 {
		t.Errorf("only %d quotes found", quotes)
	}
}

// isMessage reports whether the code has a text, whole or in two parts that it joins.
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
