// Package scenario plays the scenarios of this folder on the simulator. README.md says how to write
// one.
package scenario

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/test/sim"
	"github.com/rogpeppe/go-internal/txtar"
)

// update has expected logs written again: make golden.
var update = os.Getenv("GOLDEN") == "write"

func files(t *testing.T) []string {
	t.Helper()
	found, err := filepath.Glob("*.txtar")
	if err != nil || len(found) == 0 {
		t.Fatalf("no scenarios: %v", err)
	}
	return found
}

func TestScenarios(t *testing.T) {
	for _, file := range files(t) {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txtar"), func(t *testing.T) {
			t.Parallel()
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			s, err := sim.ReadScenario(text)
			if err != nil {
				t.Fatal(err)
			}
			outcome, wrong := s.Judge(false)
			for _, line := range wrong {
				t.Error(line)
			}
			compare(t, file, text, outcome.Log)
		})
	}
}

// TestREADME: the README lists every command as the simulator knows it.
func TestREADME(t *testing.T) {
	const heading = "\n## Commands\n\n"
	text, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	before, tables, found := strings.Cut(string(text), heading)
	switch {
	case !found:
		t.Errorf("the README has no heading %q", heading)
	case tables == sim.Manual():
	case !update:
		t.Error("the README's commands differ from those of the simulator: run `make golden`")
	default:
		if err := os.WriteFile("README.md", []byte(before+heading+sim.Manual()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// compare holds the log against the one that the file expects. A file without the part `want`
// expects none.
func compare(t *testing.T, file string, text []byte, log string) {
	t.Helper()
	archive := txtar.Parse(text)
	for i, part := range archive.Files {
		if part.Name != "want" || string(part.Data) == log {
			continue
		}
		if !update {
			t.Errorf("the log differs; `make golden` writes it again. It is:\n%s", log)
			return
		}
		archive.Files[i].Data = []byte(log)
		if err := os.WriteFile(file, txtar.Format(archive), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// TestNeverCanOccur: the words that a scenario forbids occur in the log of some other one. A word
// that is misspelt would forbid nothing.
func TestNeverCanOccur(t *testing.T) {
	kinds, words := map[string]bool{}, map[string]bool{}
	var all []sim.Never
	for _, file := range files(t) {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		s, err := sim.ReadScenario(text)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, s.Never...)
		for line := range strings.Lines(s.Want) {
			for i, word := range strings.Fields(line) {
				words[strings.Trim(word, ":;,()")] = true
				if i == 1 {
					kinds[word] = true
				}
			}
		}
	}
	for _, n := range all {
		if !kinds[n.Kind] {
			t.Errorf("%s: no scenario has an event of that kind", n)
		}
		for _, word := range strings.Fields(strings.ReplaceAll(strings.Join(n.Words, " "), "→", " ")) { // a service may never go to a node
			if !words[word] {
				t.Errorf("%s: no scenario has the word %q", n, word)
			}
		}
	}
}
