package released

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestBadLineIsNamed(t *testing.T) {
	for _, line := range []string{"b 2b", "b 2b backups"} {
		if _, err := parse("a 1a 6\n" + line); err == nil || !strings.Contains(err.Error(), "releases.txt:2") {
			t.Errorf("%q: got %v, want an error for line 2", line, err)
		}
	}
}

func TestPageOfFormatsListsTheReleases(t *testing.T) {
	const (
		page = "../../docs/dev/formats.md"
		head = "| Release | Commit | Level | Introduced |\n|---|---|---|---|"
	)
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, found := strings.Cut(string(text), head)
	if !found {
		t.Fatalf("%s lacks the table of releases", page)
	}
	got, after, _ := strings.Cut(rest, "\n\n")
	var want strings.Builder
	for _, r := range All() {
		fmt.Fprintf(&want, "\n| %s | %s | %d | %s |", r.Name, r.Commit, r.Level, cmp.Or(r.Introduced, "No new format"))
	}
	if got == want.String() {
		return
	}
	if os.Getenv("GOLDEN") != "write" {
		t.Fatalf("the table in %s differs from releases.txt: run `make golden`", page)
	}
	if err := os.WriteFile(page, []byte(before+head+want.String()+"\n\n"+after), 0o644); err != nil {
		t.Fatal(err)
	}
}

// Nodes run together only with the previous release.
func TestPreviousReleaseIsTheOldestSupported(t *testing.T) {
	all := All()
	previous := all[len(all)-1]
	if previous.Level == core.Level {
		t.Skip("this version is released, and has no new level yet")
	}
	if previous.Name != core.OldestVersion || previous.Level != core.OldestLevel {
		t.Errorf("the previous release is %s at level %d: see \"Release\" in CONTRIBUTING.md", previous.Name, previous.Level)
	}
}
