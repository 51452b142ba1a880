package features

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestHowTosBeginWithTheirCommandsAndAreShort(t *testing.T) {
	const twoScreens, introduction = 80, 10 // lines
	pages, err := filepath.Glob("../../docs/how-to/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("no pages: %v", err)
	}
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		if lines := strings.Count(string(text), "\n"); lines > twoScreens {
			t.Errorf("%s has %d lines: move its rules and exceptions to the reference", page, lines)
		}
		before, _, _ := strings.Cut(string(text), "```")
		if lines := strings.Count(before, "\n"); lines > introduction {
			t.Errorf("%s has %d lines before its first command", page, lines)
		}
	}
}
